package claimstore

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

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
