package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

const volumesPod = `
apiVersion: v1
kind: Pod
metadata: {name: projected, labels: {app: web}}
spec:
  terminationGracePeriodSeconds: 1
  securityContext: {fsGroup: 4242}
  volumes:
  - {name: out, hostPath: {path: OUT}}
  - {name: cm, configMap: {name: settings, defaultMode: 0640}}
  - {name: sec, secret: {secretName: login, items: [{key: password, path: deep/pw, mode: 0400}]}}
  - {name: down, downwardAPI: {items: [{path: labels, fieldRef: {fieldPath: metadata.labels}}, {path: cpu, resourceFieldRef: {containerName: main, resource: limits.memory}}, {path: disk, resourceFieldRef: {containerName: main, resource: limits.ephemeral-storage, divisor: 1Mi}}]}}
  - {name: all, projected: {sources: [{configMap: {name: settings, items: [{key: a, path: x}]}}, {secret: {name: none, optional: true}}, {downwardAPI: {items: [{path: name, fieldRef: {fieldPath: metadata.name}}]}}]}}
  containers:
  - name: main
    image: nodelet.local/busybox:1
    resources: {requests: {ephemeral-storage: 32Mi}, limits: {memory: 64Mi, ephemeral-storage: 64Mi}}
    securityContext: {runAsUser: 1000}
    env: [{name: DISK, valueFrom: {resourceFieldRef: {resource: requests.ephemeral-storage, divisor: 1Mi}}}]
    command: [sh, -c, "trap 'exit 0' TERM; id -G > /out/groups; echo $DISK $(cat /down/disk) > /out/disk; stat -L -c '%a:%u:%g:%n' /cm/a /sec/deep/pw /down/labels /all/x > /out/stat; touch /cm/b 2> /out/denied; while :; do cat /cm/a > /out/a.new; mv /out/a.new /out/a; cat /down/labels > /out/l.new; mv /out/l.new /out/labels; sleep 0.1; done"]
    volumeMounts:
    - {name: out, mountPath: /out}
    - {name: cm, mountPath: /cm}
    - {name: sec, mountPath: /sec}
    - {name: down, mountPath: /down}
    - {name: all, mountPath: /all}
    - {name: cm, mountPath: /one, subPath: a}
`

func settingsConfigMap(value, more string) string {
	return "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: settings}\ndata:\n  a: " + value + "\n" + more
}

