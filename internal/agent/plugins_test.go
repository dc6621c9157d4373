package agent

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// The first status of a restarted agent must list a staged volume, although its driver has not registered.
func TestClusterNodeKeepsVolumesInUseAfterRestart(t *testing.T) {
	const name = "kubernetes.io/csi/d^h"
	m := newClusterNode(t)
	record := filepath.Join(m.cfg.RootDirectory, "csi-volumes", fmt.Sprintf("%x.json", sha256.Sum256([]byte(name))))
	require.NoError(t, os.MkdirAll(filepath.Dir(record), 0o700))
	require.NoError(t, os.WriteFile(record, fmt.Appendf(nil,
		`{"driver": "d", "handle": "h", "attachable": true, "staging": {"state": "done", "path": %q}}`, t.TempDir()), 0o600))
	m.api.Create(&corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: m.cfg.NodeName},
		Status:     corev1.NodeStatus{VolumesInUse: []corev1.UniqueVolumeName{name, "kubernetes.io/csi/d^released"}},
	})
	m.start()
	defer m.stop()
	n := m.waitForNode("the first status is written", func(n *corev1.Node) bool { return len(n.Status.Conditions) > 0 })
	require.Equal(t, []corev1.UniqueVolumeName{name}, n.Status.VolumesInUse)
}
