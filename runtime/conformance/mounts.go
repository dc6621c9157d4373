package conformance

import (
	"os"
	"path/filepath"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// mounts checks that containers share the files of host path mounts, and that read-only mounts are enforced.
func mounts(s *suite) {
	dir := s.TempDir()
	write := func(name, text string) {
		require.NoError(s, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	read := func(name string) string {
		text, err := os.ReadFile(filepath.Join(dir, name))
		require.NoError(s, err)
		return string(text)
	}
	require.NoError(s, os.Mkdir(filepath.Join(dir, "inner"), 0o700))
	write("existing", "existing\n")
	write("old", "old\n")
	p := s.runPod("mounts")
	runScript := func(name, script string) int32 {
		config := s.containerConfig(name, "sh", "-c", script)
		config.Mounts = []*runtimeapi.Mount{
			{ContainerPath: "/data", HostPath: dir},
			{ContainerPath: "/ro", HostPath: dir, Readonly: true},
			{ContainerPath: "/data/inner", HostPath: dir}, // the innermost mount wins, regardless of order
		}
		id := s.create(p, config)
		require.NoError(s, s.tryStart(id))
		return s.waitExited(id).GetExitCode()
	}
	require.Zero(s, runScript("first", "cat /data/existing && echo one > /data/new && echo two >> /data/new && touch "+
		"/data/inner/empty && rm /data/old"))
	require.Equal(s, "one\ntwo\n", read("new"))
	require.Empty(s, read("empty"))
	require.NoFileExists(s, filepath.Join(dir, "old"))
	require.Zero(s, runScript("second", "test -e /ro/new && test -e /ro && test ! -e /data/old && ls /data/new && cat /data/inner/existing"))
	require.Equal(s, int32(1), runScript("write-readonly", "echo three > /ro/new"))
	require.Equal(s, int32(1), runScript("remove-readonly", "rm /ro/new"))
	require.Equal(s, int32(1), runScript("missing-directory", "echo three > /data/no/such/directory"))
	require.Equal(s, "one\ntwo\n", read("new"))
}

// imageMounts checks that image volumes are read-only. A runtime that does not support them rejects the container.
func imageMounts(s *suite) {
	p := s.runPod("images")
	count := 0
	create := func(script string, m *runtimeapi.Mount) (string, error) {
		count++
		config := s.containerConfig("c"+string(rune('0'+count)), "sh", "-c", script)
		m.ContainerPath = "/files"
		config.Mounts = []*runtimeapi.Mount{m}
		return s.tryCreate(p, config)
	}
	image := func(name string) *runtimeapi.ImageSpec { return &runtimeapi.ImageSpec{Image: name} }
	_, err := create("true", &runtimeapi.Mount{Image: image(s.Image)})
	require.Equal(s, codes.Unknown, s.code(err), "a writable image mount is rejected: %v", err)
	id, err := create("test -e /files || exit 3; echo new > /files/new",
		&runtimeapi.Mount{Image: image(s.image(s.Image).GetId()), Readonly: true})
	if s.Flavor == Containerd16 {
		require.Equal(s, codes.Unknown, s.code(err), err)
		return
	}
	require.NoError(s, err)
	require.NoError(s, s.tryStart(id))
	require.Equal(s, int32(1), s.waitExited(id).GetExitCode(), "the mount is read-only")
	_, err = create("true", &runtimeapi.Mount{Image: image(s.Image), HostPath: s.TempDir(), Readonly: true})
	require.Equal(s, codes.Unknown, s.code(err), "a mount with both an image and a host path is rejected: %v", err)
	_, err = create("true", &runtimeapi.Mount{Image: image(s.MissingImage), Readonly: true})
	require.Equal(s, codes.NotFound, s.code(err), "a missing image is rejected: %v", err)
}