// TestRealVolumes: ConfigMap, Secret, downward API and projected volumes wait for missing objects, are updated within
// two seconds, and leak no mounts.
func TestRealVolumes(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		require.NoError(t, os.Chmod(n.outDir, 0o777))
		n.start()
		n.apply("projected", volumesPod)
		n.eventually("the missing ConfigMap is reported", func() bool {
			return n.outputContains("events", "ConfigMap default/settings not found; the pod starts ")
		})
		n.apply("login", "apiVersion: v1\nkind: Secret\nmetadata: {name: login}\nstringData: {password: s3cret}\n")
		n.apply("settings", settingsConfigMap("one", ""))
		p := n.awaitReady("projected")
		n.awaitOutputLines("stat", "640:0:4242:/cm/a", "440:0:4242:/sec/deep/pw", "644:0:4242:/down/labels", "644:0:4242:/all/x")
		require.Contains(t, n.podOutput("groups"), "4242")
		n.awaitOutputLines("disk", "32", "64")
		n.eventually("a container cannot write", func() bool {
			text, err := os.ReadFile(filepath.Join(n.outDir, "denied"))
			return err == nil && strings.Contains(string(text), "Read-only file system")
		})
		n.awaitOutputLines("a", "one")

		began := time.Now()
		n.apply("settings", settingsConfigMap("two", ""))
		n.eventually("the volume is updated", func() bool { return len(n.podOutput("a")) > 0 && n.podOutput("a")[0] == "two" })
		t.Logf("a changed ConfigMap was read in the container after %v", time.Since(began).Round(time.Millisecond))
		require.Less(t, time.Since(began), 10*time.Second, "the target is two seconds on an idle host")
		n.apply("projected", strings.Replace(volumesPod, "app: web", "app: shop", 1))
		n.eventually("the labels are updated", func() bool { return len(n.podOutput("labels")) > 0 && n.podOutput("labels")[0] == `app="shop"` })

		// A change made while the agent is down is applied after its restart. Editing an immutable object or deleting
		// an object leaves the volume unchanged.
		n.kill()
		n.apply("settings", settingsConfigMap("three", "immutable: true\n"))
		n.start()
		n.eventually("the restarted agent updates the volume", func() bool { return len(n.podOutput("a")) > 0 && n.podOutput("a")[0] == "three" })
		n.apply("settings", settingsConfigMap("four", "immutable: true\n"))
		n.eventually("the change is refused", func() bool {
			return n.outputContains("status", "data: Forbidden: the object is immutable")
		})
		n.remove("login")
		n.eventually("the deleted Secret is reported", func() bool {
			return n.outputContains("events", "Secret default/login not found; the volume keeps its current content")
		})
		require.Equal(t, []string{"three"}, n.podOutput("a"))
		require.Equal(t, "main restarted\n", n.output("restart", "projected"))
		n.awaitReady("projected")
		require.Equal(t, p.UID, n.pods()["projected"].UID)

		n.remove("projected")
		n.awaitGone("projected")
		require.NoDirExists(t, filepath.Join(n.dir, "root", "pods", string(p.UID)))
		imageVolumes(n, c)
		requireNoMounts(t, n.dir)
	})
}

const imageVolumePod = `
apiVersion: v1
kind: Pod
metadata: {name: image-volumes}
spec:
  terminationGracePeriodSeconds: 1
  volumes:
  - {name: out, hostPath: {path: OUT}}
  - {name: tools, image: {reference: "nodelet.local/busybox:1", pullPolicy: Never}}
  - {name: none, image: {reference: "127.0.0.1:1/none:1", pullPolicy: IfNotPresent}}
  containers:
  - name: main
    image: nodelet.local/busybox:1
    command: [sh, -c, "trap 'exit 0' TERM; test -x /tools/bin/busybox && test -x /part/busybox && echo seen >> /out/image-volumes; touch /tools/new 2>/dev/null || echo kept >> /out/image-volumes; sleep 100000 & wait"]
    volumeMounts:
    - {name: out, mountPath: /out}
    - {name: tools, mountPath: /tools}
    - {name: tools, mountPath: /part, subPath: bin}
  - name: lacks
    image: nodelet.local/busybox:1
    command: [sleep, "100000"]
    volumeMounts:
    - {name: none, mountPath: /none}
`

// imageVolumes: image volumes are read-only, a failed pull blocks only the container that mounts the image, and the pod
// is rejected if the runtime lacks support.
func imageVolumes(n *node, c *testenv.Containerd) {
	n.t.Helper()
	n.apply("image-volumes", imageVolumePod)
	if c.Flavor() == testenv.Debian {
		n.eventually("the pod is refused", func() bool {
			return strings.Contains(n.podEvents("image-volumes", "FailedCreatePodSandBox"), "spec.volumes[1].image is set, but containerd 1.6")
		})
	} else {
		n.awaitOutputLines("image-volumes", "seen", "kept")
		n.await("image-volumes", "only one container waits for its volume image", func(p *corev1.Pod) bool {
			st := p.Status.ContainerStatuses
			slices.SortFunc(st, func(a, b corev1.ContainerStatus) int { return strings.Compare(b.Name, a.Name) })
			w := st[1].State.Waiting
			return st[0].State.Running != nil && w != nil && w.Reason == "ImagePullBackOff" && strings.Contains(w.Message, `cannot mount volume "none" in container "lacks"`)
		})
	}
	n.remove("image-volumes")
	n.awaitGone("image-volumes")
}

