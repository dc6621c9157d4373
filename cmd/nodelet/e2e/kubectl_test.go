package e2e

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/clientcmd"

	"nodelet.dev/nodelet/internal/test/controlplane"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// kubeShell runs shell scripts with a kubeconfig for the agent's read-only Kubernetes API.
type kubeShell struct {
	t    *testing.T
	node *node
	home string
	path string // the directories of the client binaries
}

// startWithAllKinds starts an agent with one object of every kind, and returns their manifest.
func startWithAllKinds(t *testing.T, c *testenv.Containerd, bin string) (*node, string) {
	t.Helper()
	manifest, err := os.ReadFile("testdata/kubectl.yaml")
	require.NoError(t, err)
	n := newNode(t, bin, c.Endpoint())
	n.start()
	n.apply("shop", string(manifest))
	n.awaitReady("site-0")
	return n, string(manifest)
}

func newKubeShell(t *testing.T, n *node, path string, flags ...string) kubeShell {
	t.Helper()
	v := kubeShell{t: t, node: n, home: t.TempDir(), path: path}
	require.NoError(t, os.WriteFile(v.kubeconfig(), []byte(n.output(append([]string{"kubeconfig"}, flags...)...)), 0o600))
	return v
}

func (v kubeShell) kubeconfig() string { return filepath.Join(v.home, "kubeconfig") }

func (v kubeShell) command(ctx context.Context, script string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "sh", "-ec", script)
	cmd.Dir, cmd.WaitDelay = v.home, time.Second
	cmd.Env = []string{"HOME=" + v.home, "KUBECONFIG=" + v.kubeconfig(), "PATH=" + v.path + ":" + os.Getenv("PATH"), "TERM=xterm", "LANG=C.UTF-8"}
	return cmd
}

func (v kubeShell) try(script string) (string, error) {
	ctx, cancel := context.WithTimeout(v.t.Context(), waitTimeout)
	defer cancel()
	out, err := v.command(ctx, script).CombinedOutput()
	return string(out), err
}

// requireOutput runs a script that must succeed and whose output must match all patterns.
func (v kubeShell) requireOutput(script string, patterns ...string) string {
	v.t.Helper()
	out, err := v.try(script)
	require.NoError(v.t, err, "%s\n%s", script, out)
	v.match(script, out, patterns)
	return out
}

// requireFailure runs a script that must fail and whose output must match all patterns.
func (v kubeShell) requireFailure(script string, patterns ...string) {
	v.t.Helper()
	out, err := v.try(script)
	require.Error(v.t, err, "%s\n%s", script, out)
	v.match(script, out, patterns)
}

func (v kubeShell) match(script, out string, patterns []string) {
	v.t.Helper()
	for _, pattern := range patterns {
		require.Regexp(v.t, "(?m)"+pattern, out, script)
	}
}

// await repeats a script until its output matches, and returns the last submatch.
func (v kubeShell) await(script, pattern string) string {
	v.t.Helper()
	var out string
	var found []string
	testenv.Poll(waitTimeout, 100*time.Millisecond, func() bool {
		out, _ = v.try(script)
		found = regexp.MustCompile("(?m)" + pattern).FindStringSubmatch(out)
		return found != nil
	})
	require.NotNil(v.t, found, "%s does not print %s:\n%s", script, pattern, out)
	return found[len(found)-1]
}

// background runs a client until the test ends, with its output in a file. The channel is closed when it exits.
func (v kubeShell) background(file, command string) <-chan struct{} {
	v.t.Helper()
	cmd, exited := v.command(v.t.Context(), "exec "+command+" > "+file+" 2>&1"), make(chan struct{})
	require.NoError(v.t, cmd.Start())
	go func() { _ = cmd.Wait(); close(exited) }()
	v.t.Cleanup(func() { <-exited })
	return exited
}

