package kubeadm

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/testenv"
)

const driverLog = "/var/lib/csi/log"

// csiFixture is a test cluster that runs the StatefulSet "db" on a CSI volume.
type csiFixture struct {
	*testCluster
	starts int // expected container starts; each appends a line to a file on the volume
}

// TestPlugins checks that a StatefulSet on a CSI volume survives agent crashes, driver restarts and a reboot, and then
// tests a device plug-in.
func TestPlugins(t *testing.T) {
	if *suiteDir == "" {
		t.Skip("run it with make test-conformance SPECS=storage")
	}
	s := &csiFixture{testCluster: newTestCluster(t, *kubeletPath)}
	_, err := s.Init(s.ctx)
	require.NoError(t, err)
	require.NoError(t, s.Join(s.ctx))
	s.installDriver()
	s.runAsAdmin("kubectl apply -f /testdata/csi-statefulset.yaml")
	for _, step := range []struct {
		name string
		run  func()
	}{
		{"start", s.awaitStart},
		{"volume stats", s.statistics},
		{"pod deletion", s.replacePod},
		{"agent killed while the pod runs", s.killWhileRunning},
		{"agent killed during each CSI call", s.killDuringEachCSICall},
		{"driver restart", s.restartDriver},
		{"failed unpublish", s.failUnpublish},
		{"hung driver", s.hangDriver},
		{"reboot without the API server", s.rebootOffline},
		{"deletion while the agent is down", s.deleteWhileDown},
		{"example of the guide", s.guideExample},
		{"devices", s.devices},
	} {
		passed := t.Run(step.name, func(t *testing.T) {
			s.T = t
			t.Cleanup(s.describeFailure)
			step.run()
			s.requireNoViolation()
		})
		s.T = t
		if !passed {
			return
		}
	}
}

// awaitStart waits until the container has started once more, and checks that the volume still has the lines of earlier
// starts.
func (s *csiFixture) awaitStart() {
	s.Helper()
	s.starts++
	s.await(strconv.Itoa(s.starts), "kubectl exec db-0 -- grep -c start /data/starts")
	require.Equal(s, strconv.Itoa(s.starts), s.runOn(s.Worker, "cat /var/lib/csi/volumes/*/starts | wc -l"))
	s.requireInUse()
}

func (s *csiFixture) requireInUse() {
	s.Helper()
	require.Contains(s, s.runAsAdmin("kubectl get node worker -o jsonpath={.status.volumesInUse}"), "kubernetes.io/csi/test.csi.nodelet.dev^pvc-")
}

func (s *csiFixture) scale(replicas int) {
	s.Helper()
	s.runAsAdmin("kubectl scale statefulset db --replicas %d", replicas)
}

// awaitRelease waits until the pod is gone and its volume is detached, and checks that nothing of it remains on the node.
func (s *csiFixture) awaitRelease() {
	s.Helper()
	s.await("", "kubectl get pods,volumeattachments -o name; kubectl get node worker -o jsonpath={.status.volumesInUse}")
	require.Empty(s, s.runOn(s.Worker, "grep -e kubernetes.io~csi -e globalmount /proc/mounts || true"))
	require.Empty(s, s.runOn(s.Worker, "find /var/lib/kubelet -name globalmount -o -path '*/kubernetes.io~csi/*'"))
}

// calls returns how often the driver has executed a method.
func (s *csiFixture) calls(method string) string {
	s.Helper()
	return s.runOn(s.Worker, "grep -c 'Node/%s' %s || true", method, driverLog)
}

// duringCall calls trigger, and runs f while the driver has executed the method but not yet responded.
func (s *csiFixture) duringCall(method string, trigger, f func()) {
	s.Helper()
	before := s.calls(method)
	s.runOn(s.Worker, "touch /var/lib/csi/hold-%s", method)
	trigger()
	require.True(s, testenv.Poll(waitTimeout, time.Second, func() bool { return s.calls(method) != before }), "no call of %s", method)
	f()
	s.runOn(s.Worker, "rm /var/lib/csi/hold-%s", method)
}

func (s *csiFixture) killAgent() { s.runOn(s.Worker, "systemctl kill kubelet") }

