package manifests

import (
	"encoding/base64"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// diffOf returns the diff between an installed file, which need not be valid, and an input. The word "hunter" must not be in it.
func diffOf(t *testing.T, file, before, after string) string {
	t.Helper()
	dir := t.TempDir()
	if before != "" {
		require.NoError(t, os.WriteFile(filepath.Join(dir, file), []byte(before), 0o600))
	}
	in, err := LoadApp("shop", []byte(after), "")
	require.NoError(t, err)
	plan, err := open(t, dir).Apply([]*Manifest{in}, ApplyOptions{App: "shop", Prune: true, PruneApp: true})
	require.NoError(t, err)
	text := plan.Diff()
	require.NotContains(t, text, "hunter")
	require.NotContains(t, text, encoded("hunter"))

	require.NoError(t, plan.Commit(t.Context()))
	written, err := os.ReadFile(filepath.Join(dir, "shop.app.yaml"))
	require.NoError(t, err)
	require.NotContains(t, string(written), "***", "the mask is only for display")
	return text
}

func encoded(value string) string { return base64.StdEncoding.EncodeToString([]byte(value)) }

func changedLines(diff string) (lines []string) {
	for line := range strings.Lines(diff) {
		if strings.ContainsAny(line[:1], "+-") && !strings.HasPrefix(line, "--- ") && !strings.HasPrefix(line, "+++ ") {
			lines = append(lines, line[:1]+strings.TrimSpace(line[1:]))
		}
	}
	return lines
}

func TestDiffMasksAChangedSecretInEveryForm(t *testing.T) {
	const head = "apiVersion: v1\nkind: Secret\nmetadata: {name: db}\n"
	const object = `{"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "db"}, "stringData": {"key": "VALUE", "same": "hunter0"}}`
	for name, form := range map[string]string{
		"stringData":   head + "stringData:\n  key: VALUE\n  same: hunter0\n",
		"data":         head + "data:\n  key: BASE64\n  same: " + encoded("hunter0") + "\n",
		"block scalar": head + "stringData:\n  key: |\n    hunter0\n    VALUE\n",
		"comments":     "# VALUE\n" + head + "stringData:\n  key: VALUE # was hunter0\n",
		"CRLF":         strings.ReplaceAll(head+"stringData:\n  key: VALUE\n", "\n", "\r\n"),
		"merge key":    head + "<<: {stringData: {key: &value VALUE}}\n",
		"JSON":         object,
		"JSON stream":  `{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}}` + object,
		"List":         "{apiVersion: v1, kind: List, items: [" + object + "]}",
		"nested List":  "{apiVersion: v1, kind: List, items: [{apiVersion: v1, kind: List, items: [" + object + "]}]}",
		"SecretList":   "{apiVersion: v1, kind: SecretList, items: [{metadata: {name: db}, stringData: {key: VALUE}}]}",
	} {
		t.Run(name, func(t *testing.T) {
			with := func(value string) string {
				return strings.NewReplacer("VALUE", value, "BASE64", encoded(value)).Replace(form)
			}
			require.Equal(t, []string{"-key: '*** (before)'", "+key: '*** (after)'"},
				changedLines(diffOf(t, "shop.app.yaml", with("hunter1"), with("hunter2"))))
			require.Contains(t, changedLines(diffOf(t, "shop.app.yaml", "", with("hunter1"))), "+key: '***'", "created")
			require.Contains(t, changedLines(diffOf(t, "shop.app.yaml", with("hunter1"), configMap("a"))), "-key: '***'", "deleted")
			require.Empty(t, diffOf(t, "shop.app.yaml", with("hunter1"), with("hunter1")))
		})
	}
}

func TestDiffShowsWhatChangesInAndBesideASecret(t *testing.T) {
	one, two := secret("", "stringData: {key: hunter1}"), secret("", "stringData: {key: hunter2}")
	applied := func(value string) string {
		return secret(`kubectl.kubernetes.io/last-applied-configuration: '{"stringData": {"key": "`+value+`"}}'`, "type: Opaque")
	}
	other := func(text string) string { return strings.Replace(text, "name: db", "name: db, namespace: other", 1) }
	for name, c := range map[string]struct {
		before, after string
		want          []string
	}{
		"keys": {
			secret("", "stringData: {gone: hunter1, same: hunter0}"), secret("", "stringData: {new: hunter1, same: hunter0}"),
			[]string{"-gone: '***'", "+new: '***'"},
		},
		"annotation": {
			secret("a: one", "stringData: {key: hunter1}"), secret("a: two", "stringData: {key: hunter1}"), []string{"-a: one", "+a: two"},
		},
		"last applied": {applied("hunter1"), applied("hunter2"), []string{
			"-kubectl.kubernetes.io/last-applied-configuration: '*** (before)'", "+kubectl.kubernetes.io/last-applied-configuration: '*** (after)'",
		}},
		"skipped hook": {
			one + secret("helm.sh/hook: test", "stringData: {test: hunter1}"), one + secret("helm.sh/hook: test", "stringData: {test: hunter2}"),
			[]string{"-test: '*** (before)'", "+test: '*** (after)'"},
		},
		"namesake": {one + other(one), one + other(two), []string{"-key: '*** (before)'", "+key: '*** (after)'"}},
		"ConfigMap": {
			one + configMap("a") + "data: {key: one} # text\n", one + configMap("a") + "data: {key: two} # text\n",
			[]string{"-data: {key: one} # text", "+data: {key: two} # text"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, c.want, changedLines(diffOf(t, "shop.app.yaml", c.before, c.after)))
		})
	}
}

func TestDiffComparesValuesThatMove(t *testing.T) {
	one := secret("", "stringData: {key: hunter1}")
	for value, changes := range map[string]bool{"hunter1": false, "hunter2": true} {
		for _, file := range []string{"shop.app.yaml", "other.yaml"} {
			text := diffOf(t, file, one, secret("", "data: {key: "+encoded(value)+"}"))
			require.Equal(t, changes, strings.Contains(text, "*** (before)"), text)
			require.Equal(t, changes, strings.Contains(text, "*** (after)"), text)
		}
	}
}

func TestDiffMasksInvalidSecrets(t *testing.T) {
	for _, fields := range []string{
		"stringdata: {key: hunter1}", "data: {key: hunter1!}", "stringData: hunter1", "stringData: [hunter1]", "stringData: {key: {a: hunter1}}",
		"key: hunter1",
	} {
		require.Contains(t, diffOf(t, "shop.app.yaml", secret("", fields), secret("", "stringData: {key: hunter2}")), "***")
	}
}

func TestDiffMasksASecretThatIsCommentedOut(t *testing.T) {
	const text = "apiVersion: v1\nkind: Secret\nmetadata: {name: db}\nstringData: {key: hunter1}\n"
	commented := "# " + strings.ReplaceAll(text, "\n", "\n# ") + "\n"
	for _, after := range []string{configMap("a") + commented, configMap("a") + "---\n" + commented} {
		require.Contains(t, changedLines(diffOf(t, "shop.app.yaml", configMap("a")+"---\n"+text, after)), "-key: '***'")
	}
}

// The exit code of diff depends on whether it prints anything.
func TestDiffReportsAChangeOfHiddenText(t *testing.T) {
	one := secret("", "stringData: {key: hunter1}")
	require.Contains(t, diffOf(t, "shop.app.yaml", one, one+"# was hunter0\n"), "differ only in text that is hidden")
}
