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
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/static"
	"github.com/google/go-containerregistry/pkg/v1/types"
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
	for _, name := range []string{"postgres", "initdb", "psql", "pg_isready", "pg_dump", "pg_dumpall", "pg_resetwal"} {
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

// condaPostgres builds a Busybox image with further entries, and with the PostgreSQL of a conda-forge prefix in the directory home.
func condaPostgres(ctx context.Context, prefix, home string, entries ...entry) (v1.Image, error) {
	prefix, err := filepath.EvalSymlinks(prefix) // ldd prints resolved paths
	if err != nil {
		return nil, fmt.Errorf("cannot find PostgreSQL: %w", err)
	}
	entries = append(entries, dir("root", 0o755)) // the prefix may be below /root, and the server is unprivileged
	binaries := []string{prefix + "/lib/plpgsql.so", prefix + "/lib/dict_snowball.so"}
	for _, name := range []string{
		"postgres", "initdb", "psql", "pg_isready", "pg_dump", "pg_dumpall", "pg_restore", "pg_upgrade", "pg_ctl", "pg_controldata",
		"pg_resetwal", "vacuumdb",
	} {
		binaries, entries = append(binaries, prefix+"/bin/"+name), append(entries, link("bin/"+name, home+"/bin/"+name))
	}
	shared, _ := filepath.Glob(prefix + "/share/*.*") // the pattern is valid
	shared = append(shared, prefix+"/share/extension", prefix+"/share/timezonesets", prefix+"/share/tsearch_data")
	files, err := hostFiles(ctx, binaries, shared...)
	if err != nil {
		return nil, fmt.Errorf("cannot collect the files of PostgreSQL: %w", err)
	}
	seen := map[string]bool{} // ldd spells the path of one library in several ways
	for _, f := range files {
		path := filepath.Clean("/" + f.header.Name)
		if rest, ok := strings.CutPrefix(path, prefix); ok {
			path = home + rest
		}
		if !seen[path] {
			seen[path], f.header.Name = true, path[1:]
			entries = append(entries, f)
		}
	}
	archive, err := buildArchive(entries)
	if err != nil {
		return nil, err
	}
	image, err := Busybox(ctx, "postgres")
	if err != nil {
		return nil, err
	}
	return mutate.AppendLayers(image, static.NewLayer(archive, types.DockerUncompressedLayer))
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
