package kubeadm

import (
	"path/filepath"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/testenv"
)

const (
	// storageSpecs leaves out the groups of CSI Mock that test only the control plane or a sidecar.
	storageSpecs = `External Storage|CSI Mock (fsgroup|workload info|volume (attach|expansion|fsgroup|limit|node stage|service account))`
	// storageLabels leaves out what needs SSH, snapshots, SELinux, Windows, alpha features or the whole cluster.
	storageLabels = "!Disruptive && !Serial && Feature: isEmpty"
	// racingSpec must replace a CSIDriver object before the node begins to mount; see internal/test/conformance/README.md.
	racingSpec = "[sig-storage] CSI Mock volume attach When CSIDriver AttachRequired changes from true to false " +
		"should cleanup VolumeAttachment properly [Slow]"
)

// TestStorageSpecs runs Kubernetes' CSI specs.
func TestStorageSpecs(t *testing.T) {
	if *suiteDir == "" {
		t.Skip("run it with make test-conformance SPECS=storage")
	}
	focus := "(?:" + storageSpecs + ").*(?:" + *specFocus + ")"
	nodeletResults, kubeletResults := runSuite(t, focus, func(s *testCluster, focus string) map[string]specResult {
		s.installDriver()
		selection := []string{"--label-filter", storageLabels, "--focus", focus}
		results := s.runSpecs(selection, "--storage.testdriver", "/testdata/csi-capabilities.yaml")
		s.requireNoViolation()
		return results
	})
	for name, v := range nodeletResults {
		if v.State == "skipped" && kubeletResults[name].State == "skipped" { // a pattern that the driver does not support
			delete(nodeletResults, name)
		}
	}
	compare(t, nodeletResults, kubeletResults, "storage.tsv", racingSpec)
}

// installDriver starts the test driver. Its images have the names that the suite's own manifests use.
func (s *testCluster) installDriver() {
	s.Helper()
	busybox, err := testenv.Busybox(s.ctx, "1.36.1-1")
	require.NoError(s, err)
	images := map[string]v1.Image{suiteRegistry + "/" + suitePrefix + "busybox:1.36.1-1": busybox}
	for name, program := range map[string]string{
		"hostpathplugin:v1.17.1":            "csidriver",
		"csi-node-driver-registrar:v2.17.0": "csi-node-driver-registrar",
		"csi-provisioner:v6.3.0":            "csi-provisioner",
		"csi-attacher:v4.12.0":              "csi-attacher",
		"csi-resizer:v2.2.0":                "csi-resizer",
	} {
		images[suiteRegistry+"/sig-storage/"+name] = s.programImage(filepath.Join(*suiteDir, program))
	}
	require.NoError(s, s.Import(s.ctx, images))
	s.copyTestdata()
	s.runAsAdmin("kubectl apply -f /testdata/csi.yaml")
	s.await("test.csi.nodelet.dev", "kubectl get csinode worker -o jsonpath={.spec.drivers[*].name}")
}

// programImage returns an image that runs a program.
func (s *testCluster) programImage(path string) v1.Image {
	s.Helper()
	image, err := testenv.ImageWithPrograms(s.ctx, "1", path)
	require.NoError(s, err)
	image, err = mutate.Config(image, v1.Config{Entrypoint: []string{"/usr/local/bin/" + filepath.Base(path)}})
	require.NoError(s, err)
	return image
}

// requireNoViolation checks that the test driver received no call in a forbidden order.
func (s *testCluster) requireNoViolation() {
	s.Helper()
	require.Empty(s, s.runOn(s.Worker, "grep VIOLATION %s || true", driverLog))
}
