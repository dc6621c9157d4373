// Command mkdocs generates the manual pages, the example configuration and the references in docs/. Its inputs are the
// output of nodelet docs and the field comments of package config.
package main
