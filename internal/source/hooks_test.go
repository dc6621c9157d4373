package source

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
)

// The expected names are the ConfigMaps that `helm install` and `helm upgrade` create from testdata/chart.
func TestHelmHooks(t *testing.T) {
	rendered, err := os.ReadFile("testdata/helm.yaml")
	require.NoError(t, err)
	chart := func(image string) string { return deployment("web", 1, image) + string(rendered) }
	installed := []string{"post-install.post-upgrade", "pre-install"}

	h := newLastGoodStore(objects.FileSource, nil)
	s := loadManifest(h, "/m", chart("a:1"))
	require.ElementsMatch(t, installed, names(objects.OfType[*corev1.ConfigMap](s.Objects)))
	require.Equal(t, "!Skipped !Skipped", summary(s))
	require.Contains(t, messages(s.Problems), "ConfigMap pre-delete")
	require.ElementsMatch(t, []string{"post-upgrade.pre-rollback", "pre-upgrade"}, names(s.UpgradeHooks))
}

func TestUpgradeHookCannotTakeTheNameOfAnotherFile(t *testing.T) {
	for _, events := range []string{"pre-install", "pre-upgrade"} {
		h := newLastGoodStore(objects.FileSource, nil)
		loadManifest(h, "/b", migration(events, "b"))
		s := loadManifest(h, "/a", migration("pre-upgrade", "a"))
		require.Len(t, objects.Append(s.UpgradeHooks, s.Workloads...), 1)
		require.Contains(t, messages(s.Problems), "cannot use Job default/migrate of /a: /b already defines it")
	}
}

func migration(events, image string) string {
	return document("batch/v1", "Job", "migrate, annotations: {helm.sh/hook: '"+events+"'}", strings.Replace(jobTemplate, "IMAGE", image, 1))
}

func TestInvalidHookStopsInstallAndUpgrade(t *testing.T) {
	for _, hook := range []string{migration("pre-upgrade", "''"), migration("pre-install,pre-upgrade", "a, imaeg: a")} {
		h := newLastGoodStore(objects.FileSource, nil)
		require.Empty(t, loadManifest(h, "/m", deployment("web", 1, "a:1")+hook).Workloads)
		loadManifest(h, "/m", deployment("web", 1, "a:1"))
		s := loadManifest(h, "/m", deployment("web", 1, "a:2")+hook)
		require.Equal(t, "a:1", apis.TemplateOf(s.Workloads[0]).Spec.Containers[0].Image)
	}
}

// Without its failed hook, the last good release would proceed.
func TestUpgradeHookStaysWhenItsFileIsReplacedByAnInvalidOne(t *testing.T) {
	good := deployment("web", 1, "a:1") + migration("pre-upgrade", "a:1")
	invalid := deployment("web", 1, "a:2, imaeg: a") + migration("pre-upgrade", "a:2")
	for name, deliver := range map[string]func(h *lastGoodStore){
		"new file first": func(h *lastGoodStore) { loadManifest(h, "/new", invalid); h.forget("/old") },
		"removal first":  func(h *lastGoodStore) { h.forget("/old"); h.buildSet(); loadManifest(h, "/new", invalid) },
		"same name":      func(h *lastGoodStore) { h.forget("/old"); h.buildSet(); loadManifest(h, "/old", invalid) },
	} {
		h := newLastGoodStore(objects.FileSource, nil)
		before := loadManifest(h, "/old", good)
		deliver(h)
		after := h.buildSet()
		require.Len(t, after.Workloads, 1, name)
		require.Equal(t, before.UpgradeHooks, after.UpgradeHooks, name)
	}
}

func TestRegularObjectReplacesItsHookCopy(t *testing.T) {
	const regular = "---\n{apiVersion: v1, kind: ConfigMap, metadata: {name: key}, data: {k: regular}}\n"
	for _, events := range []string{"pre-install", "pre-upgrade", "post-install,post-upgrade", "pre-delete"} {
		hook := "---\n{apiVersion: v1, kind: ConfigMap, metadata: {name: key, annotations: {helm.sh/hook: '" + events + "'}}}\n"
		for _, chart := range []string{hook + regular, regular + hook} {
			s := loadManifest(newLastGoodStore(objects.FileSource, nil), "/m", chart)
			require.Equal(t, "!Skipped", summary(s), chart)
			require.Equal(t, "regular", objects.OfType[*corev1.ConfigMap](s.Objects)[0].Data["k"], chart)
			require.Empty(t, s.UpgradeHooks, chart)
		}
	}
}

func argoHook(annotations string) Manifest {
	return Parse("/m", []byte(strings.Replace(migration("x", "a"), "helm.sh/hook: 'x'", "argocd.argoproj.io/hook: "+annotations, 1)))
}

func TestArgoHookOutsideASuccessfulSyncIsSkipped(t *testing.T) {
	const argo = "argocd.argoproj.io/hook"
	for annotations, named := range map[string]string{
		"PreDelete": argo, "PostDelete": argo, "'PreDelete, PostDelete'": argo, "'SyncFail,PostDelete'": argo, "postdelete": argo,
		"SyncFail": argo, "Skip": argo, "PostDelete, helm.sh/hook: ''": argo, "PostDelete, helm.sh/hook: post-delete": "Helm",
	} {
		m := argoHook(annotations)
		require.Empty(t, m.Objects, annotations)
		require.Empty(t, m.UpgradeHooks, annotations)
		require.Len(t, m.Problems, 1, annotations)
		require.Equal(t, apis.ReasonSkipped, m.Problems[0].Reason, annotations)
		require.Contains(t, m.Problems[0].Message, named)
		require.Equal(t, named == "Helm", strings.Contains(m.Problems[0].Message, "Helm"), annotations)
	}
}

func TestOtherArgoHookOnlyWarns(t *testing.T) {
	for annotations, warnings := range map[string]int{
		"PreSync": 1, "'SyncFail,PostSync'": 1, "SyncFail, helm.sh/hook: post-install": 1, "PreSync, helm.sh/hook: pre-install": 0,
		"'PostDelete,PreSync'": 1, "'Sync, PreDelete'": 1, "'PostSync,PostDelete'": 1, "PostDelete, helm.sh/hook: post-install": 1,
	} {
		m := argoHook(annotations)
		require.Len(t, m.Objects, 1, annotations)
		require.Len(t, m.Problems, warnings, annotations)
		for _, p := range m.Problems {
			require.True(t, p.Warning(), annotations)
		}
	}
}
