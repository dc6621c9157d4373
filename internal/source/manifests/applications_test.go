package manifests

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/apps"
)

func applyApp(t *testing.T, dir, text string, pending ...string) *Plan {
	t.Helper()
	in, err := LoadApp("shop", []byte(text), "")
	require.NoError(t, err)
	install := apps.Install{IsInstalling: len(pending) > 0, PendingHooks: pending}
	plan, err := open(t, dir).Apply([]*Manifest{in},
		ApplyOptions{App: "shop", PruneApp: true, InstallOf: func(string) apps.Install { return install }})
	require.NoError(t, err)
	require.NoError(t, plan.Commit(t.Context()))
	return plan
}

func secret(annotations, fields string) string {
	return "---\n{apiVersion: v1, kind: Secret, metadata: {name: db, annotations: {" + annotations + "}}, " + fields + "}\n"
}

func TestUpgradeKeepsWhatHelmKeeps(t *testing.T) {
	for annotation, kept := range map[string]bool{"helm.sh/resource-policy: keep": true, "helm.sh/hook: 'pre-install,pre-upgrade'": true, "": false} {
		dir := t.TempDir()
		applyApp(t, dir, configMap("a")+secret(annotation, "stringData: {password: one}"))
		applyApp(t, dir, configMap("a"))
		require.Equal(t, kept, open(t, dir).Has(NewRef("Secret", "", "db")), annotation)
	}
}

func TestSecretChangeWarnsAfterFileIsRemovedOrInvalid(t *testing.T) {
	dir, first := t.TempDir(), secret("", "stringData: {password: one}")
	file := filepath.Join(dir, "shop.app.yaml")
	applyApp(t, dir, first)
	require.Empty(t, applyApp(t, dir, secret("", "data: {password: b25l}")).Warnings)
	require.NoError(t, os.Remove(file))
	for range 2 { // before and after a new install
		previous, err := open(t, dir).Previous("shop")
		require.NoError(t, err)
		require.Equal(t, first, string(previous.Data))
		require.NoError(t, os.RemoveAll(file))
		require.Len(t, applyApp(t, dir, secret("", "stringData: {password: two}")).Warnings, 1)
	}
	require.NoError(t, os.WriteFile(file, []byte(secret("", "typ: Opaque, stringData: {password: two}")), 0o600))
	require.Len(t, applyApp(t, dir, first).Warnings, 1)
	require.Len(t, applyApp(t, dir, secret("", "stringData: {other: one}")).Warnings, 1, "a key is dropped")
}

func TestFailedInstallHookMayBeRenamed(t *testing.T) {
	hook := func(name string) string {
		return configMap("a") + "---\n{apiVersion: v1, kind: Pod, metadata: {name: " + name +
			", annotations: {helm.sh/hook: post-install}}, spec: {containers: [{name: c, image: i}]}}\n"
	}
	dir := t.TempDir()
	applyApp(t, dir, hook("one"))
	require.NotContains(t, applyApp(t, dir, hook("two")).Applied(), NewRef("Pod", "", "two"))
	require.Contains(t, applyApp(t, dir, hook("two"), "pod/one").Applied(), NewRef("Pod", "", "two"))
}

func TestUndoSkipsFailedReleases(t *testing.T) {
	dir := t.TempDir()
	apply := func(name string, undo, installedFails bool) *Plan {
		in, err := LoadApp("shop", []byte(configMap(name)), "")
		require.NoError(t, err)
		plan, err := open(t, dir).Apply([]*Manifest{in}, ApplyOptions{
			App: "shop", PruneApp: true, Undo: undo, IsReleaseFailing: func(Ref, bool) (bool, error) { return installedFails, nil },
		})
		require.NoError(t, err)
		require.NoError(t, plan.Commit(t.Context()))
		return plan
	}
	previous := func() string {
		m, err := open(t, dir).Previous("shop")
		require.NoError(t, err)
		return m.Objects[0].GetName()
	}
	apply("first", false, false)
	apply("good", false, true)
	require.Equal(t, "first", previous(), "a failed release is better than none, because it may have a generated password")
	require.Empty(t, apply("bad", false, false).Notes)
	require.Equal(t, []string{"shop: rollout undo will skip the release that this one replaces, " +
		"which has not rolled out or has crashed since: configmap/bad"}, apply("bad-fix", false, true).Notes)
	require.Equal(t, "good", previous())
	apply("good", true, true)
	require.Equal(t, "bad-fix", previous(), "a second undo reverts the first")
	apply("next", false, true)
	require.Equal(t, "good", previous(), "although the undo was still rolling out")
}

