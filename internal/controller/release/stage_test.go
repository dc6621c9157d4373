package release

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/source"
)

// node stands in for the controllers: it remembers each workload that it has got, and its hooks succeed unless they are set to fail.
type node struct {
	*Stage
	released map[apps.Key]bool
	failing  bool
	working  bool
	inForce  objects.Set
}

func (n *node) AwaitsHook(string) bool        { return n.failing }
func (n *node) WasReleased(key apps.Key) bool { return n.released[key] }

func (n *node) HookIsRunning(apps.Key) bool         { return false }
func (n *node) HookIsWorking(apps.Key) bool         { return n.working }
func (n *node) HookHasSucceeded(apps.Key, int) bool { return !n.failing }

func newNode() *node {
	n := &node{released: map[apps.Key]bool{}}
	n.Stage = NewStage(n, nil, nil)
	return n
}

// deliver accepts the given files, and returns the hooks in force with their releases.
func (n *node) deliver(files map[string]string) (hooks string) {
	set := objects.Set{Source: objects.FileSource}
	for _, origin := range slices.Sorted(maps.Keys(files)) {
		m := source.Parse(origin, []byte(files[origin]))
		set.UpgradeHooks = append(set.UpgradeHooks, m.UpgradeHooks...)
		for _, o := range m.Objects {
			put(&set, o)
		}
	}
	n.inForce = n.Accept(set, time.Unix(1, 0))
	for _, n.inForce = range n.Resume() {
	}
	var stamps []string
	for _, o := range contents(&n.inForce) {
		n.released[objects.RefOf(o)] = n.released[objects.RefOf(o)] || !n.failing
		if isHook(o) {
			stamps = append(stamps, fmt.Sprintf("%s@%d", nameOf(o), apps.HookRelease(o)))
		}
	}
	return strings.Join(stamps, " ")
}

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

func TestRenamedFileContinuesItsApplication(t *testing.T) {
	n := newNode()
	require.Empty(t, n.deliver(map[string]string{"/shop.yaml": chart("a")}))
	require.Empty(t, n.deliver(map[string]string{"/store.app.yaml": chart("a")}))
	n.deliver(nil)
	require.Equal(t, "job/backup@2", n.deliver(map[string]string{"/shop.yml": chart("b")}))
	histories := n.Histories()
	require.Len(t, histories, 1)
	require.Equal(t, "shop", histories[0].Name)
	require.Len(t, histories[0].Releases, 2)
}

func TestDeletedApplicationIsInstalledAgain(t *testing.T) {
	n := newNode()
	n.deliver(map[string]string{"/m": chart("a")})
	n.deliver(map[string]string{"/m": chart("b")})
	n.deliver(nil)
	clear(n.released)
	require.Empty(t, n.deliver(map[string]string{"/m": chart("c")}))
	require.Equal(t, "job/backup@4", n.deliver(map[string]string{"/m": chart("a")}))
}

func TestCorrectedInstallIsNoUpgrade(t *testing.T) {
	n, twins := newNode(), hook("Job", "task", "pre-install")+hook("Job", "task", "pre-upgrade")
	n.failing = true
	n.deliver(map[string]string{"/m": web("a") + twins})
	n.failing = false
	require.Equal(t, "job/task@0", n.deliver(map[string]string{"/m": web("b") + twins}))
	require.Equal(t, "job/task@3", n.deliver(map[string]string{"/m": web("c") + twins}))
	n.deliver(map[string]string{"/m": web("b") + twins})
	require.Equal(t, "pre-upgrade", n.inForce.Workloads[1].GetAnnotations()["helm.sh/hook"], "an undo is no install")
}

func TestNewValuesOfAHookAreAnUpgrade(t *testing.T) {
	n := newNode()
	version := func(sql string) map[string]string {
		migration := strings.Replace(hook("Job", "migrate", "pre-upgrade"), "image: task", "image: task, envFrom: [{configMapRef: {name: sql}}]", 1)
		return map[string]string{"/m": web("a") + migration + "{apiVersion: v1, kind: ConfigMap, metadata: {name: sql}, data: {v: " + sql + "}}"}
	}
	require.Empty(t, n.deliver(version("a")))
	require.Equal(t, "job/migrate@2", n.deliver(version("b")))
}

