package e2e

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/testenv"
)

const localPod = `
apiVersion: v1
kind: Pod
metadata: {name: local, namespace: mirror}
spec:
  terminationGracePeriodSeconds: 1
  containers: [{name: main, image: "nodelet.local/busybox:1", command: [sleep, infinity]}]
`

// testMirrorPods: a static pod gets a mirror pod, and deleting the mirror pod does not stop it.
func testMirrorPods(u *clusterClient) {
	u.node.apply("local", localPod)
	u.kubectl("wait", "--for=create", "pod/local-edge")
	u.kubectl("wait", "--for=condition=Ready", "pod/local-edge")
	first := u.pod("local-edge")
	require.Equal(u.t, "local-edge\n", u.kubectl("exec", "local-edge", "--", "cat", "/etc/hostname"))

	u.kubectl("delete", "pod", "local-edge")
	u.kubectl("wait", "--for=create", "pod/local-edge")
	u.kubectl("wait", "--for=condition=Ready", "pod/local-edge")
	second := u.pod("local-edge")
	require.NotEqual(u.t, first.UID, second.UID)
	require.Equal(u.t, containerID(&first, "main"), containerID(&second, "main"))

	u.node.remove("local")
	u.kubectl("wait", "--for=delete", "pod/local-edge")
}

const oversizedPod = `
apiVersion: v1
kind: Pod
metadata: {name: wide}
spec:
  nodeName: edge
  containers: [{name: main, image: "nodelet.local/busybox:1", resources: {requests: {cpu: 1000}}}]
`

const unknownImage = `
apiVersion: v1
kind: Pod
metadata: {name: unknown-image}
spec:
  containers: [{name: main, image: "REGISTRY/none:1"}]
`

const csiPod = `
apiVersion: v1
kind: PersistentVolume
metadata: {name: remote}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  csi: {driver: disks.example.com, volumeHandle: one}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: remote}
spec: {volumeName: remote, storageClassName: "", accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: on-driver}
spec:
  volumes: [{name: data, persistentVolumeClaim: {claimName: remote}}]
  containers: [{name: main, image: "nodelet.local/busybox:1", volumeMounts: [{name: data, mountPath: /data}]}]
`

// testRefusedPods: a pod that cannot run reports the reason.
func testRefusedPods(u *clusterClient) {
	registry, err := testenv.NewRegistry(u.t.Context())
	require.NoError(u.t, err)
	defer func() { require.NoError(u.t, registry.Close()) }()
	u.apply(oversizedPod)
	u.apply(strings.Replace(unknownImage, "REGISTRY", registry.Address(), 1))
	u.apply(csiPod)
	u.kubectl("wait", "--for=jsonpath={.status.phase}=Failed", "pod/wide")
	require.Equal(u.t, "OutOfcpu", u.pod("wide").Status.Reason)
	u.kubectl("wait", "--for=jsonpath={.status.containerStatuses[0].state.waiting.reason}=ImagePullBackOff", "pod/unknown-image")
	require.Contains(u.t, u.pod("unknown-image").Status.ContainerStatuses[0].State.Waiting.Message, "ErrImagePull")
	u.eventually("an event names the driver", func() bool {
		return strings.Contains(u.kubectl("get", "events", "--field-selector=involvedObject.name=on-driver"), "CSI driver disks.example.com")
	})
}

const unboundClaimPod = `
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: records}
spec: {volumeName: records, storageClassName: "", accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: on-claim}
spec:
  nodeName: edge # the scheduler would wait
  terminationGracePeriodSeconds: 0
  securityContext: {runAsUser: 1000, fsGroup: 4242}
  volumes: [{name: data, persistentVolumeClaim: {claimName: records}}]
  containers:
  - {name: main, image: "nodelet.local/busybox:1", command: [sleep, infinity], volumeMounts: [{name: data, mountPath: /data}]}
`

const localVolume = `
apiVersion: v1
kind: PersistentVolume
metadata: {name: records}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  local: {path: OUT/disk}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [edge]}]}]}}
`

