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

// OfficialNginx builds an image of Debian's nginx with the command line, user, stop signal, port and document root of
// docker.io/library/nginx.
func OfficialNginx(ctx context.Context) (v1.Image, error) {
	const conf = "user nginx; error_log stderr; events {} http { access_log off; server { listen 80; root /usr/share/nginx/html; } }\n"
	return officialProxy(ctx, "nginx", 101, v1.Config{Cmd: []string{"nginx", "-g", "daemon off;"}, StopSignal: "SIGQUIT"},
		file("etc/nginx/nginx.conf", 0o644, conf), file("usr/share/nginx/html/index.html", 0o644, "<title>Welcome to nginx!</title>\n"))
}

// OfficialCaddy builds an image of a Caddy binary with the command line and data directory of docker.io/library/caddy. It trusts
// only the given PEM certificates.
func OfficialCaddy(ctx context.Context, program, trusted string) (v1.Image, error) {
	image, err := ImageWithPrograms(ctx, "caddy", program)
	if err != nil {
		return nil, err
	}
	layer, err := buildLayer([]entry{file("etc/ssl/certs/ca-certificates.crt", 0o644, trusted)})
	if err == nil {
		image, err = mutate.AppendLayers(image, layer)
	}
	if err != nil {
		return nil, err
	}
	return mutate.Config(image, v1.Config{
		Cmd: []string{"caddy", "run", "--config", "/etc/caddy/Caddyfile", "--adapter", "caddyfile"},
		Env: []string{"PATH=/usr/local/bin:/bin", "XDG_CONFIG_HOME=/config", "XDG_DATA_HOME=/data"},
	})
}

// postgresEntrypoint does what the guides need of the official one: it creates the database as root, and serves it as postgres.
const postgresEntrypoint = `#!/bin/sh -e
: "${POSTGRES_PASSWORD:?}"
mkdir -p /var/run/postgresql; chown postgres /var/run/postgresql "$PGDATA"; chmod 700 "$PGDATA"
[ -f "$PGDATA/PG_VERSION" ] || su postgres -c 'cd /var/run/postgresql && echo "$POSTGRES_PASSWORD" > password &&
  initdb -N --pwfile password && echo "create database $POSTGRES_DB" | postgres --single postgres &&
  echo "host all postgres all scram-sha-256" >> "$PGDATA/pg_hba.conf"'
exec su postgres -c 'exec postgres -h "*"'
`

// OfficialPostgres builds an image of Debian's PostgreSQL with the variables, data directory and stop signal of docker.io/library/postgres.
func OfficialPostgres(ctx context.Context) (v1.Image, error) {
	image, _, err := Postgres(ctx)
	if err != nil {
		return nil, err
	}
	return asOfficialPostgres(image, "/var/lib/postgresql/data", nil)
}

// OfficialPostgres17And18 builds images of two conda-forge prefixes, with the paths and the VOLUME of docker.io/library/postgres:17
// and :18. The programs of the older image also run in the newer image, if the older image is mounted there at /old.
func OfficialPostgres17And18(ctx context.Context, prefix17, prefix18 string) (older, newer v1.Image, err error) {
	const home17, home18, volume = "/usr/lib/postgresql/17", "/usr/lib/postgresql/18", "/var/lib/postgresql"
	// The official programs find their shared files relative to their own path. Those of conda-forge need a link at their prefix.
	if older, err = condaPostgres(ctx, prefix17, home17, link(prefix17[1:], home17)); err != nil {
		return nil, nil, err
	}
	if newer, err = condaPostgres(ctx, prefix18, home18, link(prefix18[1:], home18), link(prefix17[1:], "/old"+home17)); err != nil {
		return nil, nil, err
	}
	if older, err = asOfficialPostgres(older, volume+"/data", map[string]struct{}{volume + "/data": {}}); err != nil {
		return nil, nil, err
	}
	newer, err = asOfficialPostgres(newer, volume+"/18/docker", map[string]struct{}{volume: {}})
	return older, newer, err
}

// asOfficialPostgres adds the entrypoint, user and stop signal of the official image.
func asOfficialPostgres(image v1.Image, data string, volumes map[string]struct{}) (v1.Image, error) {
	layer, err := buildLayer([]entry{
		file("entrypoint", 0o755, postgresEntrypoint),
		file("etc/passwd", 0o644, "root:x:0:0::/root:/bin/sh\npostgres:x:999:999::/:/bin/sh\n"),
		file("etc/group", 0o644, "root:x:0:\npostgres:x:999:\n"),
	})
	if err == nil {
		image, err = mutate.AppendLayers(image, layer)
	}
	if err != nil {
		return nil, err
	}
	return mutate.Config(image, v1.Config{
		Entrypoint: []string{"/entrypoint"}, Env: []string{"PATH=/bin", "PGDATA=" + data}, StopSignal: "SIGINT", Volumes: volumes,
	})
}

// officialProxy builds an image with a binary that `make deps` has unpacked, and a user of the same name.
func officialProxy(ctx context.Context, name string, uid int, config v1.Config, more ...entry) (v1.Image, error) {
	root, err := repoRoot()
	if err != nil {
		return nil, err
	}
	program := filepath.Join(root, "bin", name, "usr/sbin", name)
	more = append(more, link("bin/"+name, program), dir("var/lib/"+name, 0o755), dir("run", 0o755),
		file("etc/passwd", 0o644, fmt.Sprintf("root:x:0:0::/root:/bin/sh\n%s:x:%d:%[2]d::/:/bin/false\n", name, uid)),
		file("etc/group", 0o644, fmt.Sprintf("root:x:0:\n%s:x:%d:\n", name, uid)))
	image, err := withPrograms(ctx, name, []string{program}, more...)
	if err != nil {
		return nil, err
	}
	config.Env = []string{"PATH=/bin"}
	return mutate.Config(image, config)
}

// OfficialPause builds an image that, like registry.k8s.io/pause, runs unprivileged and has no /bin/sh.
func OfficialPause() (v1.Image, error) {
	binary, err := os.ReadFile(busyboxPath())
	if err != nil {
		return nil, fmt.Errorf("cannot read %s: install the Debian package busybox-static: %w", busyboxPath(), err)
	}
	return build(v1.Config{Entrypoint: []string{"/busybox", "sh", "-c", pauseScript}, User: "65535:65535"},
		[]entry{file("busybox", 0o755, string(binary))})
}