func TestReleaseWithUnknownOutcomeKeepsThePreviousManifest(t *testing.T) {
	dir := t.TempDir()
	apply := func(name string, undo bool, answer error) (notes []string, previous string) {
		in, err := LoadApp("shop", []byte(configMap(name)), "")
		require.NoError(t, err)
		plan, err := open(t, dir).Apply([]*Manifest{in}, ApplyOptions{
			App: "shop", PruneApp: true, Undo: undo, IsReleaseFailing: func(Ref, bool) (bool, error) { return false, answer },
		})
		require.NoError(t, err)
		require.NoError(t, plan.Commit(t.Context()))
		m, err := open(t, dir).Previous("shop")
		require.NoError(t, err)
		return plan.Notes, m.Objects[0].GetName()
	}
	applyApp(t, dir, configMap("a"))
	noAnswer := errors.New("the agent does not answer")
	kept := func(n int) []string {
		return []string{"shop: the outcome of the release that this one replaces is unknown because the agent does not answer; it is kept as " +
			undecidedPath(filepath.Join(dir, "shop.app.yaml"), n) + ", and rollout undo returns to it only if the history shows that it was complete"}
	}
	for _, step := range []struct {
		name     string
		undo     bool
		answer   error
		notes    []string
		previous string
		why      string
	}{
		{"b", false, noAnswer, nil, "a", "any release is better than none"},
		{"c", false, noAnswer, kept(1), "a", "b may have failed"},
		{"a", true, noAnswer, nil, "c", "a second undo reverts the first"},
		{"d", false, noAnswer, nil, "a", "the user has taken c back"},
		{"a", true, noAnswer, nil, "d", "an undo swaps the manifests"},
		{"d", true, noAnswer, nil, "a", "an undo swaps the manifests"},
		{"e", false, noAnswer, kept(2), "a", "two undos do not count against a"},
		{"f", false, nil, nil, "e", "e is known to work"},
	} {
		notes, previous := apply(step.name, step.undo, step.answer)
		require.Equal(t, step.previous, previous, step.why)
		require.Equal(t, step.notes, notes, step.why)
	}
}

func TestServiceThatCutsOffOldPodsGetsNote(t *testing.T) {
	release := func(target, ports string) string {
		return "{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {selector: {a: b}, ports: [{port: 80" + target + "}]}}\n---\n" +
			"{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {selector: {matchLabels: {a: b}}, template: " +
			"{metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i, ports: [{" + ports + "}]}]}}}}\n"
	}
	const at80, at81, named80, named81 = "containerPort: 80", "containerPort: 81", "name: h, containerPort: 80", "name: h, containerPort: 81"
	for name, c := range map[string]struct {
		before, after string
		notes         int
	}{
		"number":              {release(", targetPort: 80", at80), release(", targetPort: 81", at81), 1},
		"default":             {release("", at80), release(", targetPort: 81", at81), 1},
		"name that is new":    {release("", at80), release(", targetPort: h", named80), 1},
		"name that pods have": {release("", named80), release(", targetPort: h", named81), 0},
		"named port moves":    {release(", targetPort: h", named80), release(", targetPort: h", named81), 0},
		"renamed label":       {release("", at80), strings.ReplaceAll(release("", at80), "a: b", "a: c"), 1},
		"added label":         {release("", at80), strings.Replace(release("", at80), "labels: {a: b}", "labels: {a: b, c: d}", 1), 0},
		"only the Service":    {release("", at81), release(", targetPort: 81", at81), 0},
	} {
		dir := t.TempDir()
		applyApp(t, dir, c.before)
		plan := applyApp(t, dir, c.after)
		require.Len(t, plan.Notes, c.notes, name)
		require.Empty(t, plan.Warnings, "--strict accepts it")
	}
}
