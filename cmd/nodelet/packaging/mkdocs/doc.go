// Command mkdocs generates the installed documentation: command manual pages from the output of nodelet docs, and the
// configuration's manual page and example from the field comments of package config.
package main
