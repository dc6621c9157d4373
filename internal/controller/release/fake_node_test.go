package release

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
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

// parseSet returns the set that a source delivers for some manifests by origin.
func parseSet(name string, manifests map[string]string) objects.Set {
	set := objects.Set{Source: name}
	for _, origin := range slices.Sorted(maps.Keys(manifests)) {
		m := source.Parse(origin, []byte(manifests[origin]))
		for _, o := range m.UpgradeHooks {
			set.UpgradeHooks = append(set.UpgradeHooks, assignedTo(o, name, origin))
		}
		for _, o := range slices.Concat(m.Objects, m.StoredOnly) {
			put(&set, assignedTo(o, name, origin))
		}
	}
	return set
}

// deliver accepts the given files, and returns the hooks in force with their releases.
func (n *node) deliver(files map[string]string) (hooks string) {
	n.inForce = n.Accept(parseSet(objects.FileSource, files), time.Unix(1, 0))[0]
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
