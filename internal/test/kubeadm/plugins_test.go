package kubeadm

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/testenv"
)

const driverLog = "/var/lib/csi/log"

// statefulSet is a scenario with the StatefulSet db on a CSI volume.
type statefulSet struct {
	*scenario
	starts int // expected number of lines on its volume
}

// TestPlugins takes a StatefulSet on a CSI volume through crashes of the agent, the driver and the machine, and
// then uses devices.
func TestPlugins(t *testing.T) {
	if *suiteDir == "" {
		t.Skip("run it with make test-storage")
	}
	s := &statefulSet{scenario: newScenario(t, *kubeletPath)}
	_, err := s.Init(s.ctx)
	require.NoError(t, err)
	require.NoError(t, s.Join(s.ctx))
	s.installDriver()
	s.admin("kubectl apply -f /testdata/csi-statefulset.yaml")
	for _, step := range []struct {
		name string
		run  func()
	}{
		{"start", s.awaitStart},
		{"statistics", s.statistics},
		{"pod deletion", s.replacePod},
		{"kill while running", s.killWhileRunning},
		{"kill in each call", s.killInEachCall},
		{"driver restart", s.restartDriver},
		{"failed unpublish", s.failUnpublish},
		{"hung driver", s.hangDriver},
		{"reboot without the API server", s.rebootOffline},
		{"deletion while the agent is down", s.deleteWhileDown},
		{"devices", s.devices},
	} {
		passed := t.Run(step.name, func(t *testing.T) {
			s.T = t
			t.Cleanup(s.describeFailure)
			step.run()
			s.requireNoViolation()
		})
		if s.T = t; !passed {
			return
		}
	}
}

// awaitStart waits for one more start of the container, and checks that the earlier ones are still on the volume.
func (s *statefulSet) awaitStart() {
	s.Helper()
	s.starts++
	s.await(strconv.Itoa(s.starts), "kubectl exec db-0 -- grep -c start /data/starts")
	require.Equal(s, strconv.Itoa(s.starts), s.runOn(s.Worker, "cat /var/lib/csi/volumes/*/starts | wc -l"))
	s.requireInUse()
}

func (s *statefulSet) requireInUse() {
	s.Helper()
	require.Contains(s, s.admin("kubectl get node worker -o jsonpath={.status.volumesInUse}"), "kubernetes.io/csi/test.csi.nodelet.dev^pvc-")
}

func (s *statefulSet) scale(replicas int) {
	s.Helper()
	s.admin("kubectl scale statefulset db --replicas %d", replicas)
}

// awaitRelease waits until the pod is gone and its volume is detached, and checks that nothing of it remains on the node.
func (s *statefulSet) awaitRelease() {
	s.Helper()
	s.await("", "kubectl get pods,volumeattachments -o name; kubectl get node worker -o jsonpath={.status.volumesInUse}")
	require.Empty(s, s.runOn(s.Worker, "grep -e kubernetes.io~csi -e globalmount /proc/mounts || true"))
	require.Empty(s, s.runOn(s.Worker, "find /var/lib/kubelet -name globalmount -o -path '*/kubernetes.io~csi/*'"))
}

// calls returns how often the driver has executed a method.
func (s *statefulSet) calls(method string) string {
	s.Helper()
	return s.runOn(s.Worker, "grep -c 'Node/%s' %s || true", method, driverLog)
}

// duringCall calls trigger, and runs f while the driver has executed the method but not yet responded.
func (s *statefulSet) duringCall(method string, trigger, f func()) {
	s.Helper()
	before := s.calls(method)
	s.runOn(s.Worker, "touch /var/lib/csi/hold-%s", method)
	trigger()
	require.True(s, testenv.Poll(waitTimeout, time.Second, func() bool { return s.calls(method) != before }), "no call of %s", method)
	f()
	s.runOn(s.Worker, "rm /var/lib/csi/hold-%s", method)
}

func (s *statefulSet) killAgent() { s.runOn(s.Worker, "systemctl kill kubelet") }

func (s *statefulSet) statistics() {
	s.await("7.340032e+06", `kubectl get --raw /api/v1/nodes/worker/proxy/metrics |
		awk '/^kubelet_volume_stats_capacity_bytes.*data-db-0/ {print $2}'`)
}

func (s *statefulSet) replacePod() {
	s.admin("kubectl delete pod db-0 --timeout=%s", waitTimeout)
	s.awaitStart()
}

func (s *statefulSet) killWhileRunning() {
	before := s.calls("NodeUn")
	s.killAgent()
	for range 10 { // the restarting agent must not drop the volume, even briefly
		s.requireInUse()
		time.Sleep(500 * time.Millisecond)
	}
	s.await(strconv.Itoa(s.starts), "kubectl exec db-0 -- grep -c start /data/starts")
	require.Equal(s, before, s.calls("NodeUn"))
}

