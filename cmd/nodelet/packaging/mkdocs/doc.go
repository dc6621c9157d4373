// Command mkdocs documents the configuration: it generates nodelet.yaml(5), the example file and docs/settings.md.
// Unlike the commands, which nodelet docs describes, the settings are documented by comments in the source of package
// config.
package main
