package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/util/sets"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// deliveries are the ways in which a release arrives. Each script runs in a directory with the release in new/ and the machine's
// manifests in $M. The URL serves www/all.yaml.
var deliveries = []struct{ name, setUp, deliver string }{
	{"git", newRepository, forcePush},
	{"cron", newRepository + cloneIntoManifests, forcePush + cronCommand},
	{"rsync", ``, `rsync -r --checksum --delete-after new/ $M/`},
	{"tar", ``, `tar -C new -cf release.tar .; rm -f $M/*; sleep 0.5; tar -C $M -xf release.tar`},
	{"cp", ``, `cp -p new/* $M/; for f in $M/*; do [ -e new/${f##*/} ] || rm $f; done`},
	{"link", `rmdir $M; ln -s $PWD/current/new $M`, `d=$(mktemp -d -p .); cp -a new $d; ln -s $d next; mv -T next current`},
	{"url", `mkdir www`, `cat new/* >www/.all; mv www/.all www/all.yaml`},
	{"apply", ``, `cat new/* | $NODELET apply --name shop -f - $FLAGS || grep -q "imag[0-9]" new/*`},
}

const (
	newRepository = "git init -q -b stable repo; git -C repo commit -q --allow-empty -m init\n"
	forcePush     = "rm -f repo/*; cp new/* repo; git -C repo add -A; git -C repo commit -q --amend -m release\n"
	// The manual of 0.6.0 has this recipe.
	cloneIntoManifests = "git clone -qn repo $M/.new; mv $M/.new/.git $M/; rmdir $M/.new; git -C $M reset -q --hard\n"
	cronCommand        = `cd $M && flock -no . sh -c 'git fetch -qp && git reset -q --hard @{upstream}'`
)

// deliveredRelease has the Deployments web and witness, and a migration. kind is what is wrong with it, if anything.
type deliveredRelease struct {
	version    int
	kind, file string
}

// typo returns a misspelling of the field image that tells this release from the others.
func (r deliveredRelease) typo() string { return fmt.Sprint("imag", r.version) }

// images returns the images from which the release starts containers.
func (r deliveredRelease) images() []string {
	app, bad, sql := fmt.Sprint("app:", r.version), fmt.Sprint("bad:", r.version), fmt.Sprint("sql:", r.version)
	if r.version == 0 { // an install runs no pre-upgrade hook
		return []string{app}
	}
	return map[string][]string{"good": {sql, app}, "crash": {sql, app, bad}, "hook": {bad}, "typo": nil}[r.kind]
}

// manifest has the same size for all releases.
func (r deliveredRelease) manifest() string {
	image := func(name, brokenIn string) string {
		if r.kind == brokenIn {
			name = "bad"
		}
		return fmt.Sprintf("image: '%s:%d'", name, r.version)
	}
	deployment := func(name, image string) string {
		return fmt.Sprintf("---\n{apiVersion: apps/v1, kind: Deployment, metadata: {name: %s}, spec: {selector: {matchLabels: {app: %[1]s}},\n"+
			" template: {metadata: {labels: {app: %[1]s}}, spec: {containers: [{name: c, %s}]}}}}\n", name, image)
	}
	web := deployment("web", image("app", "crash"))
	if r.kind == "typo" {
		web = strings.Replace(web, "image", r.typo(), 1)
	}
	return deployment("witness", image("app", "none")) + web +
		"---\n{apiVersion: batch/v1, kind: Job, metadata: {name: migrate, annotations: {helm.sh/hook: pre-upgrade}},\n" +
		" spec: {backoffLimit: 0, template: {spec: {restartPolicy: Never, containers: [{name: c, " + image("sql", "hook") + "}]}}}}\n"
}

// deliveryNode is an agent on a fake runtime, with one way of delivery.
type deliveryNode struct {
	*node

	name, deliver string
	settings      string // as of the start
	cri           *fakecri.Server
}

func startDeliveryNode(t *testing.T, name, setUp, deliver string, versions int) *deliveryNode {
	t.Helper()
	n := &deliveryNode{node: newNodeWithoutRuntime(t, binary(t)), name: name, deliver: deliver}
	programs := map[string]fakecri.Program{}
	for v := range versions {
		programs[fmt.Sprint("bad:", v)] = func(context.Context, *fakecri.Process) int { return 1 }
		programs[fmt.Sprint("sql:", v)] = func(context.Context, *fakecri.Process) int { return 0 }
	}
	n.cri = fakecri.New(fakecri.Options{PullAny: true, Programs: programs})
	require.NoError(t, n.cri.Listen(strings.TrimPrefix(n.endpoint, "unix://")))
	t.Cleanup(n.cri.Close)
	n.shell(setUp)
	config := "fileCheckFrequency: 1h\n" // events alone must find each change
	if name == "url" {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			r.Header.Del("If-Modified-Since")
			http.ServeFile(w, r, filepath.Join(n.dir, "www", "all.yaml"))
		}))
		t.Cleanup(server.Close)
		config += "httpCheckFrequency: 1s\nstaticPodURL: " + server.URL + "\n"
	}
	if name == "git" {
		config += "git: {interval: 1s, url: " + n.dir + "/repo}\n"
	}
	n.settings = config
	n.configure(config)
	n.start()
	return n
}

