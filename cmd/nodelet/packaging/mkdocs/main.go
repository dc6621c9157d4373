package main

import (
	"fmt"
	"os"

	"nodelet.dev/nodelet/cmd/nodelet/internal/manual"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "mkdocs:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) != 2 {
		return fmt.Errorf("usage: mkdocs CONFIG_PACKAGE_DIR OUTPUT_DIR (want 2 arguments, got %d)", len(args))
	}
	fields, err := configFields(args[0])
	if err != nil {
		return err
	}
	return manual.WriteFiles(args[1], map[string]string{
		"man/man5/nodelet.yaml.5": configPage(fields),
		"config.yaml":             configExample(fields),
		"settings.md":             settingsReference(fields),
	})
}
