package claimstore

import (
	"bufio"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/pv"
	"nodelet.dev/nodelet/internal/test/unshare"
)

func mountOnHost(t *testing.T, source, target string) (unmount func()) {
	t.Helper()
	require.NoError(t, unix.Mount(source, target, "", unix.MS_BIND, ""))
	return func() { require.NoError(t, unix.Unmount(target, unix.MNT_DETACH)) }
}

// mountInContainer creates a mount that only the mount namespace of another process has.
func mountInContainer(t *testing.T, source, target string) (unmount func()) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "unshare", "--mount", "sh", "-ec", `mount --bind "$0" "$1"; echo; exec cat`, source, target)
	stdin, err := cmd.StdinPipe()
	require.NoError(t, err)
	stdout, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	_, err = bufio.NewReader(stdout).ReadByte()
	require.NoError(t, err)
	return func() {
		require.NoError(t, stdin.Close())
		require.NoError(t, cmd.Wait())
	}
}

func TestDeleteRefusesMountedDirectory(t *testing.T) {
	unshare.Require(t)
	mounts := map[string]func(*testing.T, string, string) func(){"host": mountOnHost, "container": mountInContainer}
	for where, mount := range mounts {
		for _, tt := range []struct {
			name, source string // relative to the namespace, before data is renamed to data.old
			refused      bool
		}{
			{"whole claim", "data", true},
			{"subPath", "data/sub dir", true},
			{"subPath file", "data/sub dir/rows", true},
			{"parent", ".", false},
			{"longer name", "data.old2", false},
		} {
			t.Run(where+"/"+tt.name, func(t *testing.T) {
				// The claims are on a bind mount, so their path differs from that in their file system.
				base := t.TempDir()
				disk, root, target := filepath.Join(base, "disk"), filepath.Join(base, "root"), filepath.Join(base, "target")
				for _, dir := range []string{disk + "/n/data/sub dir", disk + "/n/data.old2", root} {
					require.NoError(t, os.MkdirAll(dir, 0o700))
				}
				require.NoError(t, os.WriteFile(disk+"/n/data/sub dir/rows", nil, 0o600))
				t.Cleanup(mountOnHost(t, disk, root))
				if filepath.Base(tt.source) == "rows" {
					require.NoError(t, os.WriteFile(target, nil, 0o600))
				} else {
					require.NoError(t, os.Mkdir(target, 0o700))
				}
				unmount := mount(t, filepath.Join(root, "n", tt.source), target)

				s, old := newClaimStore(root), pv.Claim{Key: types.NamespacedName{Namespace: "n", Name: "data.old"}}
				require.NoError(t, os.Rename(s.Dir(dataKey), s.Dir(old.Key)))
				require.NoError(t, os.Mkdir(s.Dir(dataKey), 0o700))
				require.NoError(t, s.Delete(pv.Claim{Key: dataKey}), "a new directory with the mounted one's old name can be deleted")
				if tt.refused {
					require.ErrorContains(t, s.Delete(old), s.Dir(old.Key)+` is mounted at "`+target+`" for process `)
					require.NoError(t, s.Sweep(t.Context()))
					require.FileExists(t, s.Dir(old.Key)+"/sub dir/rows")
					unmount()
				} else {
					defer unmount()
				}
				require.NoError(t, s.Delete(old))
				require.NoDirExists(t, s.Dir(old.Key))
			})
		}
	}
}
