package kubelet

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"nodelet.dev/nodelet/internal/test/unshare"
)

func TestFlagsParseLikeTheKubelets(t *testing.T) {
	set := pflag.NewFlagSet("kubelet", pflag.ContinueOnError)
	given := AddFlags(set)
	require.NoError(t, set.Parse(strings.Fields("--max-pods 1 --max_pods=2 --node-labels a=b --node-labels=c=d --register-node -v 3")))
	require.Equal(t, Flags{"max-pods": "2", "node-labels": "a=b,c=d", "register-node": "true", "v": "3"}, given)
}

// TestEveryKubeletFlagIsKnown reads the kubelet's source, so an upgrade of go.mod shows new flags.
func TestEveryKubeletFlagIsKnown(t *testing.T) {
	dir, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "k8s.io/kubernetes").Output()
	require.NoError(t, err)
	source, err := os.ReadFile(filepath.Join(strings.TrimSpace(string(dir)), "cmd/kubelet/app/options/options.go"))
	require.NoError(t, err)
	set := pflag.NewFlagSet("kubelet", pflag.ContinueOnError)
	AddFlags(set)
	theirs := regexp.MustCompile(`fs\.(\w*)Var\(.*?, "([a-z0-9-]+)"`).FindAllStringSubmatch(string(source), -1)
	require.Greater(t, len(theirs), 100)
	for _, m := range theirs {
		ours := set.Lookup(m[2])
		require.NotNil(t, ours, m[2])
		require.Equal(t, m[1] == "Bool", ours.NoOptDefVal != "", m[2])
	}
}

func TestPrepareLeavesTheKubeletsPodsAlone(t *testing.T) {
	root := t.TempDir()
	require.NoError(t, os.MkdirAll(filepath.Join(root, "pods/ours/volumes"), 0o700))
	require.NoError(t, Prepare(root))
	require.DirExists(t, filepath.Join(root, "plugins_registry"))

	require.NoError(t, os.MkdirAll(filepath.Join(root, "pods/theirs/plugins"), 0o700))
	require.ErrorContains(t, Prepare(root), "pods/theirs belongs to a pod of the previous kubelet")
}

func TestPrepareRefusesStagedVolumesOfKubelet(t *testing.T) {
	if !unshare.Test(t, unshare.Mounts) {
		return
	}
	root := t.TempDir()
	staged := filepath.Join(root, "plugins/kubernetes.io/csi/disks/0a1b/globalmount")
	require.NoError(t, os.MkdirAll(staged, 0o700))
	require.NoError(t, Prepare(root))

	require.NoError(t, unix.Mount("tmpfs", staged, "tmpfs", 0, "size=4k"))
	defer func() { require.NoError(t, unix.Unmount(staged, 0)) }()
	require.ErrorContains(t, Prepare(root), staged+" is a CSI volume of the previous kubelet")
	require.NoError(t, os.Mkdir(filepath.Join(root, "csi-volumes"), 0o700))
	require.NoError(t, Prepare(root))
}