// TestRealKubectl: the real kubectl and a client-go informer work against the agent alone.
func TestRealKubectl(t *testing.T) {
	needs.Isolation(t)
	tools := controlplane.FindForTest(t, repoRoot)
	t.Parallel()
	if !inPrivateNetns(t) {
		return
	}
	forEachRuntimeExclusive(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		importImageTwo(t, c)
		n, manifest := startWithAllKinds(t, c, bin)
		admin := newKubeShell(t, n, tools, "--address=127.0.0.1:0")
		admin.requireOutput("kubectl wait --timeout=5m --for=condition=Available deploy/site")
		admin.requireOutput("kubectl wait --timeout=5m --for=condition=Complete job/fill")
		admin.requireOutput("kubectl rollout status sts/db; kubectl -n ops rollout status ds/agent")
		kubectlFollowsGuide(admin)
		kubectlReads(admin)
		kubectlStreams(admin)
		kubectlIsRefused(admin, newKubeShell(t, n, tools, "--view"))
		kubectlFollowsChanges(admin, manifest)

		shell := admin.background("shell", "kubectl exec site-0 -- sh -c 'echo open; sleep infinity'")
		admin.await("cat shell", "open")
		n.output("kubeconfig", "--disable")
		<-shell
		admin.requireFailure("kubectl get pods", "refused")
	})
}

// kubectlFollowsGuide runs the example that opens the guide.
func kubectlFollowsGuide(v kubeShell) {
	v.t.Helper()
	command := fmt.Sprintf("%q kubeconfig --run-dir %q", v.node.bin, filepath.Join(v.node.dir, "run"))
	guide := editedFile(v.t, "../../../docs/kubectl.md", "sudo nodelet kubeconfig", command)
	v.requireOutput("unset KUBECONFIG\n"+fencedBlocks(guide, "sh")[0], `^deployment.apps/site `)
}

func kubectlReads(v kubeShell) {
	v.requireOutput("kubectl get all", `^pod/site-1 +1/1 +Running +0 `, `^pod/fill-0 +0/1 +Completed `, `^service/site +ClusterIP +10\.\S+ +<none> +80/TCP`,
		`^deployment.apps/site +2/2 +2 +2 `, `^statefulset.apps/db +1/1 `, `^job.batch/fill +Complete +1/1 `, `^cronjob.batch/backup +0 3 \* \* \* .*True`)
	v.requireOutput("kubectl get -A no,ns,cm,secret,pvc,endpointslices,ds,sidecarsets", `node/edge +Ready `, `namespace/ops +Active`, `configmap/settings +1 `,
		`secret/login +Opaque +1 `, `data-db-0 +Bound `, `/site\S* +IPv4 +8080 `, `^ops +daemonset.apps/agent +1 +1 +1 `, `/monitor +1 +1 +1 `)
	v.requireOutput("kubectl get pods -l app=site --field-selector=metadata.name!=site-0 -o name", `\Apod/site-1\n\z`)
	v.requireOutput("kubectl get secret login -o jsonpath={.data.password} | base64 -d", `^swordfish$`)
	v.requireOutput("kubectl describe pod/site-0", `^Controlled By: +\w+/site`, `^ +Normal +Started `)
	out := v.requireOutput("kubectl describe no/edge ns/default deploy/site sts/db job/fill cj/backup svc/site pvc/data-db-0 cm/settings secret/login "+
		"sidecarset/monitor; kubectl describe -n ops ds", `^Non-terminated Pods: +\(4 in total\)`, `2 desired \| 2 updated \| 2 total \| 2 available`,
		`^Endpoints: +\S+:8080,\S+:8080`, `^Used By: +db-0`, `^Pods Status: +1 Running`)
	require.NotRegexp(v.t, `(?i)error|unable`, out)
	v.requireOutput("kubectl events --for pod/site-0", `Normal +Started +Pod/site-0`)
	v.await("kubectl top pod", `^site-0 +\d+m +\d+Mi`)
	v.await("kubectl top node", `^edge +\d+m +\d+% +\d+Mi +\d+%`)
	v.requireFailure("kubectl get pod nobody", `NotFound.*pods "nobody" not found`)
}