// An earlier nodelet kept no history, and ran a hook that is a Pod as a bare one.
func TestApplicationOfEarlierNodeletRunsNoHook(t *testing.T) {
	pods := hook("Pod", "seed", "pre-install") + hook("Pod", "migrate", "pre-install,pre-upgrade")
	for image, want := range map[string]string{"a": "pod/seed@0 pod/migrate@0", "b": "pod/seed@0 job/backup@1 job/migrate@1"} {
		n, stored := newNode(), source.Parse("/m", []byte(chart("a")+pods)).Objects
		n.released[objects.RefOf(stored[0])] = true
		n.Stage = NewStage(n, nil, map[string]map[string][]objects.Object{objects.FileSource: {"/m": stored}})
		require.Equal(t, want, n.deliver(map[string]string{"/m": chart(image) + pods}))
	}
}

func TestFollowersOfOneTagShareARelease(t *testing.T) {
	n := newNode()
	n.deliver(map[string]string{"/m": chart("a")})
	builds := map[string]string{"a": "a@sha256:2"}
	sets := n.AcceptBuilds("/m", builds, time.Time{})
	require.Equal(t, 2, apps.HookRelease(sets[0].Workloads[1]))
	require.Empty(t, n.AcceptBuilds("/m", builds, time.Time{}))
	sets = n.AcceptBuilds("/m", map[string]string{"a": ""}, time.Time{})
	require.Zero(t, apps.HookRelease(sets[0].Workloads[1]), "the good build needs no hook")
}

func TestHistoryIsBoundedAndHasNoSecretValue(t *testing.T) {
	n := newNode()
	for i := range releasesMax + 5 {
		n.deliver(map[string]string{"/m": fmt.Sprintf("{apiVersion: v1, kind: Secret, metadata: {name: s}, stringData: {k: hunter%d}}", i)})
	}
	releases := n.Histories()[0].Releases
	require.Len(t, releases, releasesMax)
	require.Equal(t, apps.Release{
		Number: 25, Time: time.Unix(1, 0), Images: []string{},
		Changed: []string{"secret/s"}, Outcome: apps.Outcome{Result: apps.RolloutProgressing},
		ManifestDigest: ManifestDigest(contents(&n.inForce)),
	}, releases[releasesMax-1])
	stored, err := json.Marshal(n.TakeUnsaved())
	require.NoError(t, err)
	require.NotContains(t, string(stored), "hunter")

	for i := range removedMax + 5 {
		n.deliver(map[string]string{fmt.Sprint("/", i): fmt.Sprintf("{apiVersion: v1, kind: Secret, metadata: {name: s%d}}", i)})
	}
	require.Len(t, n.Histories(), removedMax+1)
}

func TestOnlyAReturnRunsNoHook(t *testing.T) {
	n := newNode()
	for i, step := range [][2]string{{"a", ""}, {"b", "2"}, {"a", "0"}, {"b", "4"}, {"c", "5"}, {"a", "0"}} {
		hooks := n.deliver(map[string]string{"/m": chart(step[0])})
		require.Equal(t, step[1], strings.TrimPrefix(hooks, "job/backup@"), "release %d", i+1)
	}
}

func TestChangedHookRunsWithTheOthers(t *testing.T) {
	n := newNode()
	n.deliver(map[string]string{"/m": chart("a") + hook("Job", "migrate-1", "post-upgrade")})
	require.Equal(t, "job/backup@2 job/migrate-2@2", n.deliver(map[string]string{"/m": chart("a") + hook("Job", "migrate-2", "post-upgrade")}))
}

func TestMovingObjectsRunsNoHook(t *testing.T) {
	const service = "{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {ports: [{port: 80}]}}"
	n, worker := newNode(), strings.Replace(web("a"), "name: web", "name: worker", 1)
	n.deliver(map[string]string{"/shop": chart("a") + service, "/worker": worker})
	require.Empty(t, n.deliver(map[string]string{"/net": service, "/web": chart("a") + worker}))
	require.Len(t, n.Histories()[1].Releases, 2, "the history follows the workload")
}
