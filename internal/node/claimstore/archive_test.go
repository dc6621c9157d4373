package claimstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/unshare"
)

// contentsOf returns the files of a flat directory by name.
func contentsOf(t *testing.T, dir string) map[string]string {
	t.Helper()
	contents := map[string]string{}
	for _, name := range entriesOf(t, dir) {
		data, err := os.ReadFile(filepath.Join(dir, name))
		require.NoError(t, err)
		contents[name] = string(data)
	}
	return contents
}

func filterThrough(t *testing.T, input []byte, program string, args ...string) []byte {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Stdin = bytes.NewReader(input)
	output, err := cmd.Output()
	require.NoError(t, err)
	return output
}

// The claim has the files of the whole archive, so they must be there after each refusal and after each success.
func TestCutArchiveNeverLosesAFile(t *testing.T) {
	needs.Long(t)
	unshare.Require(t)
	for _, c := range []struct{ suffix, compressor, debianPackage string }{
		{".tar", "", ""}, {".tgz", "gzip", "gzip"}, {".tar.bz2", "bzip2", "bzip2"}, {".tar.xz", "xz", "xz-utils"}, {".tar.zst", "zstd", "zstd"},
	} {
		t.Run(c.suffix, func(t *testing.T) {
			if c.compressor != "" {
				needs.Program(t, c.compressor, c.debianPackage)
			}
			f, source := newTransferFixture(t), rand.NewChaCha8([32]byte{1})
			random := rand.New(source)
			for i := range 40 {
				data := make([]byte, random.IntN(3)*random.IntN(4000))
				_, _ = source.Read(data[:random.IntN(len(data)+1)]) // the remaining zeros resemble an end marker
				require.NoError(t, os.WriteFile(fmt.Sprint(f.claim, "/", i), data, 0o600))
			}
			want, file := contentsOf(t, f.claim), filepath.Join(t.TempDir(), "data"+c.suffix)
			require.NoError(t, f.export(file))
			whole, err := os.ReadFile(file)
			require.NoError(t, err)
			plain := whole
			if c.compressor != "" {
				plain = filterThrough(t, whole, c.compressor, "-d")
			}
			restore := func(archive []byte, format string, length int) error {
				require.NoError(t, os.WriteFile(file, archive, 0o600))
				err := f.restoreFrom(file)
				require.True(t, maps.Equal(want, contentsOf(t, f.claim)), format+": files are lost (error: %v)", length, err)
				return err
			}
			require.NoError(t, restore(whole, "all %d bytes", len(whole)))
			for range 25 {
				cut, blocks := random.IntN(len(whole)), random.IntN(len(plain)/512)
				_ = restore(whole[:cut], "cut at %d", cut)
				if c.compressor == "" { // without a checksum, a few zeros are indistinguishable from a file's content and the end marker
					_ = restore(plain[:blocks*512], "cut at block %d", blocks)
					continue
				}
				_ = restore(filterThrough(t, plain[:blocks*512], c.compressor, "-1"), "cut at block %d before the compression", blocks)
				_ = restore(slices.Concat(whole[:cut], make([]byte, len(whole)-cut)), "zeros from %d to the full length", cut)
				_ = restore(slices.Concat(whole[:cut], make([]byte, random.IntN(2*len(whole)))), "some zeros from %d", cut)
			}
		})
	}
}

func TestAttributesOfAnotherFileSystemAreSkipped(t *testing.T) {
	unshare.Require(t)
	for _, name := range []string{"system.nfs4_acl", "system.nfs4_dacl", "system.nfs4_sacl", "btrfs.compression"} {
		f := newTransferFixture(t)
		dir := f.shell("mkdir d; printf old > d/version; tar -C d --format=posix -cf x " +
			"--pax-option SCHILY.xattr." + name + ":=zstd,SCHILY.xattr.user.tag:=kept .")
		require.NoError(t, f.restoreFrom(dir+"/x"), name)
		value := make([]byte, 4)
		_, err := unix.Getxattr(f.claim+"/version", "user.tag", value)
		require.NoError(t, err, name)
		require.Equal(t, "kept", string(value), name)
	}
}

func TestOnlyALocalDiskIsSearchedForHoles(t *testing.T) {
	if !unshare.Test(t, unshare.Mounts) {
		return
	}
	f := newTransferFixture(t)
	share := f.claim + "/share"
	require.NoError(t, os.Mkdir(share, 0o700))
	require.NoError(t, unix.Mount("tmpfs", share, "tmpfs", 0, ""))
	defer func() { require.NoError(t, unix.Unmount(share, 0)) }()
	f.shell("truncate -s 1M $CLAIM/share/without-blocks")
	for _, f.location.Directory = range []string{share, f.claim} {
		require.NoError(t, f.export(f.archive+".tar"))
		info, err := os.Stat(f.archive + ".tar")
		require.NoError(t, err)
		require.Greater(t, info.Size(), int64(1<<20), "the file in %s is read in full", f.location.Directory)
	}
}

// mountShareWithoutAttributes mounts an empty FUSE file system that, like sshfs, does not implement extended attributes.
func mountShareWithoutAttributes(t *testing.T, dir string) {
	t.Helper()
	const getattr, initialize, opendir, readdir = 3, 26, 27, 28
	server, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	require.NoError(t, err)
	require.NoError(t, unix.Mount("nas", dir, "fuse", 0, fmt.Sprintf("fd=%d,rootmode=40000,user_id=0,group_id=0", server)))
	t.Cleanup(func() { require.NoError(t, unix.Unmount(dir, unix.MNT_FORCE|unix.MNT_DETACH)) })
	replies := map[uint32][]uint32{initialize: {7, 31, 15: 0}, getattr: {4: 1, 19: unix.S_IFDIR | 0o755, 25: 0}, opendir: {3: 0}, readdir: {}}
	go func() {
		defer unix.Close(server) //nolint:errcheck // the file system is unmounted
		request := make([]byte, 1<<20)
		for {
			if _, err := unix.Read(server, request); errors.Is(err, unix.EINTR) {
				continue
			} else if err != nil {
				return
			}
			body, isImplemented := replies[binary.NativeEndian.Uint32(request[4:])]
			header := []int32{int32(16 + 4*len(body)), 0}
			if !isImplemented {
				header[1] = -int32(unix.ENOSYS)
			}
			reply, _ := binary.Append(nil, binary.NativeEndian, header)
			reply, _ = binary.Append(append(reply, request[8:16]...), binary.NativeEndian, body)
			_, _ = unix.Write(server, reply) // some requests take no reply
		}
	}()
}

func TestShareWithoutAttributesIsExported(t *testing.T) {
	if !unshare.Test(t, unshare.Mounts) {
		return
	}
	f := newTransferFixture(t)
	share := f.claim + "/share"
	require.NoError(t, os.Mkdir(share, 0o700))
	mountShareWithoutAttributes(t, share)
	require.ErrorContains(t, f.export(f.archive), "not supported", "the attributes of the claim's other files must not be dropped")
	f.location.Directory = share
	require.NoError(t, f.export(f.archive+".tar"))
}
