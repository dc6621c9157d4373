package testenv

import (
	"context"
	"fmt"
	"path/filepath"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
)

// Nginx builds a Busybox image of a version with Debian's nginx, which make deps unpacks into bin/nginx.
func Nginx(ctx context.Context, version string) (v1.Image, error) {
	root, err := repoRoot()
	if err != nil {
		return nil, err
	}
	nginx := filepath.Join(root, "bin/nginx/usr/sbin/nginx")
	return withPrograms(ctx, version, []string{nginx}, link("bin/nginx", nginx), dir("var/lib/nginx", 0o755))
}

// Redis builds a Busybox image of a version with the server and client of Debian's redis-tools. The package redis-server
// only adds a system service and the same link.
func Redis(ctx context.Context, version string) (v1.Image, error) {
	const server, client = "/usr/bin/redis-check-rdb", "/usr/bin/redis-cli"
	return withPrograms(ctx, version, []string{server, client}, link("bin/redis-server", server), link("bin/redis-cli", client))
}

// withPrograms builds a Busybox image with programs of this machine and more entries.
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
