package main

import (
	"cmp"
	"regexp"
	"strings"

	"nodelet.dev/nodelet/cmd/nodelet/internal/manual"
	"nodelet.dev/nodelet/internal/apis/config"
)

// sectionStarts maps the first setting of each section to its title. Settings keep their order in the source.
func sectionStarts() map[string]string {
	return map[string]string{
		"rootDirectory":               "Directories and node name",
		"staticPodPath":               "Manifest sources",
		"containerRuntimeEndpoint":    "Container runtime",
		"podLogsDir":                  "Container logs",
		"resolvConf":                  "DNS",
		"maxPods":                     "Limits and cgroups",
		"nodeLabels":                  "Labels",
		"kubeReserved":                "Reserved resources",
		"runtimeClasses":              "Runtime classes",
		"kubeconfig":                  "Cluster membership",
		"enableServer":                "Kubelet API",
		"shutdownGracePeriod":         "Host shutdown",
		"serializeImagePulls":         "Image pulls",
		"imageGCHighThresholdPercent": "Image garbage collection",
		"evictionHard":                "Eviction",
		"seccompDefault":              "Pod security",
		"services":                    "Services and access",
		"crashLoopBackOff":            "Container restarts",
		"logging":                     "Logging and diagnostics",
	}
}

// settingsReference returns docs/settings.md.
func settingsReference(fields []field) string {
	r := manual.NewReference("Settings", "the field comments in `internal/apis/config`")
	r.Block("The [configuration guide](configuration.md) explains where settings are read from. A file begins with:")
	r.Fence("yaml", "apiVersion: "+config.APIVersion+"\nkind: "+config.Kind)
	r.Block("In a name, a dot separates nested keys, and `[]` stands for each entry of a list. A duration is written like `1m30s`.\n" +
		"Settings marked **Reloadable** take effect without a restart of the agent.\n")
	titles := sectionStarts()
	for _, f := range fields {
		if title := titles[f.path]; title != "" {
			r.WriteString("- " + manual.SectionLink(title) + "\n")
		}
	}
	for _, f := range fields {
		if title := titles[f.path]; title != "" {
			r.Block("## " + title)
			r.Table("Setting", "Type", "Default", "Description")
		}
		text := manual.ToMarkdown(description(f))
		if f.live {
			text += " **Reloadable.**"
		}
		r.Row(manual.Code(f.path), f.kind, defaultCell(f), text)
	}
	return r.String()
}

// description drops the singular subject of a field's comment: "port is the TCP port" becomes "The TCP port".
func description(f field) string {
	text, ok := strings.CutPrefix(f.doc, f.path[strings.LastIndexByte(f.path, '.')+1:]+" ")
	if verb, _, _ := strings.Cut(text, " "); !ok || !strings.HasSuffix(verb, "s") {
		return f.doc
	}
	if rest, ok := strings.CutPrefix(text, "is "); ok {
		if !regexp.MustCompile(`^(the|an?|how|written|empty) `).MatchString(rest) {
			return rest // starts with a value, whose case matters
		}
		text = rest
	}
	return strings.ToUpper(text[:1]) + text[1:]
}

// defaultCell returns a field's default. For a field that config.Default leaves unset, its comment may state one.
func defaultCell(f field) string {
	stated := regexp.MustCompile(`[Uu]nset means (true|false|\d+(?:ms|s|m))\b|(\w+) \(the default\)`).FindStringSubmatch(f.doc)
	switch {
	case f.group || f.inList():
		return ""
	case f.value != nil:
		return manual.Code(inlineYAML(f.value))
	case stated != nil:
		return manual.Code(stated[1] + stated[2])
	case f.pointer:
		return "unset"
	}
	return cmp.Or(manual.Code(map[string]string{"bool": "false", "number": "0", "duration": "0s"}[f.kind]), "unset")
}