func (s *csiFixture) statistics() {
	s.await("7.340032e+06", `kubectl get --raw /api/v1/nodes/worker/proxy/metrics |
		awk '/^kubelet_volume_stats_capacity_bytes.*data-db-0/ {print $2}'`)
}

func (s *csiFixture) replacePod() {
	s.runAsAdmin("kubectl delete pod db-0 --timeout=%s", waitTimeout)
	s.awaitStart()
}

func (s *csiFixture) killWhileRunning() {
	before := s.calls("NodeUn")
	s.killAgent()
	for range 10 { // the restarting agent must not drop the volume, even briefly
		s.requireInUse()
		time.Sleep(500 * time.Millisecond)
	}
	s.await(strconv.Itoa(s.starts), "kubectl exec db-0 -- grep -c start /data/starts")
	require.Equal(s, before, s.calls("NodeUn"))
}

func (s *csiFixture) killDuringEachCSICall() {
	up, down := func() { s.scale(1) }, func() { s.scale(0) }
	for _, methods := range [][2]string{{"NodeUnstageVolume", "NodeStageVolume"}, {"NodeUnpublishVolume", "NodePublishVolume"}} {
		s.duringCall(methods[0], down, s.killAgent)
		s.awaitRelease()
		// The restarted agent must clean up the mount of a deleted pod.
		s.duringCall(methods[1], up, func() {
			s.runOn(s.Worker, "systemctl kill kubelet; systemctl stop kubelet")
			s.forceDelete()
		})
		s.runOn(s.Worker, "systemctl start kubelet")
		s.awaitRelease()
		s.duringCall(methods[1], up, s.killAgent)
		s.awaitStart()
	}
}

func (s *csiFixture) forceDelete() {
	s.scale(0)
	s.runAsAdmin("kubectl delete pod db-0 --force --ignore-not-found")
}

func (s *csiFixture) restartDriver() {
	s.runAsAdmin("kubectl delete pod -n kube-system -l app=csi --timeout=%s", waitTimeout)
	require.Equal(s, strconv.Itoa(s.starts), s.runAsAdmin("kubectl exec db-0 -- grep -c start /data/starts"))
	s.replacePod()
}

func (s *csiFixture) failUnpublish() {
	s.runOn(s.Worker, "touch /var/lib/csi/fail-NodeUnpublishVolume")
	s.scale(0)
	s.await("fails on request", "kubectl events --for pod/db-0 | grep -om1 'fails on request'")
	require.Equal(s, strconv.Itoa(s.starts), s.runOn(s.Worker, "cat /var/lib/kubelet/pods/*/volumes/kubernetes.io~csi/*/mount/starts | wc -l"))
	s.runAsAdmin("kubectl get pod db-0")
	s.requireInUse()
	s.runOn(s.Worker, "rm /var/lib/csi/fail-NodeUnpublishVolume")
	s.awaitRelease()
}

func (s *csiFixture) hangDriver() {
	s.duringCall("NodeStageVolume", func() { s.scale(1) }, func() {
		s.runAsAdmin(`kubectl run other --image=%s --restart=Never --overrides='{"spec":{"nodeName":"worker"}}' -- true
			kubectl wait pod/other --for=jsonpath={.status.phase}=Succeeded --timeout=60s
			kubectl delete pod other --timeout=30s`, testenv.BusyboxImage)
	})
	s.awaitStart()
}

// rebootOffline simulates a reboot without the API server: no processes, no mounts and a new boot ID.
func (s *csiFixture) rebootOffline() {
	s.runOn(s.Worker, "systemctl kill kubelet; systemctl stop kubelet")
	s.removeSandboxes(s.Worker)
	before := s.calls("NodeStageVolume")
	registrations := s.calls("NodeGetInfo")
	s.runOn(s.Worker, `findmnt -rno TARGET | grep ^/var/lib/kubelet/ | sort -ru | xargs -r umount
		cat /proc/sys/kernel/random/uuid > /run/boot_id; mount --bind /run/boot_id /proc/sys/kernel/random/boot_id
		ip route add unreachable %s
		systemctl start kubelet`, s.ControlPlane.Address)
	require.True(s, testenv.Poll(waitTimeout, time.Second, func() bool { return s.calls("NodeGetInfo") != registrations }), "the driver did not start")
	time.Sleep(15 * time.Second) // allow time for an unexpected NodeStageVolume call
	require.Equal(s, before, s.calls("NodeStageVolume"), "the volume may be attached elsewhere")
	require.Contains(s, s.runOn(s.Worker, "%s status db-0", filepath.Base(*kubeletPath)), "API server")
	s.runOn(s.Worker, "ip route delete unreachable %s", s.ControlPlane.Address)
	s.awaitStart()
}