// requireNoMounts fails if something is mounted below a directory.
func requireNoMounts(t *testing.T, dir string) {
	t.Helper()
	table, err := os.ReadFile("/proc/self/mountinfo")
	require.NoError(t, err)
	require.NotContains(t, string(table), dir+"/")
}

// outputContains reports whether a nodelet command succeeds and prints text. It tolerates an agent that is still starting.
func (n *node) outputContains(command, text string) bool {
	out, err := n.command(command, "--run-dir", filepath.Join(n.dir, "run")).CombinedOutput()
	return err == nil && strings.Contains(string(out), text)
}

const mountsPod = `
apiVersion: v1
kind: Pod
metadata: {name: NAME}
spec:
  terminationGracePeriodSeconds: 1
  securityContext: {fsGroup: 4242}
  volumes:
  - {name: out, hostPath: {path: OUT}}
  - {name: e, emptyDir: {sizeLimit: 8Mi, mode: 0750}}
  - {name: tree, hostPath: {path: TREE}}
  initContainers:
  - name: writes
    image: nodelet.local/busybox:1
    command: [sh, -c, "echo \"A='from a file'\" > /e/env"]
    volumeMounts: [{name: e, mountPath: /e}]
  containers:
  - name: main
    image: nodelet.local/busybox:1
    command: [sh, -c, "trap 'exit 0' TERM; touch /logs/x /tree/below/x; stat -c '%a:%u:%g' /e > /out/NAME.stat; ls /e/logs >> /out/NAME.stat; echo \"$A\" | tr ' ' _ >> /out/NAME.stat; touch /tree/below/y 2>/dev/null && echo writable >> /out/NAME.stat; echo end >> /out/NAME.stat; sleep 100000 & wait"]
    env:
    - {name: WHO, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
    - {name: A, valueFrom: {fileKeyRef: {volumeName: e, path: env, key: A}}}
    volumeMounts:
    - {name: out, mountPath: /out}
    - {name: e, mountPath: /e}
    - {name: e, mountPath: /logs, subPathExpr: logs/$(WHO)}
    - {name: tree, mountPath: /tree, readOnly: true, recursiveReadOnly: MODE}
`

// TestRealMounts covers subPathExpr, fileKeyRef, fsGroup and recursiveReadOnly, which is rejected if the runtime lacks
// support.
func TestRealMounts(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		tree := filepath.Join(n.dir, "tree")
		require.NoError(t, os.MkdirAll(filepath.Join(tree, "below"), 0o755))
		require.NoError(t, unix.Mount("tmpfs", filepath.Join(tree, "below"), "tmpfs", 0, ""))
		t.Cleanup(func() { require.NoError(t, unix.Unmount(filepath.Join(tree, "below"), 0)) })
		n.start()
		apply := func(name, mode string) {
			n.apply(name, strings.NewReplacer("NAME", name, "MODE", mode, "TREE", tree).Replace(mountsPod))
		}
		apply("maybe", "IfPossible")
		apply("surely", "Enabled")
		ifPossible := n.awaitReady("maybe")
		mode := func(p corev1.Pod) corev1.RecursiveReadOnlyMode {
			mounts := p.Status.ContainerStatuses[0].VolumeMounts
			require.Equal(t, []any{"out", "/out", false}, []any{mounts[0].Name, mounts[0].MountPath, mounts[0].ReadOnly})
			require.Nil(t, mounts[0].RecursiveReadOnly, "it is writable")
			return *mounts[3].RecursiveReadOnly
		}
		if c.Flavor() == testenv.Debian {
			require.Equal(t, corev1.RecursiveReadOnlyDisabled, mode(ifPossible))
			n.awaitOutputLines("maybe.stat", "2770:0:4242", "maybe", "from_a_file", "writable", "end")
			n.await("surely", "recursiveReadOnly is rejected", func(p *corev1.Pod) bool {
				w := p.Status.ContainerStatuses
				return len(w) > 0 && w[0].State.Waiting != nil && w[0].State.Waiting.Reason == "CreateContainerConfigError" &&
					strings.Contains(w[0].State.Waiting.Message, "recursiveReadOnly Enabled")
			})
		} else {
			require.Equal(t, []corev1.RecursiveReadOnlyMode{"Enabled", "Enabled"}, []corev1.RecursiveReadOnlyMode{mode(ifPossible), mode(n.awaitReady("surely"))})
			n.awaitOutputLines("maybe.stat", "2770:0:4242", "maybe", "from_a_file", "end")
			n.awaitOutputLines("surely.stat", "2770:0:4242", "surely", "from_a_file", "end")
		}
		testRestartOnChange(n)
		testClaimRetention(n)
	})
}

