package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"nodelet.dev/nodelet/cmd/nodelet/internal/manual"
	"nodelet.dev/nodelet/cmd/nodelet/internal/markdown"
	"nodelet.dev/nodelet/docs"
)

// guideGroup lists the topics of one task, in reading order.
type guideGroup struct {
	task   string
	topics []string
}

func guideGroups() []guideGroup {
	return []guideGroup{
		{"Get started", []string{"installation", "application"}},
		{"Run applications", []string{
			"pods", "workloads", "services", "https", "storage", "databases", "secrets", "container-images", "sidecars", "tutorial",
			"ingress", "network-policies", "devices",
		}},
		{"Release new versions", []string{"applying", "updates", "rollbacks", "rollback-data", "hooks", "helm", "delivery", "fleet"}},
		{"Operate a machine", []string{
			"troubleshooting", "monitoring", "backup", "kubectl", "maintenance", "upgrading", "resources", "security",
			"configuration", "performance",
		}},
		{"Join a cluster", []string{"clusters", "csi"}},
		{"Look up", []string{"problems", "differences", "cluster-nodes", "embedding", "alternatives", "glossary"}},
	}
}

// guides returns all guides, by task.
func guides() (all []manual.Guide) {
	for _, group := range guideGroups() {
		for _, topic := range group.topics {
			g, _ := findGuide(topic)
			all = append(all, g)
		}
	}
	return all
}

// findGuide returns the guide of a topic.
func findGuide(topic string) (manual.Guide, bool) {
	isGuide := slices.ContainsFunc(guideGroups(), func(g guideGroup) bool { return slices.Contains(g.topics, topic) })
	text, err := docs.Pages.ReadFile(topic + ".md")
	title, body, _ := strings.Cut(string(text), "\n")
	return manual.Guide{Topic: topic, Title: strings.TrimPrefix(title, "# "), Text: strings.TrimSpace(body)}, isGuide && err == nil
}

func guideList(width int) string {
	var b strings.Builder
	for _, group := range guideGroups() {
		b.WriteString("\n  " + group.task)
		for _, topic := range group.topics {
			g, _ := findGuide(topic)
			b.WriteString("\n" + helpEntry(fmt.Sprintf("    %-16s  ", topic), g.Title, width))
		}
	}
	return b.String()
}

// guideText renders a guide for a terminal, or for a pipe if width is 0.
func guideText(g manual.Guide, width int) string {
	return markdown.Text("# "+g.Title+"\n\n"+g.Text, cmp.Or(width, helpWidthMax))
}
