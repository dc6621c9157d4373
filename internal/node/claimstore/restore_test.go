package claimstore

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/apis/pv"
	"nodelet.dev/nodelet/internal/host/filetree"
	"nodelet.dev/nodelet/internal/node/hostpaths"
	"nodelet.dev/nodelet/internal/test/fakenfs"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/unshare"
)

// transferFixture has a claim whose file "version" says "new", and an archive from when it said "old".
type transferFixture struct {
	*copyFixture
	location claims.Location
	archive  string
}

func newTransferFixture(t *testing.T) *transferFixture {
	t.Helper()
	f := &transferFixture{copyFixture: newCopyFixture(t, t.TempDir()), archive: filepath.Join(t.TempDir(), "data.tgz")}
	var err error
	f.location, err = f.Locate(dataKey)
	require.NoError(t, err)
	require.NoError(t, f.export(f.archive))
	f.write(f.claim, "new")
	return f
}

func (f *transferFixture) export(file string) error {
	_, err := Export(f.Context(), f.location, file)
	return err
}

func (f *transferFixture) restoreFrom(source string) error {
	_, err := Restore(f.Context(), f.location, source)
	return err
}

// shell runs a script in a new directory, which it returns. CLAIM and ARCHIVE are set.
func (f *transferFixture) shell(script string) string {
	f.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir, cmd.Env = f.TempDir(), append(os.Environ(), "CLAIM="+f.claim, "ARCHIVE="+f.archive)
	out, err := cmd.CombinedOutput()
	require.NoError(f, err, string(out))
	return cmd.Dir
}

// mountDisk moves the claim to a PersistentVolume that is a new file system of 1 MiB.
func (f *transferFixture) mountDisk() string {
	disk := f.TempDir()
	require.NoError(f, unix.Mount("tmpfs", disk, "tmpfs", 0, "size=1m"))
	f.Cleanup(func() { _ = unix.Unmount(disk, unix.MNT_DETACH) })
	require.NoError(f, os.Mkdir(filepath.Join(disk, "lost+found"), 0o700))
	f.location.Volume = pv.Volume{Name: "disk", Path: disk, Type: pv.TypeLocal}
	return disk
}

func entriesOf(t *testing.T, dir string) (names []string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

// describeTree returns everything that a copy keeps, by path.
func describeTree(t *testing.T, root string) map[string]string {
	t.Helper()
	out := map[string]string{}
	require.NoError(t, filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		var s syscall.Stat_t
		require.NoError(t, syscall.Lstat(path, &s))
		require.Less(t, s.Blocks, int64(1000), path)
		link, _ := os.Readlink(path)
		text := fmt.Append(nil, s.Mode, s.Uid, s.Gid, s.Nlink, s.Mtim, s.Rdev, s.Size, link)
		for _, name := range []string{"user.tag", "trusted.tag", "security.capability", "system.posix_acl_access", "system.posix_acl_default"} {
			value := make([]byte, 100)
			size, _ := unix.Lgetxattr(path, name, value)
			text = fmt.Appendf(text, " %s=%x", name, value[:max(size, 0)])
		}
		out[path[len(root):]] = string(text)
		return err
	}))
	return out
}

