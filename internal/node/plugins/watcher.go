// Package plugins registers the plug-ins that announce themselves with a socket in the kubelet's plugins_registry directory.
//
// A socket may be in a subdirectory. With nodelet run --kubeconfig, plugins_registry in the root directory works too. Plug-ins
// other than CSI drivers and device plug-ins are refused. The limits are:
//
//   - 128 sockets, and 1024 entries in the directory;
//   - 10 seconds for a call, and 16 KiB for its reply;
//   - 64 topology keys for a driver.
//
// A failed registration is retried after 0.1 seconds, doubling up to 2 minutes.
package plugins

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/fsnotify/fsnotify"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/host"
)

// RegistryDir is the name of the watched directory below the root directory.
const RegistryDir = "plugins_registry"

const (
	maxSockets = 128
	// maxEntries limits the files and directories that one scan visits.
	maxEntries = 1024
	// rescanAfter is the delay after a failed scan or a removal. Otherwise only inotify triggers a scan.
	rescanAfter = time.Second
)

// Plugin is what a plug-in reports about itself.
type Plugin struct {
	Name     string
	Endpoint string // the absolute path of the socket of its service
	Versions []string
}

// Handler registers a plug-in of one type; its error is sent to the plug-in. ctx bounds only this call. deregister is
// called once, when the plug-in is gone or the watcher stops. Calls for one socket never overlap, but two sockets may
// report the same name.
type Handler func(ctx context.Context, p Plugin) (deregister func(), err error)

// Watcher registers the plug-ins in a directory and its subdirectories.
type Watcher struct {
	Dir string
	// Handlers are keyed by plug-in type, such as CSIPlugin.
	Handlers map[string]Handler
	// OnError receives each new failure, from any goroutine.
	OnError func(error)
}

// socket is a socket file and the goroutine that serves it.
type socket struct {
	file fs.FileInfo // nil once it is removed
	stop context.CancelFunc
	done chan struct{}
}

// Run watches the directory, which it creates, until ctx is done.
func (w Watcher) Run(ctx context.Context) {
	var serving sync.WaitGroup
	defer serving.Wait()
	var dir dirWatcher
	defer dir.close()
	sockets, report := map[string]*socket{}, host.OnNewError(w.OnError)
	for removal := false; ctx.Err() == nil; {
		files, err := dir.scan(w.Dir)
		report(err)
		dropStale(sockets, files)
		for path, file := range files {
			if previous := sockets[path]; previous == nil || previous.file == nil {
				sockets[path] = w.start(ctx, &serving, path, file, previous)
			}
		}
		// The directory itself may be removed next. inotify does not report that while a socket in it is still bound.
		removal = dir.wait(ctx, err != nil || removal)
	}
}

// dropStale stops serving the sockets that were removed or replaced. An entry stays until its goroutine has returned.
func dropStale(sockets map[string]*socket, files map[string]fs.FileInfo) {
	for path, s := range sockets {
		served, current := host.NewFileStamp(s.file), host.NewFileStamp(files[path])
		current.Mode, current.ChangeTime = served.Mode, served.ChangeTime // a chmod does not replace the socket
		if s.file != nil && current == served {
			continue
		}
		s.file = nil
		s.stop()
		select {
		case <-s.done:
			delete(sockets, path)
		default:
		}
	}
}

func (w Watcher) start(ctx context.Context, serving *sync.WaitGroup, path string, file fs.FileInfo, previous *socket) *socket {
	ctx, stop := context.WithCancel(ctx)
	done := make(chan struct{})
	serving.Go(func() {
		defer close(done)
		if previous != nil {
			<-previous.done
		}
		w.serve(ctx, path)
	})
	return &socket{file: file, stop: stop, done: done}
}

// dirWatcher watches a tree with one inotify instance.
type dirWatcher struct{ notify *fsnotify.Watcher }

// scan watches all directories and returns the sockets in them. With an error, it still returns those that it found.
func (d *dirWatcher) scan(root string) (map[string]fs.FileInfo, error) {
	failure := os.MkdirAll(root, 0o750)
	if d.notify == nil && failure == nil {
		d.notify, failure = fsnotify.NewWatcher()
	}
	files, entries := map[string]fs.FileInfo{}, 0
	err := fs.WalkDir(os.DirFS(root), ".", func(name string, entry fs.DirEntry, err error) error {
		path := filepath.Join(root, name)
		switch entries++; {
		case entries > maxEntries:
			return fmt.Errorf("it has more than %d entries; the rest is ignored", maxEntries)
		case err != nil:
		case entry.IsDir() && d.notify != nil:
			err = d.notify.Add(path) // before it is listed, so that no socket is missed
		case entry.Type() != fs.ModeSocket || strings.HasPrefix(entry.Name(), "."):
		case len(files) == maxSockets:
			return fmt.Errorf("it has more than %d sockets; the rest is ignored", maxSockets)
		default:
			var file fs.FileInfo
			if file, err = entry.Info(); err == nil {
				files[path] = file
			}
		}
		if failure == nil && (name == "." || !errors.Is(err, fs.ErrNotExist)) {
			failure = err
		}
		return nil
	})
	if err = errors.Join(failure, err); err != nil {
		return files, fmt.Errorf("cannot watch %s for plug-ins: %w", root, err)
	}
	return files, nil
}

// wait returns when the next scan is due, and reports whether a file was removed.
func (d *dirWatcher) wait(ctx context.Context, rescan bool) (removal bool) {
	var retry <-chan time.Time
	if rescan {
		retry = time.After(rescanAfter)
	}
	var events <-chan fsnotify.Event
	var watchErrors <-chan error
	if d.notify != nil {
		events, watchErrors = d.notify.Events, d.notify.Errors
	}
	for {
		select {
		case e := <-events:
			if e.Op == fsnotify.Write {
				continue
			}
			removal = e.Has(fsnotify.Remove)
		case err := <-watchErrors:
			klog.V(2).InfoS("Lost events of the plug-in directory; scanning it again", "err", err)
		case <-retry:
		case <-ctx.Done():
		}
		return removal
	}
}

func (d *dirWatcher) close() {
	if d.notify != nil {
		_ = d.notify.Close() // the watcher is stopping
	}
}