// testClaims: a pod reports its unbound claim, and starts once the volume is available.
func testClaims(u *clusterClient) {
	u.apply(unboundClaimPod)
	u.eventually("an event reports the unbound claim", func() bool {
		return strings.Contains(u.kubectl("get", "events", "--field-selector=involvedObject.name=on-claim"),
			"PersistentVolumeClaim claims/records is not bound yet")
	})
	u.apply(localVolume)
	u.eventually("the missing path is reported", func() bool {
		return strings.Contains(u.kubectl("get", "events", "--field-selector=involvedObject.name=on-claim,reason=FailedMount"), "is the disk mounted?")
	})
	require.NoError(u.t, os.Mkdir(filepath.Join(u.node.outDir, "disk"), 0o700)) // writable only through fsGroup
	u.kubectl("wait", "--for=condition=Ready", "pod/on-claim")
	u.kubectl("exec", "on-claim", "--", "touch", "/data/written")
	require.FileExists(u.t, filepath.Join(u.node.outDir, "disk", "written"))
}

// testDrain: a drain evicts the pods, and their replacements stay Pending until the node is uncordoned.
func testDrain(u *clusterClient) {
	u.apply(deployment("web", 2))
	u.kubectl("rollout", "status", "deployment/web")
	before := u.kubectl("get", "pods", "-o", "name")
	out := u.kubectl("drain", "edge", "--ignore-daemonsets", "--delete-emptydir-data", "--force", "--timeout="+waitTimeout.String())
	for name := range strings.FieldsSeq(before) {
		require.Contains(u.t, out, name+" evicted")
	}
	u.kubectl("wait", "--for=jsonpath={.status.phase}=Pending", "pods", "--selector=app=web")
	u.kubectl("uncordon", "edge")
	u.kubectl("rollout", "status", "deployment/web")
}

const outagePod = `
apiVersion: v1
kind: Pod
metadata: {name: NAME}
spec:
  terminationGracePeriodSeconds: 1
  volumes: [{name: out, hostPath: {path: OUT}}]
  containers:
  - name: main
    image: nodelet.local/busybox:1
    command: [sh, -c, "while ! rm /out/end-NAME; do sleep 1; done 2> /dev/null"]
    volumeMounts: [{name: out, mountPath: /out}]
`

// testOutage: the node manages its pods during an API server outage, also across an agent restart.
func testOutage(u *clusterClient) {
	names := []string{"steady", "ends"}
	before := map[string]corev1.Pod{}
	for _, name := range names {
		u.apply(strings.ReplaceAll(outagePod, "NAME", name))
	}
	u.kubectl("wait", "--for=condition=Ready", "pods", "--all")
	for _, name := range names {
		before[name] = u.pod(name)
	}

	u.plane.KillAPIServer()
	u.node.kill()
	require.NoError(u.t, os.WriteFile(filepath.Join(u.node.outDir, "end-ends"), nil, 0o600))
	u.node.start()
	u.node.await("ends", "restarted", func(p *corev1.Pod) bool { return restarts(p, "main") == 1 && isReady(p) })
	still := u.node.awaitReady("steady")
	require.Equal(u.t, before["steady"].Status.ContainerStatuses[0].ContainerID, still.Status.ContainerStatuses[0].ContainerID)

	require.NoError(u.t, u.plane.StartAPIServer(u.t.Context()))
	u.kubectl("wait", "--for=jsonpath={.status.containerStatuses[0].restartCount}=1", "pod/ends")
	u.kubectl("wait", "--for=condition=Ready", "pods", "--all")
	u.kubectl("wait", "--for=condition=Ready", "node/edge")
	after := u.pod("steady")
	require.Equal(u.t, containerID(&still, "main"), containerID(&after, "main"))
	require.Zero(u.t, restarts(&after, "main"))
	require.NotContains(u.t, u.kubectl("get", "events"), "Warning")
}
