package manifests

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func applyApp(t *testing.T, dir, text string, failing ...Ref) *Plan {
	t.Helper()
	in, err := LoadApp("shop", []byte(text), "")
	require.NoError(t, err)
	plan, err := open(t, dir).Apply([]*Manifest{in},
		ApplyOptions{App: "shop", PruneApp: true, IsHookFailing: func(r Ref) bool { return slices.Contains(failing, r) }})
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
	require.Contains(t, applyApp(t, dir, hook("two"), NewRef("Pod", "", "one")).Applied(), NewRef("Pod", "", "two"))
}
