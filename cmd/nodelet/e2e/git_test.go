package e2e

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/agent/notify"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/source"
	"nodelet.dev/nodelet/internal/test/controlplane"
	"nodelet.dev/nodelet/internal/test/needs"
)

// startGitNode returns a node with a repository that it does not follow yet.
func startGitNode(t *testing.T) *deliveryNode {
	t.Helper()
	needs.Program(t, "git", "git")
	return startDeliveryNode(t, "none", newRepository, forcePush, 3)
}

// followAsIn applies the setting git of a guide that contains a text. replacements has further pairs of old and new text.
func (n *deliveryNode) followAsIn(guide, text string, replacements ...string) {
	replacements = append(replacements, "https://git.example.com/site.git", n.dir+"/repo")
	n.reconfigure(n.settings + strings.NewReplacer(replacements...).Replace(settingsWith(n.t, guide, text)))
}

// push commits the changes of a script in the repository, and returns the commit.
func (n *deliveryNode) push(script string) string {
	n.t.Helper()
	n.shell("cd repo; " + script + "\ngit add -A; git commit -q --allow-empty -m release")
	return strings.TrimSpace(editedFile(n.t, filepath.Join(n.dir, "repo/.git/refs/heads/stable")))
}

func (n *deliveryNode) awaitCommit(id string) {
	n.t.Helper()
	n.eventually("the status names "+id, func() bool { return n.outputContains("status", "commit "+apps.ShortCommit(id)+", fetched") })
}

// writeRelease returns the command that writes a release.
func writeRelease(r deliveredRelease) string {
	return "cat >" + r.file + " <<'.'\n" + r.manifest() + ".\n"
}

func TestGitOwnsAnApplicationWhileItIsSet(t *testing.T) {
	t.Parallel()
	n := startGitNode(t)
	release := deliveredRelease{0, "good", "shops/common/shop.yaml"}
	first := n.push("mkdir -p shops/common; " + writeRelease(release))
	n.shell(`$NODELET apply --name shop -f repo/shops/common/shop.yaml $FLAGS; ` + writeRelease(deliveredRelease{1, "good", "next.yaml"}))
	before := n.awaitReady("web-0")

	n.followAsIn("delivery", "shops/common", "interval: 1m", "interval: 1s")
	n.awaitCommit(first)
	n.output("status", "--problems") // exits with 1 if there is a problem
	after := n.awaitReady("web-0")
	require.Equal(t, containerID(&before, "c"), containerID(&after, "c"))
	require.Regexp(t, `^APPLICATION.*\nshop +1 .* commit `+apps.ShortCommit(first)+`\n( .*\n)+$`, n.output("rollout", "history"))

	n.shell(`echo '{apiVersion: v1, kind: ConfigMap, metadata: {name: other}}' >other.yaml
		for c in 'apply -f next.yaml' 'apply --name shop -f other.yaml' 'delete deployment/web' 'delete --name shop' 'rollout undo shop'; do
			if $NODELET $c $FLAGS 2>error; then exit 1; fi
			grep 'comes from git' error
		done
		$NODELET apply --dry-run -f next.yaml $FLAGS; $NODELET apply --name other -f other.yaml $FLAGS`)

	n.awaitCommit(n.push("touch README"))
	require.Regexp(t, `(?m)^other +\S+ +1 +1 +- .*\nshop +\S+ +3 +1 +`+apps.ShortCommit(first), n.outputOfApplications())
	n.push("mkdir shops/common/old; git mv shops/common/shop.yaml shops/common/old; sed s/other/rest/ ../other.yaml >shops/common/rest.yaml")
	n.eventually("the move is a problem", func() bool { return n.outputContains("status", apps.ProblemManifestMoved) })
	n.awaitCommit(n.push("git mv shops/common/old/shop.yaml shops/common"))

	n.reconfigure(n.settings)
	n.eventually("git is off", func() bool { return !n.outputContains("status", "fetched") })
	n.shell(`$NODELET apply --name shop -f next.yaml $FLAGS`)
	n.awaitState("web-0=app:1 web:Available witness-0=app:1 witness:Available", release)
}

func (n *deliveryNode) outputOfApplications() string {
	n.shell("$NODELET applications $FLAGS >applications")
	return editedFile(n.t, filepath.Join(n.dir, "applications"))
}

