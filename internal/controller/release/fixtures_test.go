package release

import (
	"fmt"
)

const keep, preInstall = "helm.sh/resource-policy: keep", "helm.sh/hook: pre-install"

func web(image string) string {
	return "{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {selector: {matchLabels: {a: b}}, template: {" +
		"metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: " + image + "}]}}}}\n---\n"
}

func hook(kind, name, events string) string {
	spec := "{restartPolicy: Never, containers: [{name: c, image: task}]}"
	header := "{apiVersion: v1, kind: Pod"
	if kind == "Job" {
		header, spec = "{apiVersion: batch/v1, kind: Job", "{template: {spec: "+spec+"}}"
	}
	return fmt.Sprintf("%s, metadata: {name: %s, annotations: {helm.sh/hook: '%s'}}, spec: %s}\n---\n", header, name, events, spec)
}

func chart(image string) string { return web(image) + hook("Job", "backup", "pre-upgrade") }

func secret(name, annotation, value string) string {
	return fmt.Sprintf("{apiVersion: v1, kind: Secret, metadata: {name: %s, annotations: {%s}}, stringData: {k: %s}}\n---\n",
		name, annotation, value)
}

func seeded(version string) string {
	return web(version) + hook("Pod", "seed-"+version, "post-install") + secret("key", preInstall, version)
}

func service(port string) string {
	return "{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {ports: [{port: " + port + "}]}}\n---\n"
}