func (s *statefulSet) killInEachCall() {
	up, down := func() { s.scale(1) }, func() { s.scale(0) }
	for _, methods := range [][2]string{{"NodeUnstageVolume", "NodeStageVolume"}, {"NodeUnpublishVolume", "NodePublishVolume"}} {
		s.duringCall(methods[0], down, s.killAgent)
		s.awaitRelease()
		// The next agent finds the mount of a pod that no longer exists.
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

func (s *statefulSet) forceDelete() {
	s.scale(0)
	s.admin("kubectl delete pod db-0 --force --ignore-not-found")
}

func (s *statefulSet) restartDriver() {
	s.admin("kubectl delete pod -n kube-system -l app=csi --timeout=%s", waitTimeout)
	require.Equal(s, strconv.Itoa(s.starts), s.admin("kubectl exec db-0 -- grep -c start /data/starts"))
	s.replacePod()
}

func (s *statefulSet) failUnpublish() {
	s.runOn(s.Worker, "touch /var/lib/csi/fail-NodeUnpublishVolume")
	s.scale(0)
	s.await("fails on request", "kubectl events --for pod/db-0 | grep -om1 'fails on request'")
	require.Equal(s, strconv.Itoa(s.starts), s.runOn(s.Worker, "cat /var/lib/kubelet/pods/*/volumes/kubernetes.io~csi/*/mount/starts | wc -l"))
	s.admin("kubectl get pod db-0")
	s.requireInUse()
	s.runOn(s.Worker, "rm /var/lib/csi/fail-NodeUnpublishVolume")
	s.awaitRelease()
}

func (s *statefulSet) hangDriver() {
	s.duringCall("NodeStageVolume", func() { s.scale(1) }, func() {
		s.admin(`kubectl run other --image=%s --restart=Never --overrides='{"spec":{"nodeName":"worker"}}' -- true
			kubectl wait pod/other --for=jsonpath={.status.phase}=Succeeded --timeout=60s
			kubectl delete pod other --timeout=30s`, testenv.BusyboxImage)
	})
	s.awaitStart()
}

// rebootOffline simulates a reboot without the API server: no processes, no mounts and a new boot ID.
func (s *statefulSet) rebootOffline() {
	s.runOn(s.Worker, "systemctl kill kubelet; systemctl stop kubelet")
	s.removeSandboxes(s.Worker)
	before := s.calls("NodeStageVolume")
	registrations := s.calls("NodeGetInfo")
	s.runOn(s.Worker, `findmnt -rno TARGET | grep ^/var/lib/kubelet/ | sort -ru | xargs -r umount
		cat /proc/sys/kernel/random/uuid > /run/boot_id; mount --bind /run/boot_id /proc/sys/kernel/random/boot_id
		ip route add unreachable %s
		systemctl start kubelet`, s.ControlPlane.Address)
	require.True(s, testenv.Poll(waitTimeout, time.Second, func() bool { return s.calls("NodeGetInfo") != registrations }), "the driver did not start")
	time.Sleep(15 * time.Second) // for a call that must not come
	require.Equal(s, before, s.calls("NodeStageVolume"), "the volume may be attached elsewhere")
	require.Contains(s, s.runOn(s.Worker, "%s status db-0", filepath.Base(*kubeletPath)), "API server")
	s.runOn(s.Worker, "ip route delete unreachable %s", s.ControlPlane.Address)
	s.awaitStart()
}

func (s *statefulSet) deleteWhileDown() {
	s.runOn(s.Worker, "systemctl stop kubelet")
	s.forceDelete()
	s.runOn(s.Worker, "systemctl start kubelet")
	s.awaitRelease()
	s.scale(1)
	s.awaitStart()
}

// devices installs Kubernetes' sample device plug-in, which has two devices, with its own manifest.
func (s *scenario) devices() {
	manifest, err := os.ReadFile(filepath.Join(*suiteDir, "source/test/e2e/testing-manifests/sample-device-plugin/sample-device-plugin.yaml"))
	require.NoError(s, err)
	require.NoError(s, s.ControlPlane.WriteFile(s.ctx, "/tmp/plugin.yaml", string(manifest)))
	image := s.admin("sed -n 's/.*image: //p' /tmp/plugin.yaml")
	require.NoError(s, s.Import(s.ctx, map[string]v1.Image{image: s.programImage(filepath.Join(*suiteDir, "sample-device-plugin"))}))
	s.admin("kubectl apply -f /tmp/plugin.yaml -f /testdata/devices.yaml")

	const (
		allocatable = `kubectl get node worker -o 'jsonpath={.status.allocatable.example\.com/resource}'`
		// The name of the device that each running pod sees.
		seen = `for pod in $(kubectl get pods -l app=devices --field-selector status.phase=Running -o name); do
			kubectl exec $pod -- ls /tmp; done`
	)
	s.await("2", allocatable)
	s.await("Dev-1\nDev-2", seen+" | sort")
	assigned := s.admin(seen)
	s.runOn(s.Worker, "systemctl kill kubelet")
	s.await(assigned, seen)
	s.admin("kubectl delete -f /tmp/plugin.yaml --cascade=foreground --timeout=%s", waitTimeout)
	s.await("0", allocatable)
	// With this file the plug-in does not call kubelet.sock, so the agent has to find its socket in the registry.
	s.runOn(s.Worker, "touch /var/lib/kubelet/device-plugins/DEPRECATION")
	s.admin("sed '/value:/s/device-plugins/plugins_registry/' /tmp/plugin.yaml | kubectl apply -f -")
	s.await("2", allocatable)
	require.Equal(s, assigned, s.admin(seen))

	// The third replica, or the replacement, gets the device that became free.
	s.admin("kubectl delete --timeout=%s $(kubectl get pods -l app=devices --field-selector status.phase=Running -o name | tail -1)", waitTimeout)
	s.await("Dev-1\nDev-2", seen+" | sort")
	require.Empty(s, s.admin("kubectl get pods -l app=devices --field-selector status.phase=Failed -o name"))
}