const restartOnChangePod = `
apiVersion: v1
kind: Pod
metadata: {name: NAME, annotations: {nodelet.dev/restart-on-change: "ENABLED"}}
spec:
  terminationGracePeriodSeconds: 1
  volumes:
  - {name: out, hostPath: {path: OUT}}
  - {name: cm, configMap: {name: settings}}
  containers:
  - name: main
    image: nodelet.local/busybox:1
    command: [sh, -c, "trap 'exit 0' TERM; echo $A-$(cat /one) >> /out/NAME; sleep 100000 & wait"]
    env: [{name: A, valueFrom: {configMapKeyRef: {name: settings, key: a}}}]
    volumeMounts:
    - {name: out, mountPath: /out}
    - {name: cm, mountPath: /one, subPath: a}
`

// testRestartOnChange: in a pod that opts in, containers restart when a ConfigMap key that they use changes, even while
// the agent is down.
func testRestartOnChange(n *node) {
	n.t.Helper()
	apply := func(name, on string) {
		n.apply(name, strings.NewReplacer("NAME", name, "ENABLED", on).Replace(restartOnChangePod))
	}
	n.apply("settings", settingsConfigMap("one", ""))
	apply("opted-in", "true")
	apply("opted-out", "false")
	n.awaitReady("opted-in")
	n.awaitReady("opted-out")
	n.awaitOutputLines("opted-in", "one-one")
	n.apply("settings", settingsConfigMap("two", ""))
	n.awaitOutputLines("opted-in", "one-one", "two-two")
	n.kill()
	n.apply("settings", settingsConfigMap("three", ""))
	n.start()
	n.awaitOutputLines("opted-in", "one-one", "two-two", "three-three")
	p := n.awaitReady("opted-in")
	require.Equal(n.t, int32(2), restarts(&p, "main"))
	n.awaitOutputLines("opted-out", "one-one")
	n.apply("settings", settingsConfigMap("three", "  other: unused\n"))
	n.eventually("the new key is projected", func() bool {
		text, err := os.ReadFile(filepath.Join(n.dir, "root", "pods", string(p.UID), "volumes", "kubernetes.io~configmap", "cm", "other"))
		return err == nil && len(text) > 0
	})
	p = n.awaitReady("opted-in")
	require.Equal(n.t, int32(2), restarts(&p, "main"), "an unused key causes no restart")
}

const claimPod = `
apiVersion: v1
kind: Pod
metadata: {name: claim-user}
spec:
  terminationGracePeriodSeconds: 1
  securityContext: {fsGroup: 4242, fsGroupChangePolicy: OnRootMismatch}
  volumes:
  - {name: out, hostPath: {path: OUT}}
  - {name: data, persistentVolumeClaim: {claimName: data}}
  containers:
  - name: main
    image: nodelet.local/busybox:1
    securityContext: {runAsUser: 1000}
    command: [sh, -c, "trap 'exit 0' TERM; echo run >> /data/runs; stat -c '%a:%u:%g' /data >> /out/claim-user; wc -l < /data/runs >> /out/claim-user; sleep 100000 & wait"]
    volumeMounts: [{name: out, mountPath: /out}, {name: data, mountPath: /data}]
`

