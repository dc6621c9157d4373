package e2e

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/controlplane"
	"nodelet.dev/nodelet/internal/test/fakeapi"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// TestRealCluster joins nodelet to a real control plane as its only node, and drives it with kubectl.
func TestRealCluster(t *testing.T) {
	needs.Isolation(t)
	tools := controlplane.FindForTest(t, repoRoot)
	if !inPrivateNetns(t) {
		return
	}
	admin := startCluster(t, tools)
	t.Run("parallel", func(t *testing.T) {
		for name, test := range map[string]func(u *clusterClient){
			"deployment": testDeployment, "streams": testStreams, "deletion": testDeletion, "objects": testObjects, "job": testJob,
			"mirror": testMirrorPods, "refused": testRefusedPods, "claims": testClaims,
			"admission": testNodeAdmission, "waiting": testWaitingPods, "namesake": testSameName, "storage": testStorageRequests, "csinode": testCSINode,
		} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				test(admin.inNamespace(t, name))
			})
		}
	})
	t.Run("heartbeat", func(t *testing.T) { testStatusIsNotRewritten(admin.forTest(t)) })
	t.Run("drain", func(t *testing.T) { testDrain(admin.inNamespace(t, "drain")) })
	t.Run("outage", func(t *testing.T) { testOutage(admin.inNamespace(t, "outage")) })
	t.Run("deleted", func(t *testing.T) { testDeletedNode(admin.forTest(t)) })
}

// startCluster starts a cluster, joins one node, and returns the cluster's administrator.
func startCluster(t *testing.T, tools string) *clusterClient {
	t.Helper()
	containerd := testenv.ForTest(t, testenv.V2)
	importImageTwo(t, containerd)
	plane := controlplane.ForTest(t, controlplane.Options{Tools: tools, Dir: filepath.Join(containerd.Dir(), "controlplane"), Address: "192.0.2.1"})
	bootstrap, err := plane.Kubeconfig("newcomer", controlplane.Bootstrappers)
	require.NoError(t, err)
	n := newNode(t, binary(t), containerd.Endpoint(), "--bootstrap-kubeconfig", bootstrap,
		"--kubeconfig", filepath.Join(containerd.Dir(), "edge.kubeconfig"))
	n.configure("serverTLSBootstrap: true\nauthentication: {x509: {clientCAFile: " + plane.CAFile() + "}}\n")
	n.start()
	u := &clusterClient{t: t, plane: plane, containerd: containerd, node: n, namespace: corev1.NamespaceDefault}
	u.kubectl("wait", "--for=create", "node/edge")
	u.kubectl("wait", "--for=condition=Ready", "node/edge")
	// Serving certificates are never approved automatically.
	const serving = "--field-selector=spec.signerName=kubernetes.io/kubelet-serving"
	u.eventually("the node requests a serving certificate", func() bool { return u.kubectl("get", "csr", serving, "-o", "name") != "" })
	u.kubectl("certificate", "approve", strings.TrimSpace(u.kubectl("get", "csr", serving, "-o", "name")))
	return u
}

// clusterClient runs kubectl in one namespace of a cluster.
type clusterClient struct {
	t          *testing.T
	plane      *controlplane.ControlPlane
	containerd *testenv.Containerd
	node       *node
	namespace  string
}

// forTest returns the same user for another test.
func (u *clusterClient) forTest(t *testing.T) *clusterClient {
	t.Helper()
	return &clusterClient{t: t, plane: u.plane, containerd: u.containerd, node: u.node, namespace: u.namespace}
}

// inNamespace returns a user for a new namespace, which is deleted when the test finishes.
func (u *clusterClient) inNamespace(t *testing.T, namespace string) *clusterClient {
	t.Helper()
	out := &clusterClient{t: t, plane: u.plane, containerd: u.containerd, node: u.node, namespace: namespace}
	out.kubectl("create", "namespace", namespace)
	t.Cleanup(func() { // uses the parent test's context, because t's is already canceled
		if t.Failed() {
			state, _ := u.command("describe", "pods", "--namespace", namespace).CombinedOutput()
			t.Logf("%s", state)
		}
		if out, err := u.command("delete", "namespace", namespace, "--timeout="+waitTimeout.String()).CombinedOutput(); err != nil {
			t.Errorf("namespace %s is left over: %s", namespace, out)
		}
	})
	out.kubectl("wait", "--for=create", "serviceaccount/default") // pods are rejected until it exists
	return out
}

