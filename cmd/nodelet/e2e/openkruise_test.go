package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/stretchr/testify/require"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/test/controlplane"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

const meshSidecarSet = `
apiVersion: apps.kruise.io/v1alpha1
kind: SidecarSet
metadata: {name: mesh}
spec:
  selector: {matchLabels: {app: web}}
  containers:
  - {name: mesh, image: "nodelet.local/busybox:1", imagePullPolicy: IfNotPresent, command: [sleep, infinity]}
`

const cloneSet = `
apiVersion: apps.kruise.io/v1alpha1
kind: CloneSet
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  updateStrategy: {type: InPlaceOnly}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - {name: main, image: "nodelet.local/busybox:1", imagePullPolicy: IfNotPresent, command: [sleep, infinity]}
`

// TestInteropOpenKruise: the real OpenKruise controllers update images in place, and detect from the pod status that the
// update is complete.
func TestInteropOpenKruise(t *testing.T) {
	needs.Isolation(t)
	tools := controlplane.FindForTest(t, repoRoot)
	kruise, err := filepath.Abs(repoRoot + "/bin/tools/openkruise")
	require.NoError(t, err)
	manager := filepath.Join(kruise, "manager")
	if _, err := os.Stat(manager); err != nil {
		t.Skip("run it with make test-interop")
	}
	if !inPrivateNetns(t) {
		return
	}
	admin := startCluster(t, tools)
	admin.startOpenKruise(manager, filepath.Join(kruise, "config", "default"))
	t.Run("images", func(t *testing.T) { testOpenKruise(admin.inNamespace(t, "shop")) })
	t.Run("cold", func(t *testing.T) { testFailedColdUpgrade(admin.inNamespace(t, "cold")) })
	t.Run("hot", func(t *testing.T) { testFailedHotUpgrade(admin.inNamespace(t, "hot")) })
	t.Run("hash", func(t *testing.T) { testContainerHash(admin.inNamespace(t, "hash")) })
	t.Run("priority", func(t *testing.T) { testLaunchPriority(admin.inNamespace(t, "priority")) })
}

func testOpenKruise(u *clusterClient) {
	u.eventually("the webhooks are ready", func() bool {
		cmd := u.command("apply", "-f", "-")
		cmd.Stdin = strings.NewReader(meshSidecarSet)
		return cmd.Run() == nil
	})
	// The webhook injects only the sets that are in its cache.
	u.kubectl("wait", "--for=jsonpath={.status.observedGeneration}=1", "sidecarset/mesh")
	u.apply(cloneSet)
	u.kubectl("wait", "--for=jsonpath={.status.readyReplicas}=2", "cloneset/web")
	u.kubectl("wait", "--for=jsonpath={.status.readyPods}=2", "sidecarset/mesh")
	pods := u.kubectl("get", "pods", "-o", "jsonpath={.items[*].metadata.uid}")

	u.setImage("cloneset/web", absentImage)
	u.awaitFailedPull()
	u.setImage("cloneset/web", imageTwo)
	u.kubectl("wait", "--for=jsonpath={.status.updatedReadyReplicas}=2", "cloneset/web")
	u.setImage("sidecarset/mesh", imageTwo)
	u.kubectl("wait", "--for=jsonpath={.status.updatedReadyPods}=2", "sidecarset/mesh")

	require.Equal(u.t, pods, u.kubectl("get", "pods", "-o", "jsonpath={.items[*].metadata.uid}"), "the pods are the same")
	require.Equal(u.t, "1 1 1 1", u.kubectl("get", "pods", "-o", "jsonpath={.items[*].status.containerStatuses[*].restartCount}"))
	require.Equal(u.t, strings.TrimSpace(strings.Repeat("nodelet.local/busybox:2 ", 4)),
		u.kubectl("get", "pods", "-o", "jsonpath={.items[*].status.containerStatuses[*].image}"))
}

// absentImage cannot be pulled: no registry listens in the test's network namespace.
const absentImage = "localhost/absent:1"

// setImage changes the first container of a CloneSet or SidecarSet, and waits until the status refers to that change.
func (u *clusterClient) setImage(resource, image string) {
	u.t.Helper()
	path := "/spec/containers/0/image"
	if strings.HasPrefix(resource, "cloneset/") {
		path = "/spec/template" + path
	}
	generation := u.kubectl("patch", resource, "--type=json", "-o", "jsonpath={.metadata.generation}",
		fmt.Sprintf(`--patch=[{"op": "replace", "path": %q, "value": %q}]`, path, image))
	u.kubectl("wait", "--for=jsonpath={.status.observedGeneration}="+generation, resource)
}

