package csi

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/kubernetes/test/e2e/storage/drivers/csi-test/mock/service"
)

func TestKubeletMetadata(t *testing.T) {
	const identity = `"driverName": "mock.example.com", "volumeHandle": "1"`
	target := identity + `, "specVolID": "pv-1", "nodeName": "edge", "attachmentID": "csi-` + digest("1mock.example.comedge") + `"`
	for mode, files := range map[corev1.PersistentVolumeMode]map[string]string{
		corev1.PersistentVolumeFilesystem: {
			"pods/a/volumes/kubernetes.io~csi/pv-1":                     target + `, "volumeLifecycleMode": "Persistent"`,
			"plugins/kubernetes.io/csi/mock.example.com/" + digest("1"): identity,
		},
		corev1.PersistentVolumeBlock: {"plugins/kubernetes.io/csi/volumeDevices/pv-1/data": target},
	} {
		run(t, service.Config{}, func(n *node) {
			n.pv.VolumeMode = &mode
			n.publish(claimRequest("a", "1"))
			n.publish(claimRequest("b", "1"))
			require.NoError(n.t, n.Unpublish(n.t.Context(), "b"))
			for range 2 { // the second iteration checks the metadata restored after an upgrade
				for dir, want := range files {
					path := filepath.Join(n.root, dir, "vol_data.json")
					text, err := os.ReadFile(path)
					require.NoError(n.t, errors.Join(err, os.Remove(path)))
					require.JSONEq(n.t, "{"+want+"}", string(text))
				}
				link := n.root + "/pods/a/volumeDevices/kubernetes.io~csi/pv-1"
				if mode == corev1.PersistentVolumeBlock {
					device, err := os.Readlink(link)
					require.NoError(n.t, errors.Join(err, os.Remove(link)))
					require.Equal(n.t, n.root+"/plugins/kubernetes.io/csi/volumeDevices/publish/pv-1/a", device)
				}
				n.restart()
			}
			n.register()
			n.remove("a")
			for dir := range files {
				require.NoDirExists(n.t, filepath.Join(n.root, dir))
			}
		})
	}
}