func (u *clusterClient) command(args ...string) *exec.Cmd {
	return u.plane.Kubectl(u.t.Context(), append([]string{"--namespace", u.namespace}, args...)...)
}

// kubectl runs a command that must succeed, and returns its output.
func (u *clusterClient) kubectl(args ...string) string {
	u.t.Helper()
	if args[0] == "wait" || args[0] == "rollout" && args[1] == "status" {
		args = append(args, "--timeout="+waitTimeout.String())
	}
	out, err := u.command(args...).CombinedOutput()
	require.NoError(u.t, err, "kubectl %s: %s", strings.Join(args, " "), out)
	return string(out)
}

func (u *clusterClient) apply(manifest string) {
	u.t.Helper()
	cmd := u.command("apply", "-f", "-")
	cmd.Stdin = strings.NewReader(strings.ReplaceAll(manifest, "OUT", u.node.outDir))
	out, err := cmd.CombinedOutput()
	require.NoError(u.t, err, "%s", out)
}

func (u *clusterClient) pod(name string) corev1.Pod {
	u.t.Helper()
	var p corev1.Pod
	require.NoError(u.t, json.Unmarshal([]byte(u.kubectl("get", "pod", name, "-o", "json")), &p))
	return p
}

// eventually waits until a condition holds.
func (u *clusterClient) eventually(what string, holds func() bool) {
	u.t.Helper()
	require.True(u.t, testenv.Poll(waitTimeout, 100*time.Millisecond, holds), "timed out: "+what)
}

// webServer is a pod that serves its /etc over HTTP.
const webServer = `
    spec:
      terminationGracePeriodSeconds: 5
      containers:
      - name: server
        image: nodelet.local/busybox:1
        command: [sh, -c, "echo $HOSTNAME serves; trap 'exit 0' TERM; httpd -f -p 8080 -h /etc & wait"]
        readinessProbe: {httpGet: {path: /version, port: 8080}, periodSeconds: 1}
`

func deployment(name string, replicas int) string {
	return fmt.Sprintf(`
apiVersion: apps/v1
kind: Deployment
metadata: {name: %[1]s}
spec:
  replicas: %[2]d
  selector: {matchLabels: {app: %[1]s}}
  template:
    metadata: {labels: {app: %[1]s}}%[3]s`, name, replicas, webServer)
}

func testDeployment(u *clusterClient) {
	u.apply(deployment("web", 1))
	u.kubectl("rollout", "status", "deployment/web")
	u.kubectl("scale", "deployment/web", "--replicas=3")
	u.kubectl("rollout", "status", "deployment/web")
	u.kubectl("set", "image", "deployment/web", "server="+imageTwo)
	u.kubectl("rollout", "status", "deployment/web")
	require.Equal(u.t, "2\n", u.kubectl("exec", "deployment/web", "--", "cat", "/etc/version"))
	u.kubectl("scale", "deployment/web", "--replicas=0")
	u.kubectl("wait", "--for=delete", "pods", "--selector=app=web")
}

func testStreams(u *clusterClient) {
	u.apply(deployment("web", 1))
	u.kubectl("rollout", "status", "deployment/web")
	name := strings.TrimSpace(u.kubectl("get", "pods", "-o", "name"))
	require.Equal(u.t, strings.TrimPrefix(name, "pod/")+" serves\n", u.kubectl("logs", name))

	var exit *exec.ExitError
	require.ErrorAs(u.t, u.command("exec", name, "--", "sh", "-c", "exit 7").Run(), &exit)
	require.Equal(u.t, 7, exit.ExitCode())
	cmd := u.command("exec", "-i", name, "--", "tr", "a-z", "A-Z")
	cmd.Stdin = strings.NewReader("louder")
	out, err := cmd.Output()
	require.NoError(u.t, err)
	require.Equal(u.t, "LOUDER", string(out))

	forward := u.command("port-forward", name, ":8080")
	lines, err := forward.StdoutPipe()
	require.NoError(u.t, err)
	require.NoError(u.t, forward.Start())
	defer func() {
		require.NoError(u.t, forward.Process.Kill())
		_ = forward.Wait() // it was killed
	}()
	line, err := bufio.NewReader(lines).ReadString('\n')
	require.NoError(u.t, err)
	response, err := http.Get("http://" + regexp.MustCompile(`127\.0\.0\.1:\d+`).FindString(line) + "/version")
	require.NoError(u.t, err)
	defer func() { _ = response.Body.Close() }()
	body, err := io.ReadAll(response.Body)
	require.NoError(u.t, err)
	require.Equal(u.t, "1\n", string(body))

	// The debugger sees the processes of its target.
	u.kubectl("debug", name, "--image="+imageTwo, "--container=debugger", "--target=server", "--", "sh", "-c", "cat /etc/version; ps")
	u.kubectl("wait", "--for=jsonpath={.status.ephemeralContainerStatuses[0].state.terminated.exitCode}=0", name)
	require.Regexp(u.t, `(?s)^2\n.* httpd -f`, u.kubectl("logs", name, "--container=debugger"))
}

