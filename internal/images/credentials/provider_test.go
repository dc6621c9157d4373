package credentials

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// pluginFixture is a directory of plugin executables and their CredentialProviderConfig.
type pluginFixture struct {
	*testing.T
	dir, config string
}

func newPluginFixture(t *testing.T) pluginFixture {
	t.Helper()
	dir := t.TempDir()
	return pluginFixture{T: t, dir: dir, config: filepath.Join(dir, "providers.yaml")}
}

// writePlugin writes a plugin script that logs its invocations.
func (p pluginFixture) writePlugin(name, script string) {
	p.Helper()
	text := fmt.Sprintf("#!/bin/sh\necho run >> %s/%s.runs\n%s\n", p.dir, name, script)
	// A process that a parallel test forks would inherit the open file, and running the script would fail with ETXTBSY.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	require.NoError(p, os.WriteFile(filepath.Join(p.dir, name), []byte(text), 0o700))
}

func (p pluginFixture) runs(name string) int {
	text, err := os.ReadFile(filepath.Join(p.dir, name+".runs"))
	if err != nil {
		return 0
	}
	return strings.Count(string(text), "run")
}

// responseScript is a script that prints a response with one entry.
func responseScript(cacheKeyType, cacheDuration, key, password string) string {
	if cacheDuration != "" {
		cacheDuration = fmt.Sprintf(`"cacheDuration": %q,`, cacheDuration)
	}
	return fmt.Sprintf(`cat <<'EOF'
{"apiVersion": "credentialprovider.kubelet.k8s.io/v1", "kind": "CredentialProviderResponse", "cacheKeyType": %q, %s
 "auth": {%q: {"username": "u", "password": %q}}}
EOF`, cacheKeyType, cacheDuration, key, password)
}

func (p pluginFixture) configure(providers string) {
	p.Helper()
	write(p.T, p.config, "apiVersion: kubelet.config.k8s.io/v1\nkind: CredentialProviderConfig\nproviders:\n"+providers)
}

const oneProvider = `
- name: helper
  apiVersion: credentialprovider.kubelet.k8s.io/v1
  matchImages: ["*.example.com", "r.io/team"]
  defaultCacheDuration: 10m
`

func (p pluginFixture) keyring(files ...string) (*Keyring, *warningLog) {
	w := &warningLog{}
	return New(Options{Files: files, ProviderConfigFile: p.config, ProviderBinDir: p.dir, Warn: w.warn}), w
}

// TestPluginProtocol checks the plugin's request, arguments and environment, and that files take precedence.
func TestPluginProtocol(t *testing.T) {
	p := newPluginFixture(t)
	p.writePlugin("helper", `cat > "$OUT"; echo "$@" >> "$OUT"`+"\n"+responseScript("Image", "", "*.example.com", "plugin"))
	p.configure(oneProvider + fmt.Sprintf("  args: [get, now]\n  env: [{name: OUT, value: %s/request}]\n", p.dir))
	file := filepath.Join(p.dir, "config.json")
	write(t, file, auths(t, map[string]string{"a.example.com": "u:file"}))
	k, w := p.keyring(file)
	require.Empty(t, w.take())
	require.Equal(t, []string{"u:file", "u:plugin"}, passwords(t, k, "a.example.com/team/web:1"))
	request, err := os.ReadFile(filepath.Join(p.dir, "request"))
	require.NoError(t, err)
	first, args, _ := strings.Cut(string(request), "}")
	require.JSONEq(t, `{"kind":"CredentialProviderRequest","apiVersion":"credentialprovider.kubelet.k8s.io/v1","image":"a.example.com/team/web"}`, first+"}")
	require.Equal(t, "get now", strings.TrimSpace(args))
	require.Empty(t, passwords(t, k, "r.io/other"), "not matched by matchImages")
	require.Empty(t, passwords(t, k, "r.io/team/x"), "the plugin's response has no matching entry")
	require.Equal(t, 2, p.runs("helper"))
	found, err := k.Lookup(t.Context(), "b.example.com/x")
	require.NoError(t, err)
	require.Equal(t, `credentials of credential provider helper (entry "*.example.com")`, found[0].String())
}

