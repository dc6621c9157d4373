package source

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/objects"
)

func setManifest(name, container, image string) string {
	return fmt.Sprintf(`apiVersion: apps.kruise.io/v1beta1
kind: SidecarSet
metadata: {name: %s}
spec:
  selector: {matchLabels: {app: web}}
  containers:
  - {name: %s, image: %q}
`, name, container, image)
}

// waitForImages waits for an update whose SidecarSets have the given images, keyed by name.
func waitForImages(t *testing.T, out <-chan objects.Set, want map[string]string) objects.Set {
	t.Helper()
	for {
		s := <-out
		got := map[string]string{}
		for _, set := range s.SidecarSets {
			got[set.Name] = set.Spec.Containers[0].Image
		}
		if fmt.Sprint(got) == fmt.Sprint(want) {
			return s
		}
	}
}

// TestSidecarSetsOfFiles covers last good versions and duplicate names.
func TestSidecarSetsOfFiles(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "mesh.yaml")
	write(t, file, setManifest("mesh", "proxy", "v1"))
	out := start(t, &File{Path: dir})
	waitForImages(t, out, map[string]string{"mesh": "v1"})

	write(t, file, setManifest("mesh", "proxy", " v2"))
	s := waitForUpdate(t, out, "!Invalid(kept)")
	require.Equal(t, file+`: cannot accept SidecarSet mesh at line 7: spec.containers[0].image: Invalid value: " v2": must not have leading or trailing whitespace; the last good version stays in force`, s.Problems[0].Message)
	require.Equal(t, types.NamespacedName{Name: "mesh"}, s.Problems[0].Object)
	require.Equal(t, "v1", s.SidecarSets[0].Spec.Containers[0].Image)

	write(t, file, "apiVersion: apps.kruise.io/v1beta1\nkind: SidecarSet\nmetadata: {name: mesh, namespace: x}\nspec: {containres: []}\n")
	s = waitForUpdate(t, out, "!UnknownField(kept)")
	require.Len(t, s.SidecarSets, 1)

	write(t, file, setManifest("mesh", "proxy", "v3"))
	waitForImages(t, out, map[string]string{"mesh": "v3"})
	write(t, filepath.Join(dir, "a.yaml"), setManifest("mesh", "proxy", "v4"))
	s = waitForUpdate(t, out, "!Duplicate")
	require.Equal(t, "v3", s.SidecarSets[0].Spec.Containers[0].Image)
	require.Equal(t, "cannot use SidecarSet mesh of "+filepath.Join(dir, "a.yaml")+": "+file+" already defines it; remove or rename one of them", s.Problems[0].Message)
	require.NoError(t, os.Remove(file))
	waitForImages(t, out, map[string]string{"mesh": "v4"})
}