// ignoresTermPod ignores SIGTERM and has a grace period of an hour.
const ignoresTermPod = `
apiVersion: v1
kind: Pod
metadata: {name: NAME}
spec:
  terminationGracePeriodSeconds: 3600
  containers: [{name: main, image: "nodelet.local/busybox:1", command: [sh, -c, "trap '' TERM; while true; do sleep 1; done"]}]
`

// slowExitPod needs longer to exit than its grace period allows.
const slowExitPod = `
apiVersion: v1
kind: Pod
metadata: {name: careful}
spec:
  terminationGracePeriodSeconds: 1
  volumes: [{name: out, hostPath: {path: OUT}}]
  containers:
  - name: main
    image: nodelet.local/busybox:1
    command: [sh, -c, "trap 'sleep 3; echo finished > /out/careful; exit 0' TERM; sleep 100000 & wait"]
    volumeMounts: [{name: out, mountPath: /out}]
`

func testDeletion(u *clusterClient) {
	u.apply(slowExitPod)
	for _, name := range []string{"impatient", "forced"} {
		u.apply(strings.Replace(ignoresTermPod, "NAME", name, 1))
	}
	u.kubectl("wait", "--for=condition=Ready", "pods", "--all")
	forced := u.pod("forced")

	u.kubectl("delete", "pod", "forced", "--force", "--grace-period=0")
	u.kubectl("delete", "pod", "impatient", "--grace-period=1")
	u.kubectl("delete", "pod", "careful", "--grace-period=300")
	require.Equal(u.t, []string{"finished"}, u.node.podOutput("careful"), "the deletion's grace period overrides the pod's")
	u.eventually("the directory of the force-deleted pod is removed", func() bool {
		_, err := os.Stat(filepath.Join(u.node.dir, "root", "pods", string(forced.UID)))
		return os.IsNotExist(err)
	})
}

const clusterObjectsPod = `
apiVersion: v1
kind: Pod
metadata: {name: reads}
spec:
  terminationGracePeriodSeconds: 1
  volumes: [{name: settings, configMap: {name: settings}}]
  containers:
  - name: main
    image: nodelet.local/busybox:1
    command: [sleep, infinity]
    env: [{name: PASSWORD, valueFrom: {secretKeyRef: {name: login, key: password}}}]
    volumeMounts: [{name: settings, mountPath: /settings}]
`

func testObjects(u *clusterClient) {
	u.kubectl("create", "configmap", "settings", "--from-literal=color=red")
	u.kubectl("create", "secret", "generic", "login", "--from-literal=password=sesame")
	u.apply(clusterObjectsPod)
	u.kubectl("wait", "--for=condition=Ready", "pod/reads")
	read := func(args ...string) string { return u.kubectl(append([]string{"exec", "reads", "--"}, args...)...) }
	require.Equal(u.t, "sesame\n", read("sh", "-c", "echo $PASSWORD"))
	require.Equal(u.t, "red", read("cat", "/settings/color"))

	u.kubectl("patch", "configmap", "settings", "--patch", `{"data": {"color": "blue"}}`)
	changed := time.Now()
	u.eventually("the volume has the new color", func() bool { return read("cat", "/settings/color") == "blue" })
	require.Less(u.t, time.Since(changed), 30*time.Second)

	// The projected token and CA must suffice to authenticate to the API server.
	const account = "/var/run/secrets/kubernetes.io/serviceaccount/"
	ca := filepath.Join(u.t.TempDir(), "ca.crt")
	require.NoError(u.t, os.WriteFile(ca, []byte(read("cat", account+"ca.crt")), 0o600))
	whoami := u.kubectl("--kubeconfig=/dev/null", "--server="+u.plane.Server(), "--certificate-authority="+ca,
		"--token="+read("cat", account+"token"), "auth", "whoami")
	require.Contains(u.t, whoami, "system:serviceaccount:"+read("cat", account+"namespace")+":default")
	require.Regexp(u.t, `authentication.kubernetes.io/pod-name\S* +\[reads\]`, whoami)
}