// podFields returns the values at a JSONPath in all pods.
func (u *clusterClient) podFields(path string) []string {
	u.t.Helper()
	return strings.Fields(u.kubectl("get", "pods", "-o", "jsonpath={.items[*]"+path+"}"))
}

func (u *clusterClient) awaitFailedPull() {
	u.t.Helper()
	u.eventually("a pull has failed", func() bool { return slices.Contains(u.podFields(".status.conditions[*].reason"), "ImagePullBackOff") })
}

// withSidecars starts two pods under a SidecarSet that is named after the namespace, and returns that set.
func (u *clusterClient) withSidecars(upgradeStrategy string) string {
	u.t.Helper()
	name, label := "sidecarset/"+u.namespace, "app: "+u.namespace
	u.apply(strings.NewReplacer("{name: mesh}", "{name: "+u.namespace+"}", "app: web", label,
		"infinity]", "infinity], upgradeStrategy: "+upgradeStrategy).Replace(meshSidecarSet))
	u.kubectl("wait", "--for=jsonpath={.status.observedGeneration}=1", name)
	u.apply(strings.ReplaceAll(cloneSet, "app: web", label))
	u.kubectl("wait", "--for=jsonpath={.status.readyPods}=2", name)
	return name
}

// breakSidecars sets an image that cannot be pulled. The rollout must update only one pod's spec and stop no container.
func (u *clusterClient) breakSidecars(set string) {
	u.t.Helper()
	const started = ".status.containerStatuses[*].state.running.startedAt"
	before := u.podFields(started)
	u.setImage(set, absentImage)
	u.awaitFailedPull()
	u.kubectl("wait", "--for=jsonpath={.status.readyPods}=1", set)
	require.Len(u.t, u.podFields(`.spec.containers[?(@.image=="`+absentImage+`")].name`), 1)
	require.Empty(u.t, u.kubectl("get", set, "-o", "jsonpath={.status.updatedReadyPods}"))
	require.Equal(u.t, before, u.podFields(started))
}

func testFailedColdUpgrade(u *clusterClient) {
	set := u.withSidecars("{upgradeType: ColdUpgrade}")
	containers := u.podFields(".status.containerStatuses[*].containerID")
	u.breakSidecars(set)
	u.setImage(set, imageOne)
	u.kubectl("wait", "--for=jsonpath={.status.updatedReadyPods}=2", set)
	require.Equal(u.t, containers, u.podFields(".status.containerStatuses[*].containerID"), "a revert restarts nothing")

	u.breakSidecars(set)
	u.setImage(set, imageTwo)
	u.kubectl("wait", "--for=jsonpath={.status.updatedReadyPods}=2", set)
	require.Equal(u.t, []string{imageTwo, imageTwo}, u.podFields(`.status.containerStatuses[?(@.name=="mesh")].image`))
}

func testFailedHotUpgrade(u *clusterClient) {
	const empty = "nodelet.local/empty:1"
	image, err := testenv.Busybox(u.t.Context(), "empty")
	require.NoError(u.t, err)
	require.NoError(u.t, u.containerd.Import(u.t.Context(), map[string]v1.Image{empty: image}))
	set := u.withSidecars(`{upgradeType: HotUpgrade, hotUpgradeEmptyImage: "` + empty + `"}`)
	u.breakSidecars(set)
	u.setImage(set, imageTwo)
	u.kubectl("wait", "--for=jsonpath={.status.updatedReadyPods}=2", set)
	require.Equal(u.t, []string{empty, imageTwo, empty, imageTwo}, u.podFields(`.status.containerStatuses[?(@.name!="main")].image`))
}