func TestRestoreKeepsAllThatACopyKeeps(t *testing.T) {
	needs.Root(t)
	unshare.Require(t)
	f := newTransferFixture(t)
	f.shell(`cd $CLAIM; ln version './-hard link'; ln -s /etc link; mkfifo pipe; mkdir dir; touch dir/plain "$(printf 'new\nline\377')"
		truncate -s 1G version; chown 999:998 . version; chmod 2750 . version`)
	const acl = "02000000" + "01000700ffffffff" + "02000500e7030000" + "04000500ffffffff" + "10000500ffffffff" + "20000000ffffffff"
	for _, x := range [][3]string{
		{"version", "user.tag", "00ff"},
		{"version", "trusted.tag", "01"},
		{"version", "system.posix_acl_access", acl},
		{"version", "security.capability", "0100000200040000000000000000000000000000"},
		{"dir", "system.posix_acl_default", acl},
		{".", "system.posix_acl_default", acl},
		{"..", "system.posix_acl_default", acl},
	} {
		value, _ := hex.DecodeString(x[2])
		require.NoError(t, unix.Setxattr(filepath.Join(f.claim, x[0]), x[1], value, 0), x)
	}
	require.NoError(t, os.Chtimes(filepath.Join(f.claim, "version"), time.Time{}, time.Now().Add(time.Hour)))
	want := describeTree(t, f.claim)

	t.Setenv("TAR_OPTIONS", "--exclude=version")
	t.Setenv("GZIP", "-9")
	plain := filepath.Join(t.TempDir(), "with: colon.tar")
	require.NoError(t, f.export(f.archive))
	require.NoError(t, f.export(plain))
	require.Empty(t, f.run(claims.Copy).Failure)
	for _, source := range []string{f.archive, plain, f.copied} {
		require.NoError(t, f.restoreFrom(source))
		require.Equal(t, want, describeTree(t, f.claim), source)
	}
	require.Len(t, entriesOf(t, filepath.Dir(f.claim)), 5, "the claim, its copy, and three times displaced data")
	info, err := os.Stat(f.archive)
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o600), info.Mode())
}

func TestRestoreAcceptsOnlyACompleteClaim(t *testing.T) {
	unshare.Require(t)
	for script, want := range map[string]string{
		"mkdir -p n/data; printf old > n/data/version; tar -czf x n/data":                    "",
		"mkdir d; printf old > d/version; tar -C d -b 1 -cf x .":                             "",
		"mkdir d; printf old > d/version; tar -C d -b 2048 -cf x .":                          "",
		"mkdir d; printf old > d/version; touch 'd/: ** Block of NULs **'; tar -C d -cf x .": "",
		"gzip -d < $ARCHIVE > y; (head -c 1k y | gzip; tail -c +1025 y | gzip) > x":          "",
		"gzip -d < $ARCHIVE | head -c 1536 | gzip > x":                                       "is cut off",
		"touch a; tar -b 1 -cf y --no-recursion . ./a; head -c -512 y > x":                   "is cut off",
		"gzip -d < $ARCHIVE | head -c 1536 > x; truncate -s 20k x":                           "ends in too many zeros",
		"gzip -d < $ARCHIVE | head -c 1536 > x; truncate -s 4M x":                            "ends in too many zeros",
		"cat $ARCHIVE $ARCHIVE > x":                                                          "consists of several archives",
		"gzip -d < $ARCHIVE > y; cat y ./y > x":                                              "consists of several archives",
		"mkdir d; touch d/a d/b; tar -C d -cf x .; fallocate -p -o 512 -l 512 x":             "it is damaged",
		"mkdir -p wp-content/data; touch wp-content/data/a; tar -cf x wp-content/data":       "nor only n/data/ at its top; unpack it",
		"mkdir -p n/other; touch n/other/a; tar -cf x n/other":                               "nor only n/data/ at its top; unpack it",
		"(printf 'PK\\3\\4'; seq 1000) > x":                                                  "unpack a zip file",
		"(printf 'PK\\3\\4'; seq 10) > x":                                                    "unpack a zip file",
		"touch a; tar -H posix --pax-option SCHILY.xattr.com.apple.provenance:=1 -cf x ./a":  "from macOS first",
		"mkdir d; printf old > d/version; ln -s d x":                                         "",
		"head -c -8 $ARCHIVE > x":                                                            "unexpected end of file",
		"printf old > version; touch z; tar -cf y ./version ./z; head -c 1k y >x":            "is cut off",
		"mkdir d; touch d/version; tar -cf x d":                                              "not the archive of one claim",
		"mkdir -p etc/nodelet var/lib; tar -cf x etc/nodelet var/lib":                        "not the archive of one claim",
		"mkdir -p n/data n/b; tar -cf x n/data n/b":                                          "not the archive of one claim",
		"mkdir n; ln -s /etc n/data; tar -cf x n/data":                                       "not the archive of one claim",
		"mkdir -p n/data; tar -cf x n/data":                                                  "has no files",
		"mkdir x":                                                                            "has no files",
		"touch x":                                                                            "tar",
		"seq 1000 > x":                                                                       "not look like a tar archive",
		"mkfifo x":                                                                           "not an archive or a directory",
		"ln -s $CLAIM/../.. x":                                                               "contains the claim itself",
	} {
		f := newTransferFixture(t)
		err := f.restoreFrom(filepath.Join(f.shell(script), "x"))
		if want == "" {
			require.NoError(t, err, script)
			require.Equal(t, "old", f.versions()[0], script)
			continue
		}
		require.ErrorContains(t, err, want, script)
		require.Equal(t, "new", f.versions()[0], script)
		require.Equal(t, []string{"data"}, entriesOf(t, filepath.Dir(f.claim)), script)
	}
}

