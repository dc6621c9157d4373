package agent

import (
	"context"
	"crypto/tls"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/server/kubeapi/access"
	"nodelet.dev/nodelet/internal/test/controlplane"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// kubectlFixture is an agent with a manifest directory and a fake runtime, in real time.
type kubectlFixture struct {
	dir, manifest, kubectl, url string
}

func newKubectlFixture(t *testing.T) *kubectlFixture {
	t.Helper()
	r := &kubectlFixture{dir: t.TempDir(), kubectl: filepath.Join(controlplane.FindForTest(t, "../.."), "kubectl")}
	cfg := config.Default()
	cfg.RootDirectory, cfg.PodLogsDir, cfg.StaticPodPath = filepath.Join(r.dir, "root"), filepath.Join(r.dir, "logs"), filepath.Join(r.dir, "manifests")
	cfg.NodeName, cfg.RegistryPullQPS, cfg.ContainerRuntimeEndpoint = "edge", new(int32(0)), "memory"
	r.manifest = filepath.Join(cfg.StaticPodPath, "all.yaml")
	require.NoError(t, os.CopyFS(cfg.StaticPodPath, os.DirFS("testdata/kubeapi")))
	cri := fakecri.New(fakecri.Options{PullAny: true, LogFiles: true})
	t.Cleanup(cri.Close)
	a, err := build(cfg, "v0", hostOverrides{
		dial: cri.Bufconn(), noCgroups: true, noNetfilter: true, noContainerdAPI: true, noLogind: true, noHostStats: true, noPlugins: true,
		policyFilter: &fakeFilter{},
	})
	require.NoError(t, err)
	a.start(func() {})
	t.Cleanup(func() {
		require.NoError(t, a.stop())
		require.NoError(t, a.store.Close())
	})
	api := a.newKubeAPI(t.Context())
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		name := strings.TrimPrefix(q.Header.Get("Authorization"), "Bearer ")
		api.ServeHTTP(w, q.WithContext(access.WithUser(q.Context(), access.User{Name: name, View: name == "view"})))
	}))
	server.EnableHTTP2 = true
	server.TLS = &tls.Config{NextProtos: []string{"h2", "http/1.1"}}
	server.StartTLS()
	t.Cleanup(server.Close)
	r.url = server.URL
	return r
}

// command splits args at spaces. A later --token replaces the administrator's.
func (r *kubectlFixture) command(ctx context.Context, args string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, r.kubectl, strings.Fields("--insecure-skip-tls-verify --token=admin --server="+r.url+" "+args)...)
	cmd.Env = []string{"HOME=" + r.dir}
	return cmd
}

func (r *kubectlFixture) run(t *testing.T, args string) (string, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	out, err := r.command(ctx, args).CombinedOutput()
	return string(out), err
}

