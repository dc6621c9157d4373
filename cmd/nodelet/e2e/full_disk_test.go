package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/host/reserve"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// hogPod repeats a command that fills the disk once /out/go exists.
const hogPod = `
apiVersion: v1
kind: Pod
metadata: {name: hog}
spec:
  terminationGracePeriodSeconds: 1
  volumes: [{name: s, emptyDir: {}}, {name: o, hostPath: {path: OUT}}, {name: d, persistentVolumeClaim: {claimName: data}}]
  containers:
  - name: main
    image: nodelet.local/busybox:1
    command: [sh, -c, 'exec 2>&-; echo kept >/data/file; echo ran >>/out/hog; until [ -e /out/go ]; do sleep 0.1; done;
      while :; do %s; sleep 0.02; done']
    volumeMounts: [{name: s, mountPath: /scratch}, {name: o, mountPath: /out}, {name: d, mountPath: /data}]
`

const hogClaim = `
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
`

const (
	smallExt4  = `mkfs.ext4 -q -b 4096 -N 3000 image 128M >&2 && mount -o loop image disk`
	smallTmpfs = `mount -t tmpfs -o size=128m,nr_inodes=3000 small disk`
)

// newNodeOnSmallDisk returns a node with hogPod. Its state, logs, manifests and containerd share one small file system.
func newNodeOnSmallDisk(t *testing.T, flavor testenv.Flavor, mount, write string) (n *node, c *testenv.Containerd, disk string) {
	t.Helper()
	dir := t.TempDir()
	disk = filepath.Join(dir, "disk")
	shellOutput(t, dir, "mkdir disk && "+mount)
	t.Cleanup(func() { require.NoError(t, unix.Unmount(disk, unix.MNT_DETACH)) })
	c = testenv.ForTest(t, flavor)
	n = newNode(t, binary(t), c.Endpoint())
	t.Cleanup(func() { // the node's own cleanup cannot remove mount points
		n.removeAllPods()
		n.stop()
		require.NoError(t, testenv.UnmountBelow(n.dir))
	})
	n.apply("data", hogClaim)
	n.apply("hog", fmt.Sprintf(hogPod, write))
	require.NoError(t, c.Kill9(t.Context()))
	for _, path := range []string{c.Dir() + "/root", n.dir + "/root", n.dir + "/logs", n.manifests} {
		shellOutput(t, disk, `mkdir -p "$DIR" && to=$(mktemp -d -p .) && cp -a "$DIR/." "$to" && mount --bind "$to" "$DIR"`, "DIR="+path)
	}
	require.NoError(t, c.Restart(t.Context()))
	return n, c, disk
}

// TestRealFullDisk checks that a pod which takes every freed byte or inode can be evicted and deleted.
func TestRealFullDisk(t *testing.T) {
	needs.Isolation(t)
	cases := []struct {
		name, mount, write    string
		evict, restartRuntime bool
	}{
		{"evict ext4 layer", smallExt4, "cat /dev/zero >>/x; dd if=/dev/zero >>/x", true, false}, // only small writes fill the last blocks
		{"evict tmpfs emptyDir", smallTmpfs, "cat /dev/zero >>/scratch/x", true, false},
		{"delete ext4 inodes", smallExt4, "while true >/scratch/f$i; do i=$((i+1)); done", false, false},
		{"delete tmpfs claim", smallTmpfs, "cat /dev/zero >>/data/x", false, false},
		{"delete tmpfs layer after a runtime restart", smallTmpfs, "cat /dev/zero >>/x", false, true},
	}
	for _, flavor := range testenv.Flavors(t) {
		for _, tc := range cases {
			t.Run(string(flavor)+" "+tc.name, func(t *testing.T) {
				t.Parallel()
				n, c, disk := newNodeOnSmallDisk(t, flavor, tc.mount, tc.write)
				root := filepath.Join(n.dir, "root")
				if tc.evict {
					shellOutput(t, n.dir, `sed -i 's/^evictionHard.*/evictionHard: {nodefs.available: 10%}/' `+n.config())
				}
				n.start()
				n.awaitReady("hog")
				n.awaitOutputLines("hog", "ran")
				require.NoError(t, os.WriteFile(filepath.Join(n.outDir, "go"), nil, 0o600))
				n.eventually("the disk is full", func() bool { return reserve.DiskFull(disk) })

				if tc.evict {
					n.await("hog", "evicted", evictedFor("ephemeral-storage"))
				} else {
					out := n.output("delete", "pod/hog", "--config", n.config(), "--root-dir", root, "--static-pod-path", n.manifests)
					require.Contains(t, out, "is out of space or inodes")
				}
				n.kill()
				if tc.restartRuntime {
					require.NoError(t, c.Restart(t.Context()))
				}
				n.start()
				if tc.evict {
					n.await("hog", "still evicted", evictedFor("ephemeral-storage"))
				} else {
					n.awaitGone("hog")
				}
				n.eventually("the disk is free, unless a claim fills it", func() bool {
					fs, err := host.FileSystemOf(disk)
					return err == nil && fs.InodesFree > fs.Inodes/4 && (fs.Free > fs.Total/2) != strings.Contains(tc.write, "/data")
				})
				require.Equal(t, []string{"ran"}, n.podOutput("hog"))
				require.Contains(t, shellOutput(t, root, `find . -name file -exec cat {} +`), "kept")
			})
		}
	}
}

// TestRealDroppedContainer restarts containerd on a full disk while no agent runs. CRI then omits the running container.
func TestRealDroppedContainer(t *testing.T) {
	needs.Isolation(t)
	for _, flavor := range testenv.Flavors(t) {
		t.Run(string(flavor), func(t *testing.T) {
			t.Parallel()
			n, c, disk := newNodeOnSmallDisk(t, flavor, smallTmpfs, "true")
			n.start()
			p := n.awaitReady("hog")
			pid := pidOf(t, c, containerID(&p, "main"))
			n.awaitOutputLines("hog", "ran")
			n.stop()
			require.NoError(t, c.Kill9(t.Context()))
			shellOutput(t, disk, "! cat /dev/zero >foreign")
			require.NoError(t, c.Restart(t.Context()))
			shellOutput(t, disk, "rm foreign")
			require.DirExists(t, "/proc/"+pid)
			n.start()
			n.awaitOutputLines("hog", "ran", "ran")
			require.NoDirExists(t, "/proc/"+pid, "the old container must exit before its replacement uses the claim")
		})
	}
}
