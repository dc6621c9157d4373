package source

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestFilesOfASwitchArriveInOneSet(t *testing.T) {
	// Each layout returns the manifest path, given the directory of the link "current".
	for name, layout := range map[string]func(top string) string{
		"the directory is a link": func(top string) string { return filepath.Join(top, "current") },
		"each file is a link": func(top string) string {
			dir := t.TempDir()
			for _, name := range []string{"fast.yaml", "slow.yaml", "plain"} {
				require.NoError(t, os.Symlink(filepath.Join(top, "current", name), filepath.Join(dir, name)))
			}
			return dir
		},
	} {
		t.Run(name, func(t *testing.T) {
			top, parsed := t.TempDir(), make(chan struct{})
			release := func(image string) {
				require.NoError(t, os.Mkdir(filepath.Join(top, image), 0o700))
				for _, file := range []string{"fast.yaml", "slow.yaml", "plain"} {
					write(t, filepath.Join(top, image, file), manifest(strings.TrimSuffix(file, ".yaml"), image))
				}
				require.NoError(t, os.Symlink(image, filepath.Join(top, "next")))
				require.NoError(t, os.Rename(filepath.Join(top, "next"), filepath.Join(top, "current")))
			}
			release("one")
			out := start(t, &File{Path: layout(top), parse: func(source, origin string, data []byte) parsedManifest {
				if strings.HasSuffix(origin, "slow.yaml") && strings.Contains(string(data), "two") {
					<-parsed
				}
				return parse(source, origin, data)
			}})
			require.Equal(t, "fast=one plain=one slow=one", summary(<-out))
			release("two")
			go func() {
				time.Sleep(3 * parseWait)
				close(parsed)
			}()
			require.Equal(t, "fast=two plain=two slow=two", summary(<-out))
		})
	}
}

func TestFileThatKeepsGrowingDelaysNoSwitch(t *testing.T) {
	dir := t.TempDir()
	release := func(image string) {
		target := filepath.Join(t.TempDir(), "a.yaml")
		write(t, target, manifest("a", image))
		require.NoError(t, os.Symlink(target, filepath.Join(dir, ".next")))
		require.NoError(t, os.Rename(filepath.Join(dir, ".next"), filepath.Join(dir, "a.yaml")))
	}
	release("one")
	out := start(t, &File{Path: dir})
	waitForUpdate(t, out, "a=one")
	log, err := os.Create(filepath.Join(dir, "nohup.out"))
	require.NoError(t, err)
	defer func() { require.NoError(t, log.Close()) }()
	release("two")
	require.Eventually(t, func() bool {
		_, _ = log.WriteString("a line\n")
		select {
		case s := <-out:
			return podsOf(s) == "a=two"
		default:
			return false
		}
	}, testTimeout, minScanInterval)
}