// TestPluginCache checks cache durations and key types.
func TestPluginCache(t *testing.T) {
	for _, test := range []struct {
		name, keyType, duration, fallback string
		runs                              int // expected invocations for lookups of a/x (twice), a/y and b/x
	}{
		{"image", "Image", "1h", "0s", 3},
		{"registry", "Registry", "1h", "0s", 2},
		{"global", "Global", "1h", "0s", 1},
		{"default duration", "Global", "", "1h", 1},
		{"default duration is zero", "Global", "", "0s", 4},
		{"caching disabled", "Global", "0s", "1h", 4},
		{"expires immediately", "Global", "1ns", "1h", 4},
	} {
		t.Run(test.name, func(t *testing.T) {
			p := newPluginFixture(t)
			p.writePlugin("helper", responseScript(test.keyType, test.duration, "*.example.com", "plugin"))
			p.configure(strings.ReplaceAll(oneProvider, "10m", test.fallback))
			k, _ := p.keyring()
			for _, image := range []string{"a.example.com/x", "a.example.com/x", "a.example.com/y", "b.example.com/x"} {
				require.Equal(t, []string{"u:plugin"}, passwords(t, k, image))
			}
			require.Equal(t, test.runs, p.runs("helper"))
		})
	}
}

func TestPluginCacheIsBounded(t *testing.T) {
	p := &provider{cache: map[string]cached{}}
	now := time.Now()
	for i := range maxCached + 5 {
		p.store(strconv.Itoa(i), newMatcher(nil), now, time.Hour)
	}
	require.LessOrEqual(t, len(p.cache), maxCached)
	_, ok := p.cached(strconv.Itoa(maxCached+4), now)
	require.True(t, ok)
	p.store("last", newMatcher(nil), now.Add(2*time.Hour), time.Hour)
	require.Len(t, p.cache, 1, "expired entries are evicted")
}

// TestPluginRunsOnce checks that concurrent lookups share an invocation, and survive the first caller's cancellation.
func TestPluginRunsOnce(t *testing.T) {
	p := newPluginFixture(t)
	gate := filepath.Join(p.dir, "gate")
	p.writePlugin("helper", fmt.Sprintf("while [ ! -e %s ]; do sleep 0.02; done\n", gate)+responseScript("Image", "1h", "a.example.com", "plugin"))
	p.configure(oneProvider)
	k, _ := p.keyring()
	firstCtx, cancelFirst := context.WithCancel(t.Context())
	var all sync.WaitGroup
	var first error
	all.Go(func() { _, first = k.Lookup(firstCtx, "a.example.com/x") })
	require.Eventually(t, func() bool { return p.runs("helper") == 1 }, time.Minute, time.Millisecond)
	results := make([][]Auth, 5)
	for i := range results {
		all.Go(func() {
			found, err := k.Lookup(t.Context(), "a.example.com/x")
			require.NoError(t, err)
			results[i] = found
		})
	}
	cancelFirst()
	require.NoError(t, os.WriteFile(gate, nil, 0o600))
	all.Wait()
	require.ErrorIs(t, first, context.Canceled)
	for _, found := range results {
		require.Len(t, found, 1)
		require.Equal(t, "plugin", found[0].Password)
	}
	require.LessOrEqual(t, p.runs("helper"), 2)
}

// TestPluginFailures checks that errors name the plugin, leak no secret, and do not hide other credentials.
func TestPluginFailures(t *testing.T) {
	for _, test := range []struct{ name, script, want string }{
		{"nonzero exit code", "echo the vault is sealed >&2; exit 3", "for a.example.com/x: exit status 3: the vault is sealed"},
		{"invalid JSON", "echo hunter2", "it is not a CredentialProviderResponse in JSON"},
		{"wrong type", `echo '{"auth": "hunter2"}'`, "it is not a CredentialProviderResponse in JSON"},
		{"wrong version", `echo '{"apiVersion": "credentialprovider.kubelet.k8s.io/v1beta1", "kind": "CredentialProviderResponse", "auth": {"a": {"password": "hunter2"}}}'`, "must be a CredentialProviderResponse of credentialprovider.kubelet.k8s.io/v1, and it is"},
		{"wrong key type", responseScript("Planet", "1h", "a.example.com", "hunter2"), `cacheKeyType: "Planet" is not Image, Registry or Global`},
		{"negative cacheDuration", responseScript("Image", "-1h", "a.example.com", "hunter2"), "cacheDuration: -1h0m0s is negative"},
		{"oversized response", "head -c 2000000 /dev/zero", "it is larger than 1.0 MiB"},
		{"too slow", "echo thinking >&2; exec sleep 1000", "it timed out after 300ms: thinking"},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			p := newPluginFixture(t)
			p.writePlugin("helper", test.script)
			p.writePlugin("other", responseScript("Image", "", "a.example.com", "other"))
			require.NoError(t, os.WriteFile(p.config, []byte("apiVersion: kubelet.config.k8s.io/v1\nkind: CredentialProviderConfig\nproviders:\n"+
				oneProvider+strings.ReplaceAll(oneProvider, "helper", "other")), 0o600))
			k, _ := p.keyring()
			k.latest.Load().providers.list[0].timeout = 300 * time.Millisecond
			if test.name != "too slow" {
				k.latest.Load().providers.list[0].timeout = time.Minute
			}
			found, err := k.Lookup(t.Context(), "a.example.com/x")
			require.ErrorContains(t, err, "credential provider helper")
			require.ErrorContains(t, err, test.want)
			require.NotContains(t, err.Error(), "hunter2")
			require.Len(t, found, 1)
			require.Equal(t, "other", found[0].Password)
		})
	}
}

