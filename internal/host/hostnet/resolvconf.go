package hostnet

import (
	"context"
	"path/filepath"
	"regexp"

	"github.com/fsnotify/fsnotify"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/host/readlimit"
)

const (
	// systemdResolvConf lists the servers behind the stub resolver of systemd-resolved.
	systemdResolvConf = "/run/systemd/resolve/resolv.conf"
)

var resolvedStub = regexp.MustCompile(`(?m)^\s*nameserver\s+127\.0\.0\.5[34]\b`)

// ResolvConf is the host's resolver configuration.
type ResolvConf struct {
	// Path is empty if the node is configured to use no resolvers.
	Path string
	Text string
	// SystemdUpstreams is the resolv.conf with the servers of systemd-resolved, if Text names its stub.
	SystemdUpstreams string
	// Problem is the reason why the file cannot be read. That is normal while a host is offline.
	Problem string
}

// ReadResolvConf returns the configuration now, for callers that have no [Monitor].
func ReadResolvConf(path string) ResolvConf {
	if path == "" {
		return ResolvConf{}
	}
	text, err := readlimit.File(path, readlimit.System)
	if err != nil {
		return ResolvConf{Path: path, Problem: err.Error()}
	}
	var upstreams []byte
	if resolvedStub.Match(text) {
		upstreams, _ = readlimit.File(systemdResolvConf, readlimit.System) // callers report the lack of a usable server
	}
	return ResolvConf{Path: path, Text: string(text), SystemdUpstreams: string(upstreams)}
}

// watchFiles watches files, which may be missing, and every directory and symlink on the way to them.
func watchFiles(paths ...string) (waitFunc, error) {
	w, err := fsnotify.NewWatcher()
	if err != nil {
		return nil, err
	}
	relevant := map[string]bool{}
	for _, path := range paths {
		target := host.WalkPath(path, func(entry string) {
			relevant[entry] = true
			_ = w.Add(filepath.Dir(entry)) // if it is missing, its parent reports its creation
		})
		_ = w.Add(target) // writes to a bind-mounted file cause no event in this directory
	}
	return func(ctx context.Context) {
		defer func() { _ = w.Close() }()
		for {
			select {
			case e := <-w.Events:
				if !relevant[filepath.Clean(e.Name)] {
					continue
				}
			case err := <-w.Errors:
				klog.V(2).InfoS("Rereading resolv.conf after lost events", "err", err)
			case <-ctx.Done():
			}
			return
		}
	}, nil
}
