package e2e

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

func TestRealHiddenVolume(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		image, err := testenv.Busybox(t.Context(), "1")
		require.NoError(t, err)
		var files bytes.Buffer
		archive := tar.NewWriter(&files)
		require.NoError(t, errors.Join(archive.WriteHeader(&tar.Header{Name: "db/data/seed", Mode: 0o644}),
			archive.WriteHeader(&tar.Header{Name: "db/empty/", Typeflag: tar.TypeDir, Mode: 0o710, Uid: 70}), archive.Close()))
		layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(files.Bytes())), nil })
		require.NoError(t, err)
		image, err = mutate.AppendLayers(image, layer)
		require.NoError(t, err)
		image, err = mutate.Config(image, v1.Config{Volumes: map[string]struct{}{"/db/data": {}, "/db/empty": {}}})
		require.NoError(t, err)
		require.NoError(t, c.Import(t.Context(), map[string]v1.Image{"nodelet.local/db:1": image}))
		data, err := os.MkdirTemp("/var/tmp", "nodelet-test-") //nolint:usetesting // the disks below /tmp are not checked
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, os.RemoveAll(data)) })
		n := newNode(t, bin, c.Endpoint())
		n.start()
		applyWith := func(name, annotations, mountPath string, flags ...string) (string, error) {
			cmd := n.command("apply", "--wait", "--name", name, "-f", "-",
				"--config", n.config(), "--static-pod-path", n.manifests, "--run-dir", filepath.Join(n.dir, "run"))
			cmd.Args = append(cmd.Args, flags...)
			cmd.Stdin = strings.NewReader(fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: %s, annotations: {%s}}, spec: {terminationGracePeriodSeconds: 1,
  volumes: [{name: data, hostPath: {path: %q}}],
  containers: [{name: main, image: "nodelet.local/db:1", command: [/bin/sleep, "3600"], volumeMounts: [{name: data, mountPath: %s}]}]}}`, name, annotations, data, mountPath))
			out, err := cmd.CombinedOutput()
			return string(out), err
		}
		apply := func(name, mountPath string) string {
			out, err := applyWith(name, "", mountPath)
			require.NoError(t, err, out)
			return out
		}
		out, err := applyWith("db", "", "/db", "--timeout", "10s")
		require.Error(t, err, out)
		require.Contains(t, out, `mountPath: "/db/data", subPath: "data"`)
		out, err = applyWith("db", "nodelet.dev/ignore-problems: HiddenVolume", "/db")
		require.NoError(t, err, out)
		require.Contains(t, apply("db", "/db"), "Warning: pod/db: the image of container main declares the VOLUME /db/data")
		require.NoError(t, n.command("exec", "--run-dir", filepath.Join(n.dir, "run"), "db", "--", "/bin/sh", "-c", "echo > /db/empty/rows").Run())
		require.FileExists(t, filepath.Join(data, "empty", "rows"), "a VOLUME without files is a part of the volume")
		var stat unix.Stat_t
		require.NoError(t, unix.Stat(filepath.Join(data, "empty"), &stat))
		require.Equal(t, []uint32{70, unix.S_IFDIR | 0o710}, []uint32{stat.Uid, stat.Mode})
		require.NotContains(t, apply("other", "/db/data"), "VOLUME")

		n.kill()
		n.start()
		n.awaitReady("db")
		n.eventually("the next agent reports the problem", func() bool { return strings.Contains(n.output("status"), "pod/db: HiddenVolume") })
		require.NotContains(t, apply("db", "/db}, {name: data, mountPath: /db/data, subPath: data"), "VOLUME", "as the remedy says")
		require.NotContains(t, n.output("status"), "HiddenVolume")

		n.kill() // the next agent checks the disks sooner
		require.NoError(t, unix.Mount("disk", data, "tmpfs", 0, ""))
		defer func() { require.NoError(t, unix.Unmount(data, unix.MNT_DETACH)) }()
		n.start()
		n.awaitReady("other")
		n.eventually("the disk that covers the volume is reported", func() bool { return strings.Contains(n.output("status"), "pod/other: HiddenVolume") })
	})
}
