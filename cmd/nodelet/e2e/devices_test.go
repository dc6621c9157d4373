package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	corev1 "k8s.io/api/core/v1"
	podresources "k8s.io/kubelet/pkg/apis/podresources/v1"

	"nodelet.dev/nodelet/internal/node/cgroups"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
	"nodelet.dev/nodelet/internal/test/unshare"
)

const samplePluginImage = "nodelet.local/sample-device-plugin:1"

// samplePlugin has the volumes of the sample's own DaemonSet. Its devices are files in /tmp.
const samplePlugin = `
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: plugin}
spec:
  selector: {matchLabels: {app: plugin}}
  template:
    metadata: {labels: {app: plugin}}
    spec:
      containers:
      - name: plugin
        image: ` + samplePluginImage + `
        command: [sample-device-plugin]
        env: [{name: CDI_ENABLED, value: "1"}, {name: PLUGIN_SOCK_DIR, value: /var/lib/kubelet/device-plugins}]
        volumeMounts:
        - {name: sockets, mountPath: /var/lib/kubelet/device-plugins}
        - {name: cdi, mountPath: /var/run/cdi}
        - {name: tmp, mountPath: /tmp}
      volumes:
      - {name: sockets, hostPath: {path: /var/lib/kubelet/device-plugins, type: Directory}}
      - {name: cdi, hostPath: {path: %s, type: DirectoryOrCreate}}
      - {name: tmp, hostPath: {path: /tmp}}
`

// podWithDevice records the file that the plug-in mounts, and the variable and block device of its CDI specification.
func podWithDevice(name, image string) string {
	return fmt.Sprintf(`
apiVersion: v1
kind: Pod
metadata: {name: %[1]s}
spec:
  containers:
  - name: main
    image: %[2]s
    command: [sh, -c, "trap 'exit 0' TERM; test -b /tmp/$CDI_DEVICE && echo $(ls /tmp | grep ^Dev):$CDI_DEVICE >>/out/%[1]s; sleep 3600 & wait"]
    resources: {limits: {example.com/resource: 1}}
    volumeMounts: [{name: out, mountPath: /out}]
  volumes: [{name: out, hostPath: {path: OUT}}]
`, name, image)
}

// withPrivateDirectories runs the test again in its own mount and network namespaces, where /var/lib is empty and /tmp
// holds only nodelet and the sample plug-in. It returns true in that process.
func withPrivateDirectories(t *testing.T) bool {
	t.Helper()
	const variable = "NODELET_TEST_PRIVATE_DIR"
	if dir := os.Getenv(variable); dir != "" {
		testenv.MountOver(t, filepath.Join(dir, "lib"), "/var/lib")
		testenv.MountOver(t, dir, "/tmp")
		require.NoError(t, unshare.SetUpNetwork())
		return true
	}
	dir := t.TempDir()
	shellOutput(t, ".", `mkdir "$DIR/lib"; cp "$NODELET" "$DIR/nodelet"
		CGO_ENABLED=0 go build -tags grpcnotrace -trimpath -ldflags '-s -w' -o "$DIR" k8s.io/kubernetes/test/images/sample-device-plugin`,
		"DIR="+dir, "NODELET="+binary(t))
	return unshare.Test(t, unshare.Mounts|unshare.Network, variable+"="+dir, binaryVariable+"=/tmp/nodelet", "TMPDIR=/tmp")
}

// TestRealDevicePlugin runs Kubernetes' sample device plug-in as a pod of a standalone agent with the default root directory.
func TestRealDevicePlugin(t *testing.T) {
	needs.Isolation(t)
	t.Parallel()
	if !withPrivateDirectories(t) {
		return
	}
	c := testenv.ForTest(t, testenv.V2) // containerd 1.6 has no CDI
	importImageTwo(t, c)
	image, err := testenv.ImageWithPrograms(t.Context(), "1", "/tmp/sample-device-plugin")
	require.NoError(t, err)
	require.NoError(t, c.Import(t.Context(), map[string]v1.Image{samplePluginImage: image}))
	n := newNode(t, binary(t), c.Endpoint(), "--root-dir", "/var/lib/nodelet")
	n.configure("services: {enabled: false}\nroutedAccess: Pods\ncgroupRoot: " + cgroups.DefaultRoot(filepath.Join(n.dir, "root"), "") + "\n")
	n.start()
	awaitReason := func(name, reason string) {
		n.await(name, reason, func(p *corev1.Pod) bool { return p.Status.Reason == reason })
	}
	plugin := fmt.Sprintf(samplePlugin, filepath.Join(c.Dir(), testenv.CDIDir))
	const first, second = "Dev-1:CDI-Dev-1", "Dev-2:CDI-Dev-2"

	n.apply("a", podWithDevice("a", imageOne))
	awaitReason("a", "WaitingForDevicePlugin")
	n.apply("plugin", plugin)
	n.awaitOutputLines("a", first)
	require.Contains(t, n.output("status"), "devices  example.com/resource: 2 of 2 allocatable\n")

	// The sample plug-in registers again 10 s after kubelet.sock is recreated. The in-place image update does not wait
	// for that.
	n.kill()
	n.apply("a", podWithDevice("a", imageTwo))
	n.apply("b", podWithDevice("b", imageOne))
	n.start()
	n.awaitOutputLines("a", first, first)
	n.awaitOutputLines("b", second)

	n.apply("c", podWithDevice("c", imageOne))
	awaitReason("c", "OutOfexample.com/resource")
	n.remove("plugin")
	awaitReason("c", "WaitingForDevicePlugin")
	n.remove("b")
	n.awaitGone("b")
	n.apply("plugin", plugin)
	n.awaitOutputLines("c", second)
	n.awaitOutputLines("a", first, first)

	conn, err := grpc.NewClient("unix:///var/lib/kubelet/pod-resources/kubelet.sock", grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	defer func() { require.NoError(t, conn.Close()) }()
	list, err := podresources.NewPodResourcesListerClient(conn).List(t.Context(), &podresources.ListPodResourcesRequest{})
	require.NoError(t, err)
	var assigned []string
	for _, p := range list.GetPodResources() {
		for _, d := range p.GetContainers()[0].GetDevices() {
			assigned = append(assigned, p.GetName()+" "+d.GetResourceName()+" "+strings.Join(d.GetDeviceIds(), ","))
		}
	}
	require.Equal(t, []string{"a example.com/resource Dev-1", "c example.com/resource Dev-2"}, assigned)
}
