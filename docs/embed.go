// Package docs embeds the manual in the program, for nodelet help and the manual pages.
package docs

import "embed"

// Pages has the Markdown files of the manual. Their names and contents are not a stable interface.
//
//go:embed *.md
var Pages embed.FS