func (s *csiFixture) deleteWhileDown() {
	s.runOn(s.Worker, "systemctl stop kubelet")
	s.forceDelete()
	s.runOn(s.Worker, "systemctl start kubelet")
	s.awaitRelease()
	s.scale(1)
	s.awaitStart()
}

func (s *csiFixture) guideExample() {
	guide, err := os.ReadFile("../../../docs/csi.md")
	require.NoError(s, err)
	_, rest, _ := strings.Cut(string(guide), "```yaml\n")
	manifest, _, _ := strings.Cut(rest, "```")
	require.NoError(s, s.ControlPlane.WriteFile(s.ctx, "/tmp/notes.yaml", strings.ReplaceAll(manifest, "busybox:1.37", testenv.BusyboxImage)))
	s.runAsAdmin("kubectl apply -f /tmp/notes.yaml")
	s.await("Succeeded", "kubectl get pod notes -o jsonpath={.status.phase}")
	s.runOn(s.Worker, "ls /var/lib/csi/volumes/*/note")
}

// devices installs Kubernetes' sample device plug-in, which has two devices, with its own manifest.
func (s *testCluster) devices() {
	manifest, err := os.ReadFile(filepath.Join(*suiteDir, "source/test/e2e/testing-manifests/sample-device-plugin/sample-device-plugin.yaml"))
	require.NoError(s, err)
	require.NoError(s, s.ControlPlane.WriteFile(s.ctx, "/tmp/plugin.yaml", string(manifest)))
	image := s.runAsAdmin("sed -n 's/.*image: //p' /tmp/plugin.yaml")
	require.NoError(s, s.Import(s.ctx, map[string]v1.Image{image: s.programImage(filepath.Join(*suiteDir, "sample-device-plugin"))}))
	s.runAsAdmin("kubectl apply -f /tmp/plugin.yaml -f /testdata/devices.yaml")

	const (
		allocatable = `kubectl get node worker -o 'jsonpath={.status.allocatable.example\.com/resource}'`
		// The name of the device that each running pod sees.
		listDevices = `for pod in $(kubectl get pods -l app=devices --field-selector status.phase=Running -o name); do
			kubectl exec $pod -- ls /tmp; done`
	)
	s.await("2", allocatable)
	s.await("Dev-1\nDev-2", listDevices+" | sort")
	assigned := s.runAsAdmin(listDevices)
	s.runOn(s.Worker, "systemctl kill kubelet")
	s.await(assigned, listDevices)
	s.runAsAdmin("kubectl delete -f /tmp/plugin.yaml --cascade=foreground --timeout=%s", waitTimeout)
	s.await("0", allocatable)
	// With this file the plug-in does not call kubelet.sock, so the agent has to find its socket in the registry.
	s.runOn(s.Worker, "touch /var/lib/kubelet/device-plugins/DEPRECATION")
	s.runAsAdmin("sed '/value:/s/device-plugins/plugins_registry/' /tmp/plugin.yaml | kubectl apply -f -")
	s.await("2", allocatable)
	require.Equal(s, assigned, s.runAsAdmin(listDevices))

	// The third replica, or the replacement, gets the device that became free.
	s.runAsAdmin("kubectl delete --timeout=%s $(kubectl get pods -l app=devices --field-selector status.phase=Running -o name | tail -1)", waitTimeout)
	s.await("Dev-1\nDev-2", listDevices+" | sort")
	require.Empty(s, s.runAsAdmin("kubectl get pods -l app=devices --field-selector status.phase=Failed -o name"))
}
