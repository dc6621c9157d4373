package manual

import (
	"cmp"
	"strings"

	"github.com/spf13/cobra"
)

// pageName is the name of a command's page: nodelet-config-view.
func pageName(cmd *cobra.Command) string { return strings.ReplaceAll(cmd.CommandPath(), " ", "-") }

func (p Program) commandPage(cmd *cobra.Command) string {
	page := NewManPage(pageName(cmd), 8, cmd.Short)
	page.Section("SYNOPSIS")
	page.Paragraph(Bold(cmd.CommandPath()) + Escape(strings.TrimPrefix(usageLine(cmd), cmd.CommandPath())))
	page.Section("DESCRIPTION")
	page.Prose(cmp.Or(cmd.Long, cmd.Short+"."))
	if subs := subcommands(cmd); len(subs) > 0 {
		page.Section("COMMANDS")
		for _, sub := range subs {
			page.Item(Bold(pageName(sub))+"(8)", sub.Short+".")
		}
	}
	page.Section("OPTIONS")
	for _, f := range flagsOf(cmd) {
		addOption(page, f)
	}
	page.Section("EXAMPLES")
	page.Prose(cmd.Example)
	seeAlso := Bold("nodelet.yaml") + "(5)"
	if cmd.HasParent() {
		seeAlso = Bold(pageName(cmd.Parent())) + "(8), " + seeAlso
	} else {
		p.addOverview(page)
	}
	page.Section("SEE ALSO")
	page.Paragraph(seeAlso)
	return page.Roff()
}

func addOption(page *ManPage, f flagDoc) {
	tag := Bold("--" + f.Name)
	if f.Shorthand != "" {
		tag = Bold("-"+f.Shorthand) + ", " + tag
	}
	if f.Value != "" {
		tag += " " + Italic(f.Value)
	}
	text := f.Usage
	if f.Default != "" {
		text += " (default " + f.Default + ")"
	}
	page.Item(tag, text)
}

// addOverview adds the sections that only nodelet(8) has.
func (p Program) addOverview(page *ManPage) {
	page.Section("GUIDES")
	for _, g := range p.Guides {
		page.Item(Bold("nodelet-"+g.Topic)+"(7)", g.Title+".")
	}
	page.Section("EXIT STATUS")
	for _, exit := range p.Exits {
		page.Item(Bold(exit[0]), exit[1])
	}
	page.Section("FILES")
	page.Item(Italic("/etc/nodelet/config.yaml"), "The configuration, see nodelet.yaml(5).")
	page.Item(Italic("/etc/nodelet/manifests"), "The manifest directory.")
	page.Item(Italic("/var/lib/nodelet"), "The durable state, and the directories of the pods.")
	page.Item(Italic("/run/nodelet/nodelet.sock"), "The socket of the agent. "+
		"Members of group nodelet can use it, which is equivalent to root access: it runs commands in any container, even privileged ones.")
}
