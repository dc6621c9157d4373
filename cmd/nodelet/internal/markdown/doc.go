// Package markdown prepares the guides for readers without a browser. goldmark parses them. This package replaces their
// links with references that work on an installed system, and lays out the result as plain text.
//
// The libraries that render Markdown for terminals are built on text/template, which makes the linker keep every
// exported method (see `make lean`).
package markdown