func TestInterruptedRestoreIsRepeated(t *testing.T) {
	unshare.Require(t)
	f := newTransferFixture(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := Restore(ctx, f.location, f.archive)
	require.Error(t, err)
	require.Equal(t, "new", f.versions()[0])

	f.write(filepath.Join(filepath.Dir(f.claim), ".restore-"+filetree.Digest("data"), "data", "half"), "half")
	displaced, err := Restore(t.Context(), f.location, f.archive)
	require.NoError(t, err)
	require.Equal(t, []string{"version"}, entriesOf(t, f.claim))
	require.Equal(t, "old new", f.versions()[0]+" "+textOf(t, displaced.Path+"/version"))
	require.Equal(t, []string{"data", filepath.Base(displaced.Path)}, entriesOf(t, filepath.Dir(f.claim)))
}

func TestDisplacedDataOfAVolumeIsListed(t *testing.T) {
	unshare.Require(t)
	f := newTransferFixture(t)
	dir := f.shell("mkdir 'My Disk'; printf new > 'My Disk/version'; ln -s 'My Disk' link")
	f.location.Volume = pv.Volume{Name: "disk", Path: dir + "/link", Type: pv.TypeLocal}
	displaced, err := Restore(t.Context(), f.location, f.archive)
	require.NoError(t, err)
	require.False(t, displaced.IsAmongClaims)
	require.Equal(t, "old", textOf(t, dir+"/link/version"))
	list, err := f.List()
	require.NoError(t, err)
	require.Len(t, list, 2)
	require.Equal(t, "new", textOf(t, list[1].Path+"/version"))
}

func TestMountPointIsRestoredOnlyIfEmpty(t *testing.T) {
	if !unshare.Test(t, unshare.Mounts) {
		return
	}
	f := newTransferFixture(t)
	disk := f.mountDisk()
	large := t.TempDir()
	require.NoError(t, os.WriteFile(large+"/file", make([]byte, 2<<20), 0o600))
	require.ErrorContains(t, f.restoreFrom(large), "No space left")
	require.Equal(t, []string{"lost+found"}, entriesOf(t, disk))

	require.NoError(t, f.restoreFrom(f.archive))
	require.Equal(t, []string{"lost+found", "version"}, entriesOf(t, disk))
	info, err := os.Stat(disk)
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o700), info.Mode().Perm())
	require.ErrorContains(t, f.restoreFrom(f.claim), "move its files elsewhere first")
	require.Equal(t, "old", textOf(t, disk+"/version"))
}