// testClaimRetention: a pod waits for its claim, and the data outlives pods and the manifest until nodelet claims delete.
func testClaimRetention(n *node) {
	n.t.Helper()
	require.NoError(n.t, os.Chmod(n.outDir, 0o777))
	dir := filepath.Join(n.dir, "root", "claims", "default", "data")
	claim := "apiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {name: data}\nspec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}, storageClassName: fast}\n"
	n.apply("claim-user", claimPod)
	n.eventually("the missing claim is reported", func() bool {
		return n.outputContains("events", "PersistentVolumeClaim default/data not found; the pod starts once it exists")
	})
	n.apply("data", claim)
	n.awaitReady("claim-user")
	n.awaitOutputLines("claim-user", "2777:0:4242", "1")
	n.remove("claim-user")
	n.awaitGone("claim-user")
	require.DirExists(n.t, dir)
	n.apply("claim-user", claimPod)
	n.awaitReady("claim-user")
	n.awaitOutputLines("claim-user", "2777:0:4242", "1", "2777:0:4242", "2")
	n.remove("data")
	n.kill()
	n.start()
	n.awaitReady("claim-user")
	require.Equal(n.t, "main restarted\n", n.output("restart", "claim-user"))
	n.awaitOutputLines("claim-user", "2777:0:4242", "1", "2777:0:4242", "2", "2777:0:4242", "3")
	require.DirExists(n.t, dir)
	n.remove("claim-user")
	n.awaitGone("claim-user")
	require.FileExists(n.t, filepath.Join(dir, "runs"))
	n.output("claims", "delete", "data", "--yes")
	require.NoDirExists(n.t, dir)
}

// TestRealBusyVolume: a host process has a file open in a pod's volume. The replacement pod starts anyway, and the old
// pod's status names the process.
func TestRealBusyVolume(t *testing.T) {
	needs.Isolation(t)
	const manifest = `
apiVersion: v1
kind: Pod
metadata: {name: held}
spec:
  terminationGracePeriodSeconds: 1
  volumes: [{name: fast, emptyDir: {medium: Memory}}]
  containers:
  - {name: main, image: "nodelet.local/busybox:1", command: [sh, -c, "echo x > /fast/file; exec sleep VERSION"], volumeMounts: [{name: fast, mountPath: /fast}]}
`
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		n.start()
		n.apply("held", strings.Replace(manifest, "VERSION", "100001", 1))
		before := n.awaitReady("held")
		path := filepath.Join(n.dir, "root", "pods", string(before.UID), "volumes", "kubernetes.io~empty-dir", "fast", "file")
		n.eventually("the file exists", func() bool { _, err := os.Stat(path); return err == nil })
		holder := exec.CommandContext(t.Context(), "sleep", "100000")
		file, err := os.Open(path)
		require.NoError(t, err)
		holder.Stdin = file
		require.NoError(t, holder.Start())
		require.NoError(t, file.Close())

		n.apply("held", strings.Replace(manifest, "VERSION", "100002", 1))
		var oldPodMessage string
		n.eventually("the new pod is ready while the old one is terminating", func() bool {
			var list corev1.PodList
			if n.get("/pods", &list) != nil || len(list.Items) != 2 {
				return false
			}
			at := slices.IndexFunc(list.Items, func(p corev1.Pod) bool { return p.UID == before.UID })
			oldPodMessage = list.Items[at].Status.Message
			return isReady(&list.Items[1-at]) && oldPodMessage != ""
		})
		require.Contains(t, oldPodMessage, fmt.Sprintf("process %d (sleep)", holder.Process.Pid))
		require.NoError(t, holder.Process.Kill())
		_ = holder.Wait() // it was killed
		n.eventually("the old pod is removed", func() bool { return len(n.pods()) == 1 && n.pods()["held"].UID != before.UID })
	})
}
