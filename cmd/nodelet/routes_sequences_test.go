package main

import (
	"fmt"
	"strings"
)

// releaseStep is a release or a deletion, with the result that Helm's rules give. Helm has no correction of a failed install, so
// there the result follows the guide.
type releaseStep struct {
	manifest, delete string
	// whileDown means that the step happens while the agent is stopped, and that all containers are lost.
	whileDown bool
	// ran has all hooks that have run so far, and inForce the names of the objects.
	ran, inForce string
}

const (
	keepPolicy = "helm.sh/resource-policy: keep"
	preInstall = "helm.sh/hook: pre-install"
)

func chartObject(version, kind, name, annotations, fields string) string {
	return fmt.Sprintf("---\n{apiVersion: %s, kind: %s, metadata: {name: %s, annotations: {%s}}, %s}\n",
		version, kind, name, annotations, fields)
}

func chartWeb(version int) string {
	return chartObject("apps/v1", "Deployment", "web", "", fmt.Sprintf("spec: {selector: {matchLabels: {a: b}}, "+
		"template: {metadata: {labels: {a: b}}, spec: {containers: [{name: web, image: 'web:%d'}]}}}", version))
}

func chartSecret(name, annotations, value string) string {
	return chartObject("v1", "Secret", name, annotations, "stringData: {k: "+value+"}")
}

// chartHook returns a Job or a Pod, which fails if its name contains "bad".
func chartHook(kind, name, events string) string {
	spec := fmt.Sprintf("spec: {restartPolicy: Never, containers: [{name: %s, image: 'task:1', command: [sh, -c, 'exit %d']}]}",
		name, strings.Count(name, "bad"))
	if kind == "Pod" {
		return chartObject("v1", kind, name, "helm.sh/hook: '"+events+"'", spec)
	}
	return chartObject("batch/v1", kind, name, "helm.sh/hook: '"+events+"'", "spec: {backoffLimit: 0, template: {"+spec+"}}")
}

func releaseSequences() map[string][]releaseStep {
	return map[string][]releaseStep{
		"install hooks": installHookSteps(), "failed install": failedInstallSteps(), "hook Secrets": hookSecretSteps(), "keep": keepSteps(),
		"corrected Secret": correctedSecretSteps(),
	}
}

func installHookSteps() []releaseStep {
	chart := func(v int) string {
		return chartWeb(v) + chartHook("Job", "both", "pre-install,pre-upgrade") +
			chartHook("Pod", fmt.Sprint("init", v), "pre-install") + chartHook("Job", fmt.Sprint("seed", v), "post-install")
	}
	const installed, all = "both init1 seed1", "web both init1 seed1"
	return []releaseStep{
		{manifest: chart(1), ran: installed, inForce: all},
		{manifest: chart(2), ran: installed + " both", inForce: all},
		{whileDown: true, ran: installed + " both", inForce: all},
		{manifest: chart(1), ran: installed + " both", inForce: all},
		{manifest: chart(3) + chartHook("Job", "added", "pre-install"), whileDown: true, ran: installed + strings.Repeat(" both", 2), inForce: all},
		{manifest: chartWeb(4), ran: installed + strings.Repeat(" both", 2), inForce: "web init1 seed1"},
		{delete: "job/seed1 pod/init1", ran: installed + strings.Repeat(" both", 2), inForce: "web"},
		{manifest: chart(5), ran: installed + strings.Repeat(" both", 3), inForce: "web both"},
	}
}

func failedInstallSteps() []releaseStep {
	chart := func(v int, second string) string {
		return chartWeb(v) + chartHook("Job", fmt.Sprint("a", v), "pre-install") + chartHook("Job", second, "pre-install")
	}
	return []releaseStep{
		{manifest: chart(1, "bad"), ran: "a1 bad", inForce: "web a1 bad"},
		{manifest: chart(2, "fixed") + chartSecret("key", preInstall, "one"), ran: "a1 bad fixed", inForce: "web a1 fixed key=one"},
		{manifest: chart(3, "late"), ran: "a1 bad fixed", inForce: "web a1 fixed key=one"},
	}
}

func hookSecretSteps() []releaseStep {
	secrets := func(value string) string {
		return chartObject("v1", "Secret", "once", preInstall, "immutable: true, stringData: {k: "+value+"}") +
			chartSecret("each", "helm.sh/hook: 'pre-install,pre-upgrade'", value)
	}
	return []releaseStep{
		{manifest: chartWeb(1) + secrets("one"), inForce: "web once=one each=one"},
		{manifest: chartWeb(2) + secrets("two") + chartSecret("late", preInstall, "two"), inForce: "web once=one each=two"},
		{manifest: chartWeb(3), inForce: "web once=one each=two"},
		{manifest: chartWeb(4) + secrets("four"), whileDown: true, inForce: "web once=one each=four"},
	}
}

func keepSteps() []releaseStep {
	others := chartObject("v1", "PersistentVolumeClaim", "data", keepPolicy,
		"spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}") +
		chartObject("rbac.authorization.k8s.io/v1", "ClusterRole", "role", keepPolicy, "rules: []") +
		chartObject("batch/v1", "CronJob", "cron", keepPolicy, "spec: {schedule: '@daily', suspend: true, "+
			"jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}}}}")
	reader := func(v int) string {
		return strings.Replace(chartWeb(v), "image:", "env: [{name: K, valueFrom: {secretKeyRef: {name: key, key: k}}}], image:", 1)
	}
	first := reader(1) + others + chartSecret("key", keepPolicy, "one") + chartSecret("plain", "", "one")
	return []releaseStep{
		{manifest: first, inForce: "web data role cron key=one plain=one"},
		{manifest: reader(2), inForce: "web data role cron key=one"},
		{whileDown: true, inForce: "web data role cron key=one"},
		{delete: "clusterrole/role", inForce: "web data cron key=one"},
		{delete: "cronjob/cron", whileDown: true, inForce: "web data key=one"},
		{manifest: reader(3) + chartSecret("key", keepPolicy, "two"), inForce: "web data key=two"},
		{manifest: reader(4), whileDown: true, inForce: "web data key=two"},
		{manifest: reader(4) + chartSecret("key", "", "three"), inForce: "web data key=three"},
		{manifest: chartWeb(5), inForce: "web data"},
	}
}

// The hook that has succeeded has used the Secret used, and only the failed hook has read the Secret typo.
func correctedSecretSteps() []releaseStep {
	reading := func(manifest, secret string) string {
		return strings.Replace(manifest, "image:", "envFrom: [{secretRef: {name: "+secret+"}}], image:", 1)
	}
	chart := func(second string) string {
		return reading(chartWeb(1), "used") +
			reading(chartHook("Job", "a", "pre-install"), "used") + reading(chartHook("Job", second, "pre-install"), "typo")
	}
	secrets := func(value string) string {
		return chartSecret("used", preInstall, value) +
			chartObject("v1", "Secret", "typo", preInstall, "immutable: true, stringData: {k: "+value+"}")
	}
	//nolint:dupword // the hook runs twice
	return []releaseStep{
		{manifest: chart("bad") + secrets("one"), ran: "a bad", inForce: "web a bad used=one typo=one"},
		{manifest: chart("bad") + secrets("two"), ran: "a bad bad", inForce: "web a bad used=one typo=two"},
		{manifest: chart("fixed"), ran: "a bad bad fixed", inForce: "web a fixed used=one typo=two"},
		{manifest: chart("fixed") + secrets("four"), ran: "a bad bad fixed", inForce: "web a fixed used=one typo=two"},
	}
}