func TestRealKubectlReadsTheAgent(t *testing.T) {
	needs.Isolation(t)
	r := newKubectlFixture(t)
	check := func(args string, fails bool, patterns ...string) {
		t.Helper()
		out, err := r.run(t, args)
		require.Equal(t, fails, err != nil, "kubectl %s: %v\n%s", args, err, out)
		for _, p := range patterns {
			require.Regexp(t, "(?m)"+strings.ReplaceAll(p, " ", `\s+`), out, "kubectl %s", args)
		}
	}
	requireOutput := func(args string, patterns ...string) { t.Helper(); check(args, false, patterns...) }
	requireFailure := func(args string, patterns ...string) { t.Helper(); check(args, true, patterns...) }

	requireOutput("rollout status deploy/web sts/db", "successfully rolled out", "roll out complete: 1 new")
	requireOutput("wait --for=condition=complete job/fill", "condition met")
	requireOutput("wait --for=jsonpath={.status.readyReplicas}=1 rs/set rc/old", "set condition met", "old condition met")
	requireOutput("rollout status -n system ds/agent", "successfully rolled out")
	requireOutput("get all -A -o wide",
		`^default pod/db-0 2/2 Running 0 \w+ 10\.\S+ edge <none> <none>$`, `^default pod/large 0/1 OutOfcpu 0`,
		`service/web ClusterIP 10\.\S+ <none> 80/TCP \w+ app=web$`, `daemonset.apps/agent 1 1 1 1 1 <none>`,
		`deployment.apps/web 2/2 2 2 \w+ main app:1 app=web$`, `statefulset.apps/db 1/1 \w+ main db:1$`, `replicaset.apps/set 1 1 1`,
		`replicationcontroller/old 1 1 1`, `cronjob.batch/nightly 0 3 29 2 \* <none> False 0 <none>`, `job.batch/fill Complete 1/1`)
	requireOutput("get no,ns,cm,secret,pvc,sidecarsets,endpointslices",
		`node/edge Ready <none> \w+ v1\.`, `namespace/system Active`, `configmap/settings 1`, `secret/token Opaque 1`,
		`files Bound disk 5Gi RWO manual`, `data-db-0 Bound 1Gi`,
		`logs 1 1 1`, `web-nodelet-0 IPv4 8080 10\.\S+,10\.`, `outside-nodelet-0 IPv4 80 192.0.2.7`)
	requireOutput("describe deploy,job,sts,cj,rs,rc,svc,pvc,no,ns,cm,secret,sidecarsets,endpointslices,pods",
		`2 desired \| 2 updated \| 2 total`, `Completed \w+ nodelet Job completed`, `Pods Status: 1 Running`, `Endpoints: 10\.\S+:8080,10`,
		`ClaimBound`, `Starting \w+ nodelet`, `Non-terminated Pods: \(6 in total\)`, `No resource quota`, `Controlled By: Deployment/web`,
		`Warning OutOfcpu`)
	requireOutput("get ep,pv", `endpoints/web 10\.\S+:8080,10\.\S+:8080`, `outside 192.0.2.7:80`, `disk 5Gi Bound default/files`)
	requireOutput("get --raw /api/v1/nodes/edge/proxy/metrics/cadvisor", `^container_cpu_usage_seconds_total\{.*pod="web-1"`)
	requireOutput("events --for job/fill", `Normal Completed Job/fill`)
	requireOutput("logs deploy/web --tail=1", `\ntwo\n\z`)
	requireOutput("logs job/fill", `^filled$`)
	requireFailure("logs large", `BadRequest.*waiting to start: OutOfcpu`)
	requireOutput("exec deploy/web -- echo hi", `^hi$`)
	requireFailure("exec web-0 -- false", `exit code 1`)
	requireOutput("top pod -l app=web", `^web-1 \d+m \d+Mi`)
	requireOutput("top node", `^edge \d+m`)
	requireOutput("explain pod", "nodelet explain-support")

	requireFailure("apply -f "+r.manifest, "deployment/web comes from "+r.manifest+"; change the manifest and run `nodelet apply")
	requireFailure("delete pod web-0", "belongs to deployment/web, which comes from "+r.manifest, "`nodelet delete pod/web-0 -n default`")
	requireFailure("scale deploy/web --replicas=3", r.manifest, "nodelet apply")
	requireFailure("rollout restart deploy/web", "`nodelet restart deployment/web -n default`")
	requireFailure("debug web-0 --image=busybox", "`nodelet debug pod/web-0 -n default --image IMAGE`")
	requireFailure("drain edge", "`nodelet drain`")
	requireFailure("create configmap other", "nodelet apply")

	requireOutput("auth can-i create pods --subresource=exec", "^yes")
	requireFailure("--token=view auth can-i create pods --subresource=exec", "^no")
	requireFailure("--token=view exec web-0 -- echo hi", "Forbidden")
	requireOutput("--token=view auth can-i --list", `^pods/log .*\[get\]`)
	all, err := r.run(t, "--token=view get -A -o yaml all,cm,ev,pvc,no,ns,sidecarsets")
	require.NoError(t, err, all)
	require.NotContains(t, all, "hunter2")

	// A read waits for the manifest directory, so it never reports on the previous version.
	text, err := os.ReadFile(r.manifest)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(r.manifest, []byte(strings.Replace(string(text), "replicas: 2", "replicas: 3", 1)), 0o600))
	requireOutput("get deploy/web -o jsonpath={.metadata.generation},{.status.observedGeneration},{.spec.replicas}", "^2,2,3$")
}
