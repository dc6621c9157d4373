package sidecars_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/specdiff"
	"nodelet.dev/nodelet/podworkers/sidecars"
	"nodelet.dev/nodelet/runtime"
)

const logs = `
apiVersion: apps.kruise.io/v1alpha1
kind: SidecarSet
metadata: {name: logs}
spec:
  selector: {matchLabels: {app: web}}
  containers: [{name: logger, image: "logger:1"}]
`

func web() *corev1.Pod {
	return &corev1.Pod{
		Name: "web", Labels: map[string]string{"app": "web"},
		Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "app", Image: "app:1"}}},
	}
}

func ExampleInject() {
	app := &corev1.Pod{
		Name: "web", Labels: map[string]string{"app": "web"},
		Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "app", Image: "app:1"}}},
	}
	effective, _, err := sidecars.Inject(app, []byte(`
apiVersion: apps.kruise.io/v1beta1
kind: SidecarSet
metadata: {name: logs}
spec:
  selector: {matchLabels: {app: web}}
  containers: [{name: logger, image: "logger:1"}]
`))
	if err != nil {
		panic(err)
	}
	for _, c := range effective.Spec.Containers {
		fmt.Println(c.Name, c.Image)
	}
	// Output:
	// logger logger:1
	// app app:1
}

func edited(replacements ...string) []byte {
	return []byte(strings.NewReplacer(replacements...).Replace(logs))
}

func inject(t *testing.T, manifests ...[]byte) *corev1.Pod {
	t.Helper()
	p := web()
	out, _, err := sidecars.Inject(p, manifests...)
	require.NoError(t, err)
	require.Equal(t, web(), p)
	require.NotSame(t, p, out)
	return out
}

func names(p *corev1.Pod) (out []string) {
	for _, c := range p.Spec.Containers {
		out = append(out, c.Name)
	}
	return out
}

func TestSelection(t *testing.T) {
	inShops := edited("spec:", "spec:\n  namespaceSelector: {matchLabels: {tier: shop}}")
	canary := edited("{name: logs}", "{name: next, annotations: {apps.kruise.io/sidecarset-canary: 'true', apps.kruise.io/sidecarset-base: logs}}",
		"logger,", "canary,", "spec:", "spec:\n  updateStrategy: {type: NotUpdate}")
	metrics := edited("logs", "metrics", "logger", "exporter")
	require.Equal(t, web(), inject(t))
	require.Equal(t, web(), inject(t, edited("app: web", "app: db")))
	require.Equal(t, web(), inject(t, edited("spec:", "spec:\n  injectionStrategy: {paused: true}")))
	require.Equal(t, web(), inject(t, inShops))
	require.Equal(t, []string{"logger", "app"}, names(inject(t, inShops, []byte("{apiVersion: v1, kind: Namespace, metadata: {name: default, labels: {tier: shop}}}"))))
	require.Equal(t, []string{"canary", "app"}, names(inject(t, canary, edited())))
	require.Equal(t, inject(t, edited(), metrics), inject(t, []byte(string(metrics)+"---"+logs)))
}

func TestNewImageIsAnInPlaceUpdate(t *testing.T) {
	for name, form := range map[string][]string{
		"plain":          nil,
		"explicit pulls": {"logger,", "logger, imagePullPolicy: IfNotPresent,"},
		"native":         {"containers:", "initContainers:", "logger,", "logger, restartPolicy: Always,", "spec:", "spec:\n  updateStrategy: {type: NotUpdate}"},
		"hot":            {"logger,", "logger, upgradeStrategy: {upgradeType: HotUpgrade, hotUpgradeEmptyImage: 'empty:1'},"},
	} {
		before := inject(t, edited(form...))
		for _, image := range []string{"logger:2", "logger:latest", "logger"} {
			after := inject(t, edited(append(form, "logger:1", image)...))
			require.Equal(t, specdiff.ImageUpdate, specdiff.Classify(before, after), "%s to %s", name, image)
		}
	}
	require.Equal(t, specdiff.Replace, specdiff.Classify(inject(t, edited()), inject(t, edited("logger,", "logger, args: [-v],"))))
}

func TestErrors(t *testing.T) {
	const whitelist = `{apiVersion: v1, kind: ConfigMap, metadata: {namespace: kruise-system, name: kruise-configuration},
  data: {SidecarSet_PatchPodMetadata_WhiteList: '{"rules": []}'}}`
	for want, manifests := range map[string][][]byte{
		"manifest 2: cannot decode SidecarSet": {edited("logs", "other"), edited("image:", "imgae:")},
		"spec.containers[0].image: Required":   {edited(`"logger:1"`, `""`, "app: web", "app: db")},
		"has a container with this name":       {edited(), edited("logs", "other")},
		`a second SidecarSet is named "logs"`:  {edited(), edited()},
		`the same name as sidecar "app"`:       {edited("logger,", "app,")},
		"this Pod has no part in an injection": {[]byte("{apiVersion: v1, kind: Pod, metadata: {name: a}}")},
		"the file contains no objects":         {nil},
		"larger than 10 MiB":                   {make([]byte, 11<<20)},
		`revision "logs-old" not found`:        {edited("spec:", "spec:\n  injectionStrategy: {revision: {revisionName: logs-old}}")},
		"not allowed by the whitelist":         {[]byte(whitelist), edited("spec:", "spec:\n  patchPodMetadata: [{annotations: {a: b}}]")},
		"both slots of a HotUpgrade container": {edited("logger,", "logger, ports: [{containerPort: 1, hostPort: 1}], upgradeStrategy: {upgradeType: HotUpgrade, hotUpgradeEmptyImage: e},")},
	} {
		_, _, err := sidecars.Inject(web(), manifests...)
		require.ErrorContains(t, err, want)
		require.Equal(t, runtime.ClassInvalid, runtime.ClassOf(err))
	}
}

func TestWarningsNameWhatOnlyTheAgentDoes(t *testing.T) {
	for want, edit := range map[string][]string{
		"spec.updateStrategy is ignored":                {"spec:", "spec:\n  updateStrategy: {paused: true}"},
		"spec.revisionHistoryLimit is ignored":          {"spec:", "spec:\n  revisionHistoryLimit: 3"},
		"spec.injectionStrategy.paused also":            {"spec:", "spec:\n  injectionStrategy: {paused: true}"},
		"metadata.annotations[nodelet.dev/on-failure] ": {"{name: logs}", "{name: logs, annotations: {nodelet.dev/on-failure: Rollback}}"},
		"spec.containers[0].upgradeStrategy does not":   {"logger,", "logger, upgradeStrategy: {upgradeType: HotUpgrade, hotUpgradeEmptyImage: e},"},
	} {
		_, warnings, err := sidecars.Inject(web(), edited(edit...))
		require.NoError(t, err)
		require.Len(t, warnings, 1)
		require.Contains(t, warnings[0], "SidecarSet logs: "+want)
		_, warnings, _ = sidecars.Inject(web(), edited(append(edit, "app: web", "app: db")...))
		require.Empty(t, warnings)
	}
	_, warnings, _ := sidecars.Inject(web(), edited("{name: logs}", "{name: logs, annotations: {nodelet.dev/update-scope: Container}}"))
	require.Empty(t, warnings)
}
