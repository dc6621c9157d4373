package release

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/source"
)

const (
	fromFile, fromURL = objects.FileSource, source.HTTPName
	keptHook          = preInstall + ", " + keep
)

var originOf = map[string]string{fromFile: "/m", fromURL: "http://site/m"}

// twoSources is a node with a manifest directory and a URL, which each have at most one manifest.
type twoSources struct {
	*node
	t    *testing.T
	sets map[string]objects.Set // in force, by source
}

func newTwoSources(t *testing.T) *twoSources {
	t.Helper()
	n := &twoSources{node: newNode(), t: t, sets: map[string]objects.Set{}}
	n.send(fromFile, "")
	n.send(fromURL, "")
	return n
}

func (n *twoSources) send(name, manifest string) {
	n.accept(parseSet(name, map[string]string{originOf[name]: manifest}))
}

func (n *twoSources) accept(set objects.Set) {
	n.apply(n.Accept(set, time.Unix(1, 0)))
	n.apply(n.Resume())
}

// apply puts sets into force one by one, and checks that no Secret is missing in between.
func (n *twoSources) apply(list []objects.Set) {
	hadSecret, lackedSecret := len(n.values()) > 0, false
	for _, set := range list {
		n.sets[set.Source] = set
		lackedSecret = lackedSecret || len(n.values()) == 0
		for _, o := range contents(&set) {
			require.Equal(n.t, set.Source, sourceOf(o), "after a restart, %s would go to another source", nameOf(o))
			n.released[objects.RefOf(o)] = n.released[objects.RefOf(o)] || !n.failing
		}
	}
	require.False(n.t, hadSecret && lackedSecret && len(n.values()) > 0, "the Secret was missing for a moment")
}

// uninstall removes the manifest of a source, as nodelet delete does.
func (n *twoSources) uninstall(name string) {
	n.send(name, "")
	n.apply(n.Delete([]apps.Deletion{{Origin: originOf[name]}}, time.Unix(1, 0)))
	clear(n.released)
}

// values returns the Secrets in force as "SOURCE=VALUE".
func (n *twoSources) values() (list []string) {
	for _, name := range slices.Sorted(maps.Keys(n.sets)) {
		for _, s := range objects.OfType[*corev1.Secret](n.sets[name].Objects) {
			list = append(list, name+"="+s.StringData["k"])
		}
	}
	return list
}

func (n *twoSources) restart() {
	applications, stored := map[string]Application{}, map[string]map[string][]objects.Object{}
	for origin, app := range n.apps {
		app.omitted, app.added, app.ignored, app.lastObjects = nil, nil, nil, nil
		applications[origin] = *app
	}
	for name, set := range n.sets {
		stored[name] = map[string][]objects.Object{}
		for _, o := range contents(&set) {
			stored[name][pod.Origin(o)] = append(stored[name][pod.Origin(o)], o)
		}
	}
	unowned := SeparateUnowned(n.sortedUnowned(), stored)
	n.Stage, n.sets = NewStage(n, applications, stored), map[string]objects.Set{}
	n.LoadUnowned(unowned)
}

func shop(annotations, value string) string {
	return web("a") + claim + secret("db", annotations, value)
}

func TestSurvivorFollowsItsApplicationToAnotherSource(t *testing.T) {
	steps := map[string]func(n *twoSources, from string){
		"at once":                     func(*twoSources, string) {},
		"after a restart":             func(n *twoSources, from string) { n.restart(); n.send(from, "") },
		"before the old source syncs": func(n *twoSources, _ string) { n.restart() },
	}
	for from, to := range map[string]string{fromFile: fromURL, fromURL: fromFile} {
		for annotations, want := range map[string][]string{keep: {"b", "c"}, keptHook: {"a", "a"}} {
			for name, step := range steps {
				t.Run(from+"/"+annotations+"/"+name, func(t *testing.T) {
					n := newTwoSources(t)
					n.send(from, shop(annotations, "a"))
					n.uninstall(from)
					step(n, from)
					n.send(to, shop(annotations, "b"))
					require.Equal(t, []string{to + "=" + want[0]}, n.values())
					require.Empty(t, n.SurvivingSecrets())

					n.restart()
					n.send(from, "")
					n.send(to, shop(annotations, "c"))
					require.Equal(t, []string{to + "=" + want[1]}, n.values())
					n.uninstall(to)
					require.Equal(t, []string{to + "=" + want[1]}, n.values())
					require.Equal(t, []apps.Key{secretKey("db")}, n.SurvivingSecrets())
				})
			}
		}
	}
}