func TestInterruptedMoveIntoAMountPointIsFinished(t *testing.T) {
	if !unshare.Test(t, unshare.Mounts) {
		return
	}
	f := newTransferFixture(t)
	disk := f.mountDisk()
	work := filepath.Join(disk, hostpaths.RestoreWorkDir)
	f.write(filepath.Join(work, treeName), "old")
	f.write(filepath.Join(disk, "moved"), "old")
	require.NoError(t, os.WriteFile(filepath.Join(work, sourceName), []byte(f.archive), 0o600))
	require.ErrorContains(t, f.export(f.archive), "restore was interrupted")
	require.ErrorContains(t, f.restoreFrom(f.claim), "a restore from "+f.archive+" was interrupted")

	f.write(disk, "by hand")
	require.ErrorContains(t, f.restoreFrom(f.archive), "has appeared during the restore")
	require.NoError(t, os.Remove(disk+"/version"))
	require.NoError(t, f.restoreFrom(f.archive))
	require.Equal(t, []string{"lost+found", "moved", "version"}, entriesOf(t, disk))
}

func TestFailedExportLeavesTheLastArchive(t *testing.T) {
	if !unshare.Test(t, unshare.Mounts) {
		return
	}
	f := newTransferFixture(t)
	backups := f.mountDisk()
	f.location.Volume = pv.Volume{}
	file := backups + "/data.tgz"
	require.NoError(t, os.WriteFile(backups+"/"+unfinishedPrefix+"1-data.tgz", nil, 0o600))
	require.NoError(t, f.export(file))
	random := make([]byte, 2<<20)
	_, _ = rand.Read(random)
	require.NoError(t, os.WriteFile(f.claim+"/large", random, 0o600))

	require.ErrorContains(t, f.export(file), "No space left")
	require.ErrorContains(t, f.export(backups), "name the archive's file")
	require.ErrorContains(t, f.export(f.claim+"/data.tgz"), "is in the claim itself")
	require.Equal(t, []string{"data.tgz", "lost+found"}, entriesOf(t, backups))
	require.NoError(t, f.restoreFrom(file))
	require.Equal(t, []string{"version"}, entriesOf(t, f.claim))
}

func TestEmptyClaimReplacesNoArchiveWithFiles(t *testing.T) {
	f := newTransferFixture(t)
	f.shell("rm $CLAIM/version; mkdir $CLAIM/lost+found")
	require.ErrorContains(t, f.export(f.archive), "it has no files")
	require.NoError(t, f.export(f.archive+".tar"))
	require.NoError(t, f.export(f.archive+".tar"), "a claim that is always empty")
}

func TestLostAttributeFailsARestore(t *testing.T) {
	needs.Root(t)
	if !unshare.Test(t, unshare.Mounts) {
		return
	}
	f := newTransferFixture(t)
	require.NoError(t, unix.Setxattr(f.claim+"/version", "user.tag", []byte("x"), 0))
	require.NoError(t, f.export(f.archive))
	disk := f.mountDisk()
	require.NoError(t, unix.Mount("ramfs", disk, "ramfs", 0, ""))
	defer func() { require.NoError(t, unix.Unmount(disk, 0)) }()
	require.ErrorContains(t, f.restoreFrom(f.archive), "user.tag")
	require.Empty(t, entriesOf(t, disk))
}

func TestNFSExportIsMountedForATransfer(t *testing.T) {
	if !fakenfs.Test(t) {
		return
	}
	f, export := newTransferFixture(t), t.TempDir()
	mountsBefore := textOf(t, "/proc/thread-self/mountinfo")
	f.location.Volume = pv.Volume{Name: "share", Path: "server:" + export, Type: pv.TypeNFS}
	require.NoError(t, f.restoreFrom(f.archive))
	require.Equal(t, "old", textOf(t, export+"/version"))
	require.ErrorContains(t, f.restoreFrom(f.archive), "server:"+export+" is a mount point")
	require.NoError(t, f.export(f.archive))
	require.Equal(t, mountsBefore, textOf(t, "/proc/thread-self/mountinfo"))

	f.location.Volume.Path = "background:" + export
	require.ErrorContains(t, f.export(f.archive), "mounted nothing")
}
