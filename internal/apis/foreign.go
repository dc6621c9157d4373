package apis

import (
	"bytes"

	yaml3 "go.yaml.in/yaml/v3"
)

// What to do with the files of other container tools.
const (
	composeAdvice = "it is a Compose file, but nodelet runs Kubernetes manifests; convert it with kompose convert, " +
		"or see nodelet help application"
	quadletAdvice = "it is a Quadlet file, but nodelet runs Kubernetes manifests; start it with podman and use podman kube generate, " +
		"or write a manifest as in nodelet help application"
	kubeQuadletAdvice = "it is a Quadlet file; use the Kubernetes manifest that its Yaml= line names instead"
)

// isCompose reports whether a document is a Compose file: it has a mapping of services, and no type.
func (d *decoder) isCompose(n *yaml3.Node, h header) bool {
	if h.kind != "" || h.apiVersion != "" {
		return false
	}
	for _, f := range d.tree.fields(n, 0) {
		if f.name == "services" {
			return f.value.Kind == yaml3.MappingNode
		}
	}
	return false
}

// adviceForQuadlet returns the advice for a systemd unit with a section of Quadlet, and "" for any other content.
func adviceForQuadlet(data []byte) string {
	inSection := false
	for line := range bytes.Lines(data) {
		switch line = bytes.TrimSpace(line); string(line) {
		case "[Container]", "[Pod]", "[Volume]", "[Network]", "[Image]", "[Build]", "[Artifact]":
			return quadletAdvice
		case "[Kube]":
			return kubeQuadletAdvice
		case "[Unit]", "[Service]", "[Install]", "[Quadlet]":
			inSection = true
		case "":
		default:
			if !inSection && line[0] != '#' && line[0] != ';' { // a unit begins with a section; a ConfigMap may contain one
				return ""
			}
		}
	}
	return ""
}