func TestHeartbeatSaysWhetherACommitHasWorked(t *testing.T) {
	needs.Long(t)
	t.Parallel()
	n := startGitNode(t)
	var last atomic.Pointer[notify.Message]
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var m notify.Message
		if json.NewDecoder(r.Body).Decode(&m) == nil {
			last.Store(&m)
		}
	}))
	t.Cleanup(server.Close)
	const prices = "echo '{apiVersion: v1, kind: ConfigMap, metadata: {name: prices}}' >prices.yaml"
	good := n.push(writeRelease(deliveredRelease{0, "good", "shop.yaml"}) + prices)
	settings := n.settings + "git: {interval: 1s, url: " + n.dir + "/repo, render: 'cp *.yaml $OUT; test ! -e fail || cat fail no-file >&2'}\n"
	n.reconfigure(settings)
	n.awaitState("web-0=app:0 web:Available witness-0=app:0 witness:Available", deliveredRelease{})
	n.awaitRollouts()
	bad := n.push(writeRelease(deliveredRelease{1, "crash", "shop.yaml"}) + "echo 'kind: [' >>prices.yaml; echo 'kind: [' >new.yaml")
	n.eventually("the verdict names the commit", func() bool {
		return n.outputContains("status", "release 2 from commit "+apps.ShortCommit(bad)+" (image bad:1) has failed")
	})
	n.eventually("the release is rolled back", func() bool { return strings.Contains(n.output("rollout", "history"), " RolledBack ") })
	n.push("echo s3cret >fail")
	n.eventually("the status quotes render", func() bool { return n.outputContains("status", "s3cret") })

	n.reconfigure(settings + "heartbeatURL: " + server.URL + "\n")
	n.eventually("a heartbeat arrives", func() bool { return last.Load() != nil })
	inventory := last.Load().Inventory
	require.Equal(t, bad, inventory.Git.Commit)
	require.NotZero(t, inventory.Git.Fetched)
	for i := range inventory.Applications {
		inventory.Applications[i].Time = time.Time{}
	}
	require.Equal(t, []agentapi.ApplicationState{
		{Name: "new", Rejected: true},
		{Name: "prices", Release: 1, Commit: good, Outcome: apps.RolloutComplete, Rejected: true},
		{Name: "shop", Release: 2, Commit: bad, Outcome: apps.ReasonRolledBack},
	}, inventory.Applications)
	require.NotContains(t, fmt.Sprint(last.Load(), n.log()), "s3cret")
}

func TestRealRenderAsInTheGuides(t *testing.T) {
	needs.Isolation(t)
	kubectl := filepath.Join(controlplane.FindForTest(t, repoRoot), "kubectl")
	t.Parallel()
	n := startGitNode(t)
	id := n.push("mkdir -p overlays/edge; " + writeRelease(deliveredRelease{0, "good", "overlays/edge/shop.yaml"}) +
		`echo "{resources: [shop.yaml], images: [{name: app, newTag: edge}]}" >overlays/edge/kustomization.yaml`)
	n.followAsIn("delivery", "kustomize", "kubectl", kubectl)
	n.awaitCommit(id)
	n.awaitState("web-0=app:edge web:Available witness-0=app:edge witness:Available", deliveredRelease{})
}

func TestKilledAgentHasOneWholeCommit(t *testing.T) {
	needs.Long(t)
	t.Parallel()
	n := startGitNode(t)
	n.configure(n.settings + "git: {url: " + n.dir + "/repo}\n") // it fetches only at the start
	rng := rand.New(rand.NewPCG(171, 1))
	const deliveries = 50
	versionOf, newest := map[string]int{}, ""
	for v := range deliveries {
		n.kill()
		delivered := source.ReadGitCommit(n.manifests).ID
		files, err := source.ReadDir(n.manifests)
		require.NoError(t, err)
		contents, wantFiles := sets.New[string](), 0
		for _, file := range files {
			contents.Insert(string(file.Data[strings.IndexByte(string(file.Data), '#')+1:]))
		}
		if delivered != "" {
			wantFiles = 10 + versionOf[delivered]%7
			require.Equal(t, sets.New(fmt.Sprintln(versionOf[delivered])), contents)
		}
		require.Len(t, files, wantFiles)

		newest = n.push(fmt.Sprintf(`rm -f *; for i in $(seq %d); do
			echo "{apiVersion: v1, kind: ConfigMap, metadata: {name: c$i}} #%d" >c$((i + %d)).yaml; done`, 10+v%7, v, v%3))
		versionOf[newest] = v
		// Most of a start precedes the delivery, so the kill follows the first sign of a new copy.
		hidden := filepath.Join(n.manifests, filepath.Dir(source.GitFiles), "files-*")
		before, _ := filepath.Glob(hidden)
		n.start()
		for deadline := time.Now().Add(waitTimeout); time.Now().Before(deadline); time.Sleep(200 * time.Microsecond) {
			if now, _ := filepath.Glob(hidden); !sets.New(before...).HasAll(now...) {
				break
			}
		}
		time.Sleep(time.Duration(rng.ExpFloat64() * float64(20*time.Millisecond)))
	}
	n.kill()
	n.start()
	n.awaitCommit(newest)
	n.eventually("nothing is left of the other commits", func() bool {
		copies, _ := filepath.Glob(filepath.Join(n.manifests, filepath.Dir(source.GitFiles), "files-*"))
		entries, _ := os.ReadDir(n.manifests)
		return len(copies) == 1 && len(entries) == 1+10+(deliveries-1)%7
	})
}