func TestApplicationArrivesInItsNewSourceBeforeItLeavesTheOldSource(t *testing.T) {
	for name, c := range map[string]struct {
		from, to, annotations string
		dropsSecret           bool
		want                  string
	}{
		"a declared value wins":                 {fromFile, fromURL, keep, false, "b"},
		"a hook keeps the value that pods read": {fromFile, fromURL, keptHook, false, "a"},
		"a hidden kept value does not win":      {fromFile, fromURL, keep, true, "a"},
		"a hidden survivor does not win":        {fromURL, fromFile, keptHook, false, "b"},
	} {
		t.Run(name, func(t *testing.T) {
			n, manifest := newTwoSources(t), shop(c.annotations, "b")
			n.send(c.from, shop(c.annotations, "a"))
			n.send(c.to, manifest)
			if c.dropsSecret {
				manifest = web("a") + claim
				n.send(c.to, manifest)
			}
			n.send(c.from, "")
			require.Equal(t, []string{c.to + "=" + c.want}, n.values())
			require.Empty(t, n.SurvivingSecrets())
			n.restart()
			n.send(c.to, manifest)
			n.send(c.from, "")
			require.Equal(t, []string{c.to + "=" + c.want}, n.values())
		})
	}
}

func TestDeletionHandsOverASurvivorBeforeItsSourceSeesTheRemoval(t *testing.T) {
	n := newTwoSources(t)
	n.send(fromFile, shop(keptHook, "a"))
	n.send(fromURL, shop(keptHook, "b"))
	n.apply(n.Delete([]apps.Deletion{{Origin: originOf[fromFile]}}, time.Unix(1, 0)))
	require.Contains(t, n.values(), "http=a")
	n.send(fromFile, "")
	require.Equal(t, []string{"http=a"}, n.values())
}

func TestSurvivorWaitsForARejectedManifest(t *testing.T) {
	n, set := newTwoSources(t), parseSet(fromURL, map[string]string{originOf[fromURL]: shop(keptHook, "b")})
	n.send(fromFile, shop(keptHook, "a"))
	n.accept(set)
	rejected := set
	rejected.Problems = []objects.Problem{{Origin: originOf[fromURL], KeptLastGood: true}}
	n.accept(rejected)
	n.send(fromFile, "")
	require.Contains(t, n.values(), "file=a")
	n.accept(set)
	require.Equal(t, []string{"http=a"}, n.values())
}

func TestTakenSurvivorDoesNotReturnWithItsFile(t *testing.T) {
	n := newTwoSources(t)
	n.send(fromFile, shop(keep, "a"))
	n.send(fromFile, "")
	n.send(fromURL, secret("db", "", "b"))
	n.send(fromFile, web("a")+claim)
	require.Equal(t, []string{"http=b"}, n.values())
}

func TestTakenSurvivorDoesNotWaitForTheHooksOfItsOldFile(t *testing.T) {
	n := newTwoSources(t)
	n.send(fromFile, shop(keep, "a"))
	n.uninstall(fromFile)
	n.failing = true
	n.send(fromFile, web("a")+hook("Job", "seed", "pre-install"))
	n.send(fromURL, secret("db", "", "b"))
	require.Equal(t, []string{"http=b"}, n.values())
}

func TestKeptSecretMovesWithARemovedFileToTheURL(t *testing.T) {
	n := newTwoSources(t)
	n.send(fromFile, shop(keep, "a"))
	n.send(fromFile, "")
	n.send(fromURL, web("a")+claim)
	require.Equal(t, []string{"http=a"}, n.values())
}

func TestSurvivorYieldsToTheUpgradeHookOfAnotherSource(t *testing.T) {
	n, upgradeHook := newTwoSources(t), secret("db", "helm.sh/hook: pre-upgrade", "b")
	n.send(fromFile, shop(keep, "a"))
	n.uninstall(fromFile)
	n.send(fromFile, claim) // this install must not adopt the Secret as it leaves
	n.send(fromURL, web("a")+upgradeHook)
	require.Equal(t, []string{"http=a"}, n.values())
	n.send(fromURL, web("b")+upgradeHook)
	require.Equal(t, []string{"http=b"}, n.values())
}

func TestRestoredHookKeepsItsValueInAnotherSource(t *testing.T) {
	old := newTwoSources(t)
	old.send(fromFile, shop(preInstall, "a")+secret("other", preInstall, "x"))
	n := newTwoSources(t)
	n.restart()
	n.LoadUnowned(Restored(old.Backup(nil)))
	n.send(fromURL, shop(preInstall, "b"))
	n.send(fromFile, "")
	require.Equal(t, []string{"file=x", "http=a"}, n.values())
}