// testContainerHash updates to an untagged name of the same image. Only the hash tells the manager that this is complete.
func testContainerHash(u *clusterClient) {
	const alias = "nodelet.local/alias"
	image, err := testenv.Busybox(u.t.Context(), "alias")
	require.NoError(u.t, err)
	require.NoError(u.t, u.containerd.Import(u.t.Context(), map[string]v1.Image{alias + ":1": image, alias + ":latest": image}))
	u.apply(strings.NewReplacer("app: web", "app: hash", "replicas: 2", "replicas: 1", imageOne, alias+":1",
		"infinity]", `infinity], resources: {limits: {cpu: "0.5"}}, readinessProbe: {exec: {command: ["true"]}}`).Replace(cloneSet))
	u.kubectl("wait", "--for=jsonpath={.status.readyReplicas}=1", "cloneset/web")
	name := u.podFields(".metadata.name")[0]
	u.setImage("cloneset/web", alias)
	u.kubectl("wait", "--for=jsonpath={.status.containerStatuses[0].restartCount}=1", "pod/"+name)
	u.kubectl("wait", "--for=condition=ContainersReady", "pod/"+name)
	require.Equal(u.t, []string{"False"}, u.podFields(`.status.conditions[?(@.type=="InPlaceUpdateReady")].status`))

	// The test stands in for kruise-daemon, which looks for the runtime only under /hostvarrun.
	conn, err := u.containerd.Dial()
	require.NoError(u.t, err)
	defer func() { _ = conn.Close() }()
	id := u.pod(name).Status.ContainerStatuses[0].ContainerID
	reply, err := runtimeapi.NewRuntimeServiceClient(conn).ContainerStatus(u.t.Context(),
		&runtimeapi.ContainerStatusRequest{ContainerId: strings.TrimPrefix(id, "containerd://")})
	require.NoError(u.t, err)
	hash, err := strconv.ParseUint(reply.GetStatus().GetAnnotations()["io.kubernetes.container.hash"], 16, 64)
	require.NoError(u.t, err)
	u.kubectl("annotate", "pod", name, "apps.kruise.io/runtime-containers-meta="+
		fmt.Sprintf(`{"containers": [{"name": "main", "containerID": %q, "hashes": {"plainHash": %d}}]}`, id, hash))
	u.kubectl("wait", "--for=condition=InPlaceUpdateReady", "pod/"+name)
}

// testLaunchPriority: every pod that the webhook admits starts, also behind the barrier ConfigMap that it adds.
func testLaunchPriority(u *clusterClient) {
	manifest := func(name string, priorities ...string) string {
		var containers []string
		for i, priority := range priorities {
			containers = append(containers, fmt.Sprintf(
				"{name: c%d, image: %q, command: [sleep, infinity], env: [{name: KRUISE_CONTAINER_PRIORITY, %s}]}", i, imageOne, priority))
		}
		return fmt.Sprintf("apiVersion: v1\nkind: Pod\nmetadata: {name: %s, labels: {rank: '5'}}\n"+
			"spec: {terminationGracePeriodSeconds: 1, containers: [%s]}", name, strings.Join(containers, ", "))
	}
	const reference = `valueFrom: {fieldRef: {fieldPath: "metadata.labels['rank']"}}`
	u.apply(manifest("reference", reference))
	u.apply(manifest("word", "value: high"))
	u.apply(manifest("barrier", "value: '1'", "value: '2'"))
	u.kubectl("wait", "--for=condition=Ready", "pods", "--all")
	require.Equal(u.t, "5\n", u.kubectl("exec", "reference", "--", "sh", "-c", "echo $KRUISE_CONTAINER_PRIORITY"))
	require.Contains(u.t, u.podFields(".spec.containers[*].env[*].name"), "KRUISE_CONTAINER_BARRIER")

	cmd := u.command("apply", "-f", "-")
	cmd.Stdin = strings.NewReader(manifest("refused", reference, "value: '2'"))
	out, err := cmd.CombinedOutput()
	require.Error(u.t, err)
	require.Contains(u.t, string(out), "denied the request")
}

// startOpenKruise installs OpenKruise, whose controllers run beside the control plane until the end of the test.
func (u *clusterClient) startOpenKruise(manager, config string) {
	u.t.Helper()
	all := u.plane.Kubectl(u.t.Context(), "apply", "--server-side", "-f", "-")
	all.Stdin = strings.NewReader(u.kubectl("kustomize", config))
	out, err := all.CombinedOutput()
	require.NoError(u.t, err, "%s", out)
	u.kubectl("delete", "--namespace=kruise-system", "deployments,daemonsets", "--all")

	log, err := os.Create(filepath.Join(u.plane.Dir, "openkruise.log"))
	require.NoError(u.t, err)
	// The manager outlives the test's context, because the cleanup needs its webhooks.
	cmd := exec.Command(manager, "--enable-leader-election=false", "--enable-pprof=false", "--logtostderr=true")
	cmd.Env = append(os.Environ(), "KUBECONFIG="+u.plane.Admin(), "POD_NAMESPACE=kruise-system", "WEBHOOK_HOST="+u.plane.Address,
		"WEBHOOK_CERT_DIR="+filepath.Join(u.plane.Dir, "openkruise"))
	cmd.Stdout, cmd.Stderr = log, log
	require.NoError(u.t, cmd.Start())
	u.t.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have exited
		_ = cmd.Wait()
		_ = log.Close()
	})
}
