// Package markdown parses the Markdown subset of the guides and renders it as plain text. The subset is headings,
// paragraphs, lists, fenced code, pipe tables, images on their own line, code spans, bold text and inline links.
// It replaces a library because the binary's size and start time are limited.
package markdown
