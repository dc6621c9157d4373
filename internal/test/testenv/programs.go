package testenv

import (
	"context"
	"debug/elf"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/static"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

// ImageWithPrograms builds a Busybox image with host programs in /usr/local/bin, and their shared libraries. The layer is
// uncompressed, which saves seconds for each large program.
func ImageWithPrograms(ctx context.Context, version string, paths ...string) (v1.Image, error) {
	var entries []entry
	for _, path := range paths {
		files, err := programFiles(ctx, path)
		if err != nil {
			return nil, fmt.Errorf("cannot collect the files of %s: %w", path, err)
		}
		entries = append(entries, files...)
	}
	archive, err := buildArchive(entries)
	if err != nil {
		return nil, err
	}
	image, err := Busybox(ctx, version)
	if err != nil {
		return nil, err
	}
	if image, err = mutate.AppendLayers(image, static.NewLayer(archive, types.DockerUncompressedLayer)); err != nil {
		return nil, fmt.Errorf("cannot add an image layer: %w", err)
	}
	return mutate.Config(image, v1.Config{Env: []string{"PATH=/usr/local/bin:/bin"}})
}

// KubeProxy builds an image of a kube-proxy binary for the nftables mode. Without /etc/protocols, nft lists protocols by
// number. A restarted kube-proxy then takes its own map elements for stale ones, and deletes them.
func KubeProxy(ctx context.Context, version, program string) (v1.Image, error) {
	image, err := ImageWithPrograms(ctx, version, program, "/usr/sbin/nft")
	if err != nil {
		return nil, err
	}
	layer, err := buildLayer([]entry{file("etc/protocols", 0o644, "tcp 6 TCP\nudp 17 UDP\nsctp 132 SCTP\n")})
	if err != nil {
		return nil, err
	}
	return mutate.AppendLayers(image, layer)
}

// KubeRouter builds an image of a kube-router binary, with the host's ipset, iptables and iptables extensions.
func KubeRouter(ctx context.Context, program string) (v1.Image, error) {
	image, err := ImageWithPrograms(ctx, "1", program,
		"/usr/sbin/ipset", "/usr/sbin/iptables", "/usr/sbin/iptables-save", "/usr/sbin/iptables-restore")
	if err != nil {
		return nil, err
	}
	extensions, _ := filepath.Glob("/usr/lib/*/xtables/*.so") // the pattern is valid
	files, err := hostFiles(ctx, extensions)
	if err != nil {
		return nil, fmt.Errorf("cannot collect the extensions of iptables: %w", err)
	}
	layer, err := buildLayer(files)
	if err != nil {
		return nil, err
	}
	return mutate.AppendLayers(image, layer)
}

func programFiles(ctx context.Context, path string) ([]entry, error) {
	program, err := elf.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = program.Close() }()
	target := "usr/local/bin/" + filepath.Base(path)
	if libraries, _ := program.ImportedLibraries(); len(libraries) > 0 { // a static program has none
		files, err := hostFiles(ctx, []string{path})
		return append(files, link(target, path)), err
	}
	body, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	entries := []entry{file(target, 0o755, string(body))}
	// A position-independent program needs the loader even without libraries, and ldd does not list it then.
	if section := program.Section(".interp"); section != nil {
		name, err := section.Data()
		if err != nil {
			return nil, err
		}
		loader := strings.TrimRight(string(name), "\x00")
		if body, err = os.ReadFile(loader); err != nil {
			return nil, err
		}
		entries = append(entries, file(loader[1:], 0o755, string(body)))
	}
	return entries, nil
}
