// Package manual generates the manual pages and the references in docs/. It writes both as Markdown, which md2man
// converts to roff for the manual pages.
//
// cobra/doc is not used, because it parses help texts as Markdown, omits the placeholders of flags and dates its pages.
package manual