func kubectlStreams(v kubeShell) {
	v.background("log", "kubectl logs -f deploy/site")
	pod := v.await("cat log", `^started (site-\d)`)
	v.requireOutput("echo typed > input")
	v.background("attach", "kubectl attach -i "+pod+" < input")
	v.await("cat log", `^read typed`)
	v.requireOutput("kubectl logs job/fill", `^filled$`)
	v.requireOutput("kubectl exec site-0 -- sh -c 'exit 7' || echo code $?", `^code 7`)
	v.requireOutput(`script -qec 'stty cols 91 rows 17; kubectl exec -it deploy/site -- sh -c "until stty size | grep 91; do sleep 0.1; done"' /dev/null`, `17 91`)
	v.requireOutput("head -c 1000000 /dev/urandom > sent; kubectl cp sent site-0:/tmp/f; kubectl cp site-0:/tmp/f back; cmp sent back")
	v.background("forward", "kubectl port-forward svc/site :80")
	r, err := http.NewRequestWithContext(v.t.Context(), http.MethodGet, "http://"+v.await("cat forward", `from (127\S+)`)+"/metrics", http.NoBody)
	require.NoError(v.t, err)
	response, err := http.DefaultClient.Do(r)
	require.NoError(v.t, err)
	require.NoError(v.t, response.Body.Close())
	require.Equal(v.t, http.StatusOK, response.StatusCode)
}

func kubectlIsRefused(admin, view kubeShell) {
	manifest := regexp.QuoteMeta(filepath.Join(admin.node.manifests, "shop.yaml"))
	admin.requireFailure("kubectl scale deploy/site --replicas=3", manifest, "nodelet apply")
	admin.requireFailure("kubectl delete deploy/site", manifest, "nodelet delete")
	admin.requireFailure("kubectl create configmap new", "nodelet apply")
	admin.requireOutput("kubectl auth can-i create pods --subresource=exec; kubectl auth can-i get secrets")
	admin.requireFailure("kubectl auth can-i delete pods", "^no")

	view.requireOutput("kubectl logs site-0", "^started")
	view.requireFailure("kubectl auth can-i create pods --subresource=exec", "^no")
	view.requireFailure("kubectl exec site-0 -- true", "(?i)forbidden")
	view.requireFailure("kubectl port-forward site-0 :8080", "(?i)forbidden")
	view.requireFailure("kubectl get secrets", "Forbidden")
}

// kubectlFollowsChanges updates the Deployment, and scales it down while the agent is dead.
func kubectlFollowsChanges(v kubeShell, manifest string) {
	config, err := clientcmd.BuildConfigFromFlags("", v.kubeconfig())
	require.NoError(v.t, err)
	// This is the REST client of client-go's typed clients, whose packages would add a minute to the compilation of the tests.
	scheme := runtime.NewScheme()
	require.NoError(v.t, corev1.AddToScheme(scheme))
	config.APIPath, config.GroupVersion = "/api", &corev1.SchemeGroupVersion
	config.NegotiatedSerializer = serializer.NewCodecFactory(scheme).WithoutConversion()
	core, err := rest.RESTClientFor(config)
	require.NoError(v.t, err)
	source := cache.NewListWatchFromClient(core, "pods", "default", fields.Everything())
	informer := cache.NewSharedInformer(source, &corev1.Pod{}, 0)
	ctx, cancel := context.WithCancel(v.t.Context())
	var running sync.WaitGroup
	running.Go(func() { informer.RunWithContext(ctx) })
	defer func() { cancel(); running.Wait() }()
	awaitInformer := func(pods ...string) {
		v.node.eventually("the informer has "+strings.Join(pods, ", "), func() bool {
			return slices.Equal(pods, slices.Sorted(slices.Values(informer.GetStore().ListKeys())))
		})
	}
	awaitInformer("default/db-0", "default/fill-0", "default/site-0", "default/site-1")

	v.background("watch", "kubectl get pods -w")
	v.await("cat watch", "^site-1")
	manifest = strings.Replace(manifest, imageOne, imageTwo, 1)
	v.node.apply("shop", manifest)
	v.requireOutput("kubectl wait --timeout=5m deploy/site --for='jsonpath={.spec.template.spec.containers[0].image}=" + imageTwo + "'")
	v.requireOutput("kubectl rollout status deploy/site", "successfully rolled out")
	for _, name := range []string{"site-0", "site-1"} {
		p := v.node.pods()[name]
		require.True(v.t, isReady(&p) && statusOf(&p, "server").Image == imageTwo, "rollout status returned before %s was updated", name)
	}
	v.await("cat watch", `^site-0 +1/1 +Running +1 `)

	v.node.kill()
	v.node.apply("shop", strings.Replace(manifest, "replicas: 2", "replicas: 1", 1))
	v.node.start()
	awaitInformer("default/db-0", "default/fill-0", "default/site-0")
}