// TestProviderConfig checks that each error is reported at startup with its field.
func TestProviderConfig(t *testing.T) {
	head := "apiVersion: kubelet.config.k8s.io/v1\nkind: CredentialProviderConfig\n"
	for _, test := range []struct{ name, text, want string }{
		{"no providers", head + "providers: []\n", "providers: Required value"},
		{"unknown field", head + "providers:\n" + oneProvider + "  arguments: []\n", `unknown field "providers[0].arguments"`},
		{"wrong config apiVersion", "apiVersion: kubelet.config.k8s.io/v1beta1\nkind: CredentialProviderConfig\nproviders: []\n", "it must be a CredentialProviderConfig of kubelet.config.k8s.io/v1"},
		{"invalid YAML", "{", "cannot use the configuration of credential providers"},
		{"invalid name", head + "providers:\n" + strings.ReplaceAll(oneProvider, "name: helper", "name: ../helper"), `providers[0].name: Invalid value: "../helper"`},
		{"no name", head + "providers:\n" + strings.ReplaceAll(oneProvider, "name: helper", "name: ''"), "providers[0].name: Required value"},
		{"duplicate name", head + "providers:\n" + oneProvider + oneProvider, `providers[1].name: Duplicate value: "helper"`},
		{"unsupported apiVersion", head + "providers:\n" + strings.ReplaceAll(oneProvider, "k8s.io/v1\n", "k8s.io/v1alpha1\n"), `providers[0].apiVersion: Unsupported value: "credentialprovider.kubelet.k8s.io/v1alpha1"`},
		{"invalid matchImages", head + "providers:\n" + strings.ReplaceAll(oneProvider, "r.io/team", "%zz"), `providers[0].matchImages[1]: Invalid value: "%zz"`},
		{"empty matchImages", head + "providers:\n" + strings.ReplaceAll(oneProvider, `["*.example.com", "r.io/team"]`, "[]"), "providers[0].matchImages: Required value"},
		{"no duration", head + "providers:\n" + strings.ReplaceAll(oneProvider, "  defaultCacheDuration: 10m\n", ""), "providers[0].defaultCacheDuration: Required value"},
		{"negative duration", head + "providers:\n" + strings.ReplaceAll(oneProvider, "10m", "-1s"), `providers[0].defaultCacheDuration: Invalid value: "-1s"`},
		{"tokenAttributes", head + "providers:\n" + oneProvider + "  tokenAttributes: {serviceAccountTokenAudience: x}\n", "providers[0].tokenAttributes: Forbidden: this node has no service accounts"},
	} {
		t.Run(test.name, func(t *testing.T) {
			p := newPluginFixture(t)
			p.writePlugin("helper", "")
			write(t, p.config, test.text)
			k, w := p.keyring()
			warnings := w.take()
			require.Len(t, warnings, 1)
			require.Contains(t, warnings[0], ReasonProviders+": cannot use the configuration of credential providers "+p.config)
			require.Contains(t, warnings[0], test.want)
			_, err := k.Lookup(t.Context(), "a.example.com/x")
			require.ErrorContains(t, err, test.want, "lookups return the error too")
		})
	}
}

// TestProvidersChange checks that an invalid edit keeps the last good version, and that a fix needs no restart.
func TestProvidersChange(t *testing.T) {
	p := newPluginFixture(t)
	k, w := p.keyring()
	require.Contains(t, w.take()[0], "cannot read the configuration of credential providers")
	p.configure(oneProvider)
	_, err := k.Lookup(t.Context(), "a.example.com/x")
	require.ErrorContains(t, err, "cannot run credential provider helper")
	warnings := w.take()
	require.Len(t, warnings, 1)
	require.Contains(t, warnings[0], "cannot run credential provider helper at "+p.dir+"/helper: ")
	p.writePlugin("helper", responseScript("Image", "", "a.example.com", "plugin"))
	require.Equal(t, []string{"u:plugin"}, passwords(t, k, "a.example.com/x"))
	p.configure("- {}\n")
	found, err := k.Lookup(t.Context(), "a.example.com/x")
	require.ErrorContains(t, err, "providers[0].name")
	require.Len(t, found, 1)
	require.Len(t, w.take(), 1)
	p.configure(oneProvider)
	require.Equal(t, []string{"u:plugin"}, passwords(t, k, "a.example.com/x"))
}
