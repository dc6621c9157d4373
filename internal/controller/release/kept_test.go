package release

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/source"
)

const keep, preInstall = "helm.sh/resource-policy: keep", "helm.sh/hook: pre-install"

func secret(name, annotation, value string) string {
	return fmt.Sprintf("{apiVersion: v1, kind: Secret, metadata: {name: %s, annotations: {%s}}, stringData: {k: %s}}\n---\n",
		name, annotation, value)
}

// secrets returns the Secrets in force as "ORIGIN:NAME=VALUE".
func (n *node) secrets() string {
	var list []string
	for _, s := range objects.OfType[*corev1.Secret](n.inForce.Objects) {
		list = append(list, pod.Origin(s)+":"+s.Name+"="+s.StringData["k"])
	}
	slices.Sort(list)
	return strings.Join(list, " ")
}

func (n *node) restart() {
	applications, stored := map[string]Application{}, map[string][]objects.Object{}
	for origin, app := range n.apps {
		app.omitted, app.added, app.ignored, app.lastObjects = nil, nil, nil, nil
		applications[origin] = *app
	}
	for _, o := range contents(&n.inForce) {
		stored[pod.Origin(o)] = append(stored[pod.Origin(o)], o)
	}
	bySource := map[string]map[string][]objects.Object{objects.FileSource: stored}
	unowned := SeparateUnowned(n.sortedUnowned(), bySource)
	n.Stage = NewStage(n, applications, bySource)
	n.LoadUnowned(unowned)
}

func seeded(version string) string {
	return web(version) + hook("Pod", "seed-"+version, "post-install") + secret("key", preInstall, version)
}

func TestInstallHookKeepsFirstVersion(t *testing.T) {
	for _, origin := range []string{"/m", "http://host/shop", "/shop" + source.AppSuffix} {
		n := newNode()
		n.deliver(map[string]string{origin: seeded("a")})
		for range 2 {
			require.Equal(t, "secret/key@0 job/seed-a@0", n.deliver(map[string]string{origin: seeded("b")}))
			require.Equal(t, origin+":key=a", n.secrets())
			history := n.Histories()[0]
			require.Len(t, history.Releases, 2, "a restart is no release")
			require.Equal(t, []string{"deployment/web"}, history.Releases[1].Changed)
			require.Equal(t, []string{"pod/seed-a"}, history.Kept)
			require.Equal(t, []string{"secret/key", "pod/seed-b"}, history.IgnoredHooks)
			n.restart()
		}
	}
}

func TestFileThatComesBackOrIsRenamedIsAnUpgrade(t *testing.T) {
	for _, c := range []struct {
		origin string
		hasGap bool
	}{{"/m", true}, {"/new", true}, {"/new", false}} {
		n := newNode()
		n.deliver(map[string]string{"/m": seeded("a") + secret("db", keep, "a")})
		if c.hasGap {
			n.deliver(nil)
			require.Empty(t, contents(&n.inForce))
		}
		require.Equal(t, "secret/key@0 job/seed-a@0", n.deliver(map[string]string{c.origin: seeded("b")}))
		require.Equal(t, c.origin+":db=a "+c.origin+":key=a", n.secrets())
	}
}

func TestFileThatComesBackAfterARestartRunsNoRenamedHook(t *testing.T) {
	n := newNode()
	n.deliver(map[string]string{"/m": seeded("a")})
	n.deliver(nil)
	n.restart()
	require.Equal(t, "secret/key@0", n.deliver(map[string]string{"/m": seeded("b")}))
}

func TestKeptObjectMovesToAnotherFile(t *testing.T) {
	n := newNode()
	n.deliver(map[string]string{"/m": web("a") + secret("db", keep, "a")})
	n.deliver(map[string]string{"/m": web("a")})
	require.Equal(t, "/m:db=a", n.secrets())
	set := n.sources[objects.FileSource].declared // the first file does not change
	put(&set, source.Parse("/other", []byte(secret("db", "", "b"))).Objects[0])
	n.inForce = n.Accept(set, time.Unix(1, 0))
	require.Equal(t, "/other:db=b", n.secrets())
	n.deliver(map[string]string{"/m": web("a")})
	require.Empty(t, n.secrets())
}

func TestApplicationDeletedWithoutTheAgentIsInstalledAgain(t *testing.T) {
	for _, origin := range []string{"/m", "/new"} {
		n := newNode()
		n.deliver(map[string]string{"/m": seeded("a") + secret("db", keep, "a")})
		n.restart()
		n.Delete([]apps.Deletion{{Origin: "/m"}}, time.Time{})
		require.Equal(t, "secret/key@0 job/seed-b@0", n.deliver(map[string]string{origin: seeded("b")}))
		require.Equal(t, origin+":key=b", n.secrets())
	}
}

func TestMoveToAnotherNamespaceIsAnInstall(t *testing.T) {
	n := newNode()
	n.deliver(map[string]string{"/m": seeded("a")})
	moved := strings.ReplaceAll(seeded("a"), "metadata: {name:", "metadata: {namespace: shop, name:")
	require.Contains(t, n.deliver(map[string]string{"/m": moved}), "shop/job/seed-a@0")
}

func TestInvalidInstallHookMayBeCorrected(t *testing.T) {
	n, m := newNode(), source.Parse("/m", []byte(strings.Replace(seeded("a"), "image: task", "imaeg: task", 1)))
	set := objects.Set{Source: objects.FileSource, Problems: m.Problems}
	for _, o := range m.Objects {
		put(&set, o)
	}
	n.Accept(set, time.Unix(1, 0))
	n.Resume()
	require.Contains(t, n.deliver(map[string]string{"/m": seeded("a")}), "seed-a")
	require.NotContains(t, n.deliver(map[string]string{"/m": seeded("a") + hook("Job", "late", "pre-install")}), "late")
}

func TestUnfinishedInstallCorrectsOnlyUnusedSecrets(t *testing.T) {
	reading := strings.NewReplacer("image:", "envFrom: [{secretRef: {name: key}}], image:").Replace
	seed := hook("Job", "seed", "post-install")
	for name, c := range map[string]struct {
		chart, other, want string
		isWorking          bool
	}{
		"only the failed hook reads it": {chart: web("a") + reading(seed), want: "b"},
		"the hook is still working":     {chart: web("a") + reading(seed), isWorking: true, want: "a"},
		"a running workload reads it":   {chart: reading(web("a") + seed), want: "a"},
		"another file reads it":         {chart: reading(seed), other: reading(web("a")), want: "a"},
		"no template names it":          {chart: web("a") + seed, want: "a"},
	} {
		n := newNode()
		for _, value := range []string{"a", "b"} {
			n.deliver(map[string]string{"/m": c.chart + secret("key", preInstall, value), "/other": c.other})
			n.failing, n.working = true, c.isWorking
		}
		require.Equal(t, "/m:key="+c.want, n.secrets(), name)
	}
}

func TestKeptHooksAreLimited(t *testing.T) {
	var hooks strings.Builder
	for i := range keptHooksMax + 1 {
		hooks.WriteString(secret(fmt.Sprint("s", i), "helm.sh/hook: 'pre-install,pre-upgrade'", "a"))
	}
	n := newNode()
	n.deliver(map[string]string{"/m": web("a") + hooks.String() + secret("z", keep, "a")})
	n.deliver(map[string]string{"/m": web("b")})
	require.Len(t, n.inForce.Objects, keptHooksMax+1)
	require.Contains(t, n.secrets(), "z=a")
	require.Equal(t, map[string]int{"/m": 1}, n.TakeExcessHooks())
	require.Empty(t, n.TakeExcessHooks())
}
