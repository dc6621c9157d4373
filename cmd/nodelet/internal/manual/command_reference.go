package manual

import (
	"cmp"
	"strings"

	"github.com/spf13/cobra"
)

// commandReference returns docs/commands.md.
func (p Program) commandReference() string {
	r := NewReference("Commands", "the help texts in `cmd/nodelet`")
	r.Block("Every command accepts `-h` or `--help`. See also " + SectionLink("Exit codes") + " and [Settings](settings.md).")
	r.Table("Command", "Purpose")
	for _, cmd := range withDescendants(p.Root) {
		r.Row(SectionLink(cmd.CommandPath()), ToMarkdown(cmd.Short))
	}
	for _, cmd := range withDescendants(p.Root) {
		r.Block("## " + cmd.CommandPath())
		r.Fence("text", usageLine(cmd))
		r.prose(cmp.Or(cmd.Long, cmd.Short+"."))
		r.flags(cmd)
		r.Block("Examples:")
		r.Fence("sh", strings.ReplaceAll("\n"+cmd.Example, "\n  ", "\n")[1:])
	}
	r.Block("## Exit codes")
	r.Table("Code", "Meaning")
	for _, e := range p.Exits {
		r.Row(e[0], ToMarkdown(e[1]))
	}
	return r.String()
}

func (r *Reference) flags(cmd *cobra.Command) {
	started := false
	for _, f := range flagsOf(cmd) {
		if f.Name == "help" {
			continue
		}
		if !started {
			r.Table("Flag", "Default", "Description")
			started = true
		}
		name := Code(strings.TrimSpace("--" + f.Name + " " + f.Value))
		if f.Shorthand != "" {
			name = Code("-"+f.Shorthand) + ", " + name
		}
		r.Row(name, Code(f.Default), ToMarkdown(f.Usage))
	}
}
