package agent

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/test/needs"
)

func nodeReady(n *corev1.Node) bool {
	return slices.ContainsFunc(n.Status.Conditions, func(c corev1.NodeCondition) bool {
		return c.Type == corev1.NodeReady && c.Status == corev1.ConditionTrue
	})
}

func TestClusterNodeKeepsAdmittedPodsAfterOfflineReboot(t *testing.T) {
	needs.Long(t)
	m := newClusterNode(t)
	m.start()
	n := m.waitForNode("the node is ready", nodeReady)
	dongles := corev1.ResourceList{"example.com/dongle": resource.MustParse("1")}
	m.api.Update(n, func() {
		n.Labels["disk"] = "ssd"
		n.Status.Capacity["example.com/dongle"], n.Status.Allocatable["example.com/dongle"] = resource.MustParse("1"), resource.MustParse("1")
	})
	web := newPod("web")
	web.Spec.NodeSelector, web.Spec.Containers[0].Resources.Limits = map[string]string{"disk": "ssd"}, dongles
	m.createBoundPod(web)
	m.eventually("the pod runs", func() string { return m.clusterMismatch(1) })

	m.api.Stop()
	m.stop()
	m.cri.Reboot()
	require.NoError(t, m.cri.Resume())
	m.start()
	defer m.stop()
	m.eventually("the pod runs again", func() string { return m.statusMismatch(map[string]string{"web": "app:1"}) })
}

func TestClusterNodePassesPodCIDRsToRuntime(t *testing.T) {
	needs.Long(t)
	m := newClusterNode(t)
	m.api.Create(&corev1.Node{
		Name: m.cfg.NodeName, Spec: corev1.NodeSpec{PodCIDRs: []string{"10.244.1.0/24", "fd00:1::/64"}},
	})
	m.start()
	defer m.stop()
	var sent []string
	m.eventually("the runtime is called", func() string {
		for _, c := range m.cri.Calls() {
			if r, ok := c.Request.(*runtimeapi.UpdateRuntimeConfigRequest); ok {
				sent = append(sent, r.GetRuntimeConfig().GetNetworkConfig().GetPodCidr())
			}
		}
		if sent == nil {
			return "no call"
		}
		return ""
	})
	require.Equal(t, []string{"10.244.1.0/24,fd00:1::/64"}, sent)
}

func TestClusterNodeReportsDrainImmediately(t *testing.T) {
	needs.Long(t)
	m := newClusterNode(t)
	m.start()
	defer m.stop()
	m.waitForNode("the node is ready", nodeReady)
	began := time.Now()
	require.NoError(t, m.a.Drain(t.Context()))
	m.waitForNode("the node is not ready", func(n *corev1.Node) bool { return !nodeReady(n) })
	require.Less(t, time.Since(began), 8*time.Second, "the periodic update comes after 10 s")
}

// The first status of a restarted agent must list a staged volume, although its driver has not registered.
func TestClusterNodeKeepsVolumesInUseAfterRestart(t *testing.T) {
	needs.Long(t)
	const name = "kubernetes.io/csi/d^h"
	m := newClusterNode(t)
	record := filepath.Join(m.cfg.RootDirectory, "csi-volumes", fmt.Sprintf("%x.json", sha256.Sum256([]byte(name))))
	require.NoError(t, os.MkdirAll(filepath.Dir(record), 0o700))
	require.NoError(t, os.WriteFile(record, fmt.Appendf(nil,
		`{"driver": "d", "handle": "h", "attachable": true, "staging": {"state": "done", "path": %q}}`, t.TempDir()), 0o600))
	m.api.Create(&corev1.Node{
		Name:   m.cfg.NodeName,
		Status: corev1.NodeStatus{VolumesInUse: []corev1.UniqueVolumeName{name, "kubernetes.io/csi/d^released"}},
	})
	m.start()
	defer m.stop()
	n := m.waitForNode("the first status is written", func(n *corev1.Node) bool { return len(n.Status.Conditions) > 0 })
	require.Equal(t, []corev1.UniqueVolumeName{name}, n.Status.VolumesInUse)
}