const sidecarJob = `
apiVersion: batch/v1
kind: Job
metadata: {name: batch}
spec:
  template:
    spec:
      restartPolicy: Never
      volumes: [{name: shared, emptyDir: {}}]
      initContainers:
      - name: sidecar
        restartPolicy: Always
        image: nodelet.local/busybox:1
        command: [sh, -c, "trap 'exit 0' TERM; echo ready > /shared/sidecar; sleep 100000 & wait"]
        volumeMounts: [{name: shared, mountPath: /shared}]
        startupProbe: {exec: {command: [cat, /shared/sidecar]}, periodSeconds: 1}
      containers:
      - name: main
        image: nodelet.local/busybox:1
        command: [cat, /shared/sidecar]
        volumeMounts: [{name: shared, mountPath: /shared}]
`

func testJob(u *clusterClient) {
	u.apply(sidecarJob)
	u.kubectl("wait", "--for=condition=Complete", "job/batch")
	require.Equal(u.t, "ready\n", u.kubectl("logs", "job/batch", "--container=main"))
}

// TestKilledWithoutAPIServer kills the agent during an API server outage. No container restarts, and status changes are
// reported once the API server is back.
func TestKilledWithoutAPIServer(t *testing.T) {
	n, api := newNodeWithoutRuntime(t, binary(t)), fakeapi.New(t)
	free, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	n.extraArgs = []string{"--kubeconfig", api.Kubeconfig()}
	n.configure(fmt.Sprintf("address: 127.0.0.1\nport: %d\n", free.Addr().(*net.TCPAddr).Port))
	require.NoError(t, free.Close())
	cri := n.startFakeCRI()
	createPod := func(name string, policy corev1.RestartPolicy) *corev1.Pod {
		p := &corev1.Pod{
			Namespace: "shop", Name: name,
			Spec: corev1.PodSpec{NodeName: "edge", RestartPolicy: policy, Containers: []corev1.Container{{Name: "main", Image: "app:1"}}},
		}
		api.Create(p)
		return p
	}
	web, job := createPod("web", corev1.RestartPolicyAlways), createPod("job", corev1.RestartPolicyNever)
	reported := func(p *corev1.Pod, phase corev1.PodPhase) bool { return api.Get(p) && p.Status.Phase == phase }
	n.start()
	n.eventually("both run", func() bool { return reported(web, corev1.PodRunning) && reported(job, corev1.PodRunning) })

	api.Stop()
	n.kill()
	require.NoError(t, cri.ExitNamed(fakecri.ContainerKey{UID: string(job.UID), Name: "main"}, 0, "Completed"))
	calls := len(cri.Calls())
	for range 3 {
		n.start()
		n.eventually("the agent responds", func() bool { return len(n.pods()) == 2 })
		time.Sleep(200 * time.Millisecond)
		n.kill()
	}
	n.start()
	n.await("job", "completed", func(p *corev1.Pod) bool { return p.Status.Phase == corev1.PodSucceeded })
	n.awaitReady("web")
	require.True(t, reported(job, corev1.PodRunning), "the status is stale during the outage")

	api.Start()
	n.eventually("the statuses are reported", func() bool { return reported(job, corev1.PodSucceeded) && reported(web, corev1.PodRunning) })
	for _, c := range cri.Calls()[calls:] {
		require.NotContains(t, []string{"RunPodSandbox", "CreateContainer", "StartContainer", "StopContainer"}, c.RPC, c.Pod)
	}
}
