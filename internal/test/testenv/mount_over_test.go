package testenv

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/unshare"
)

func TestRealMountOverKeepsCheckout(t *testing.T) {
	needs.Isolation(t)
	if !unshare.Test(t, unshare.Mounts) {
		return
	}
	for name, tc := range map[string]struct{ checkout, link, workDir string }{
		"below the target":       {"tmp/clone", "link", "tmp/clone"},
		"elsewhere":              {"home/clone", "link", "home/clone"},
		"link into the target":   {"tmp/clone", "link", "link"},
		"link out of the target": {"home/clone", "tmp/link", "tmp/link"},
	} {
		t.Run(name, func(t *testing.T) {
			dir, source := t.TempDir(), t.TempDir()
			checkout, target := filepath.Join(dir, tc.checkout), filepath.Join(dir, "tmp")
			require.NoError(t, os.MkdirAll(target+"/hidden", 0o755))
			require.NoError(t, os.MkdirAll(checkout+"/package", 0o755))
			require.NoError(t, os.WriteFile(checkout+"/go.mod", []byte("module nodelet.dev/nodelet\n"), 0o644))
			require.NoError(t, os.Symlink(checkout, filepath.Join(dir, tc.link)))
			t.Chdir(filepath.Join(dir, tc.workDir, "package"))

			MountOver(t, source, target)
			defer func() { require.NoError(t, unix.Unmount(target, unix.MNT_DETACH)) }()
			require.NoDirExists(t, target+"/hidden")
			root, err := repoRoot()
			require.NoError(t, err)
			require.DirExists(t, root+"/package")
		})
	}
}
