// Package tomledit sets values in a TOML file and leaves the rest as its author wrote
// it: comments, order and blanks.
package tomledit
