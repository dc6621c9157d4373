package testenv

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
)

// Postgres builds a Busybox image with the PostgreSQL server and client from the host's Debian packages. It also
// returns the host path of psql.
func Postgres(ctx context.Context) (image v1.Image, psql string, err error) {
	servers, _ := filepath.Glob("/usr/lib/postgresql/*/bin/postgres") // the pattern is valid
	if len(servers) == 0 {
		return nil, "", errors.New("cannot find PostgreSQL: run make deps")
	}
	home := filepath.Dir(filepath.Dir(servers[0]))
	var entries []entry
	binaries := []string{home + "/lib/plpgsql.so", home + "/lib/dict_snowball.so"} // initdb loads these
	for _, name := range []string{"postgres", "initdb", "psql", "pg_isready", "pg_dump", "pg_dumpall"} {
		binaries, entries = append(binaries, home+"/bin/"+name), append(entries, link("bin/"+name, home+"/bin/"+name))
	}
	files, err := hostFiles(ctx, binaries, "/usr/share/postgresql/"+filepath.Base(home), "/usr/share/zoneinfo/UTC")
	if err != nil {
		return nil, "", fmt.Errorf("cannot collect the files of PostgreSQL: %w", err)
	}
	layer, err := buildLayer(append(entries, files...))
	if err != nil {
		return nil, "", err
	}
	if image, err = Busybox(ctx, "postgres"); err == nil {
		image, err = mutate.AppendLayers(image, layer)
	}
	return image, home + "/bin/psql", err
}

// hostFiles returns layer entries for binaries, their shared libraries and directory trees, at their host paths.
func hostFiles(ctx context.Context, binaries []string, trees ...string) (entries []entry, err error) {
	libraries, err := exec.CommandContext(ctx, "ldd", binaries...).Output()
	if err != nil {
		return nil, err
	}
	paths := slices.Concat(binaries, trees, regexp.MustCompile(`/[^\s:]+`).FindAllString(string(libraries), -1))
	slices.Sort(paths)
	for _, path := range slices.Compact(paths) {
		err = errors.Join(err, filepath.WalkDir(path, func(path string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() {
				return err
			}
			body, err := os.ReadFile(path)
			entries = append(entries, file(path[1:], 0o755, string(body)))
			return err
		}))
	}
	return entries, err
}
