package testenv

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
)

// OfficialHAProxy builds an image of Debian's HAProxy with the command line, user and stop signal of docker.io/library/haproxy.
func OfficialHAProxy(ctx context.Context) (v1.Image, error) {
	return officialProxy(ctx, "haproxy", 99, v1.Config{
		Cmd:  []string{"haproxy", "-W", "-db", "-f", "/usr/local/etc/haproxy/haproxy.cfg"},
		User: "haproxy", StopSignal: "SIGUSR1",
	})
}

// OfficialNginx builds an image of Debian's nginx with the command line, user and stop signal of docker.io/library/nginx.
func OfficialNginx(ctx context.Context) (v1.Image, error) {
	return officialProxy(ctx, "nginx", 101, v1.Config{Cmd: []string{"nginx", "-g", "daemon off;"}, StopSignal: "SIGQUIT"})
}

// officialProxy builds an image with a binary that `make deps` has unpacked, and a user of the same name.
func officialProxy(ctx context.Context, name string, uid int, config v1.Config) (v1.Image, error) {
	root, err := repoRoot()
	if err != nil {
		return nil, err
	}
	program := filepath.Join(root, "bin", name, "usr/sbin", name)
	image, err := withPrograms(ctx, name, []string{program}, link("bin/"+name, program), dir("var/lib/"+name, 0o755), dir("run", 0o755),
		file("etc/passwd", 0o644, fmt.Sprintf("root:x:0:0::/root:/bin/sh\n%s:x:%d:%[2]d::/:/bin/false\n", name, uid)),
		file("etc/group", 0o644, fmt.Sprintf("root:x:0:\n%s:x:%d:\n", name, uid)))
	if err != nil {
		return nil, err
	}
	config.Env = []string{"PATH=/bin"}
	return mutate.Config(image, config)
}

// OfficialPause builds an image that, like registry.k8s.io/pause, runs unprivileged and has no /bin/sh.
func OfficialPause() (v1.Image, error) {
	binary, err := os.ReadFile(busyboxPath)
	if err != nil {
		return nil, fmt.Errorf("cannot read %s: install the Debian package busybox-static: %w", busyboxPath, err)
	}
	return build(v1.Config{Entrypoint: []string{"/busybox", "sh", "-c", pauseScript}, User: "65535:65535"},
		[]entry{file("busybox", 0o755, string(binary))})
}