func (n *deliveryNode) shell(script string) {
	n.t.Helper()
	cmd := exec.CommandContext(n.t.Context(), "sh", "-ec", script)
	cmd.Dir = n.dir
	cmd.Env = append(os.Environ(), "M="+n.manifests, "NODELET="+n.bin,
		"FLAGS=--config "+n.config()+" --static-pod-path "+n.manifests+" --run-dir "+filepath.Join(n.dir, "run"),
		"GIT_CONFIG_GLOBAL=/dev/null", "GIT_AUTHOR_NAME=test", "GIT_COMMITTER_NAME=test", "EMAIL=test@example.com")
	out, err := cmd.CombinedOutput()
	require.NoError(n.t, err, "%s: %s", n.name, out)
}

func (n *deliveryNode) receive(r deliveredRelease) {
	n.t.Helper()
	n.shell("rm -rf new; mkdir new")
	path, fixed := filepath.Join(n.dir, "new", r.file), time.Unix(1e9, 0)
	require.NoError(n.t, os.WriteFile(path, []byte(r.manifest()), 0o600))
	require.NoError(n.t, os.Chtimes(path, fixed, fixed))
	n.shell(n.deliver)
}

// state lists each ready pod with its image, and each Deployment with its reason.
func (n *deliveryNode) state() string {
	var words []string
	for name, p := range n.pods() {
		if isReady(&p) && p.DeletionTimestamp == nil {
			words = append(words, name+"="+p.Spec.Containers[0].Image)
		}
	}
	var status agentapi.Status
	if n.get("/status", &status) != nil {
		return ""
	}
	for _, w := range status.Workloads {
		if w.Kind == "Deployment" {
			words = append(words, w.Name+":"+w.Status.Reason)
		}
	}
	slices.Sort(words)
	return strings.Join(words, " ")
}

func (n *deliveryNode) awaitState(want string, r deliveredRelease) {
	n.t.Helper()
	require.EventuallyWithT(n.t, func(c *assert.CollectT) { assert.Equal(c, want, n.state()) },
		waitTimeout, 100*time.Millisecond, "%s after %+v", n.name, r)
}

// awaitRollouts waits until the agent has read the current manifests, and each Deployment is stable or has failed.
func (n *deliveryNode) awaitRollouts() {
	n.t.Helper()
	inProgress := func(r agentapi.Rollout) bool { return r.Kind == "Deployment" && r.Phase == apps.RolloutProgressing }
	n.eventually(n.name+" ends its rollouts", func() bool {
		var list agentapi.RolloutList
		return n.get("/rollouts?sync=true", &list) == nil && list.Pending == "" && !slices.ContainsFunc(list.Items, inProgress)
	})
}

// createdImages returns the images of all containers that the agent has ever created.
func (n *deliveryNode) createdImages() []string {
	images := sets.New[string]()
	for _, call := range n.cri.Calls() {
		if request, ok := call.Request.(*runtimeapi.CreateContainerRequest); ok {
			images.Insert(request.GetConfig().GetImage().GetUserSpecifiedImage())
		}
	}
	return sets.List(images)
}

// A seeded sequence of good and bad releases leads to the same states, however it is delivered.
func TestAllDeliveriesEndInTheSameState(t *testing.T) {
	needs.Long(t)
	needs.Program(t, "git", "git")
	needs.Program(t, "rsync", "rsync")
	t.Parallel()
	rng := rand.New(rand.NewPCG(67, 1))
	kinds := []string{"good", "crash", "hook", "typo", "typo"}
	rng.Shuffle(len(kinds), func(i, j int) { kinds[i], kinds[j] = kinds[j], kinds[i] })
	kinds = slices.Concat([]string{"good"}, kinds, []string{"good"})
	var nodes []*deliveryNode
	for _, d := range deliveries {
		nodes = append(nodes, startDeliveryNode(t, d.name, d.setUp, d.deliver, len(kinds)))
	}

	var web, witness int
	var want string
	var images []string
	for version, kind := range kinds {
		release := deliveredRelease{version, kind, fmt.Sprintf("shop%d.yaml", rng.IntN(2))}
		reasons := map[string][2]string{
			"good": {"Available", "Available"}, "crash": {"RolledBack", "Available"}, "hook": {"HookFailed", "HookFailed"},
		}[kind]
		switch kind {
		case "good":
			web, witness = version, version
		case "crash":
			witness = version
		}
		if kind != "typo" {
			want = fmt.Sprintf("web-0=app:%d web:%s witness-0=app:%d witness:%s", web, reasons[0], witness, reasons[1])
		}
		images = append(images, release.images()...)
		for _, n := range nodes {
			n.receive(release)
		}
		for _, n := range nodes {
			if kind == "typo" && n.name != "apply" {
				n.eventually(n.name+" reports the typo", func() bool { return strings.Contains(n.output("status"), release.typo()) })
			}
			n.awaitState(want, release)
		}
		for _, n := range nodes {
			n.awaitRollouts() // only now, because its request makes the agent read the manifests
			require.Equal(t, want, n.state(), "%s after %+v", n.name, release)
			require.ElementsMatch(t, images, n.createdImages(), "%s after %+v", n.name, release)
		}
	}
}
