package testenv

import (
	"context"
	"fmt"
	"path/filepath"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
)

// Nginx builds a Busybox image with Debian's nginx, which `make deps` unpacks into bin/nginx.
func Nginx(ctx context.Context, version string) (v1.Image, error) {
	root, err := repoRoot()
	if err != nil {
		return nil, err
	}
	nginx := filepath.Join(root, "bin/nginx/usr/sbin/nginx")
	return withPrograms(ctx, version, []string{nginx}, link("bin/nginx", nginx), dir("var/lib/nginx", 0o755))
}

// Redis builds a Busybox image with the server and client from Debian's redis-tools. As in the redis-server package,
// the server is a symlink to redis-check-rdb.
func Redis(ctx context.Context, version string) (v1.Image, error) {
	const server, client = "/usr/bin/redis-check-rdb", "/usr/bin/redis-cli"
	return withPrograms(ctx, version, []string{server, client}, link("bin/redis-server", server), link("bin/redis-cli", client))
}

// withPrograms builds a Busybox image with host binaries and additional layer entries.
func withPrograms(ctx context.Context, version string, programs []string, more ...entry) (v1.Image, error) {
	files, err := hostFiles(ctx, programs)
	if err != nil {
		return nil, fmt.Errorf("cannot collect the files of %s: run make deps: %w", programs[0], err)
	}
	layer, err := buildLayer(append(files, more...))
	if err != nil {
		return nil, err
	}
	image, err := Busybox(ctx, version)
	if err != nil {
		return nil, err
	}
	return mutate.AppendLayers(image, layer)
}
