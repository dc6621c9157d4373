package fakecri

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// fileSystem is a container's file system: an in-memory map of paths without directories. Paths under a mount refer to
// real host files.
type fileSystem struct {
	mounts []*runtimeapi.Mount // innermost first; immutable

	mu    sync.Mutex // guards files
	files map[string]string
}

func newFileSystem(mounts []*runtimeapi.Mount) *fileSystem {
	mounts = slices.Clone(mounts)
	slices.SortStableFunc(mounts, func(a, b *runtimeapi.Mount) int { return len(b.GetContainerPath()) - len(a.GetContainerPath()) })
	return &fileSystem{mounts: mounts, files: map[string]string{}}
}

// imageMounted reports whether path is inside an image volume. Fake image volumes are empty and read-only.
func (f *fileSystem) imageMounted(path string) bool {
	path = filepath.Clean(path)
	for _, m := range f.mounts {
		if rest, hasPrefix := strings.CutPrefix(path, filepath.Clean(m.GetContainerPath())); hasPrefix && (rest == "" || rest[0] == '/') {
			return m.GetImage() != nil
		}
	}
	return false
}

// isImage reports whether path is the mount point of an image volume.
func (f *fileSystem) isImage(path string) bool {
	return slices.ContainsFunc(f.mounts, func(m *runtimeapi.Mount) bool {
		return m.GetImage() != nil && filepath.Clean(m.GetContainerPath()) == filepath.Clean(path)
	})
}

// hostPath resolves a container path to a host path. Image volumes have no host path.
func (f *fileSystem) hostPath(path string) (host string, readonly, found bool) {
	path = filepath.Clean(path)
	for _, m := range f.mounts {
		rest, hasPrefix := strings.CutPrefix(path, filepath.Clean(m.GetContainerPath()))
		if hasPrefix && m.GetHostPath() != "" && (rest == "" || rest[0] == '/') {
			host = filepath.Join(m.GetHostPath(), rest)
			return host, m.GetReadonly() && (m.GetRecursiveReadOnly() || sameMount(m.GetHostPath(), host)), true
		}
	}
	return "", false, false
}

// sameMount reports whether file is on the same host device as dir, rather than in a submount.
func sameMount(dir, file string) bool {
	var a, b syscall.Stat_t
	if syscall.Stat(dir, &a) != nil {
		return true
	}
	if syscall.Stat(file, &b) != nil && syscall.Stat(filepath.Dir(file), &b) != nil {
		return true
	}
	return a.Dev == b.Dev
}

// writeResolvConf generates /etc/resolv.conf from the sandbox's DNS config.
func (f *fileSystem) writeResolvConf(dns *runtimeapi.DNSConfig) {
	var text strings.Builder
	if len(dns.GetSearches()) > 0 {
		text.WriteString("search " + strings.Join(dns.GetSearches(), " ") + "\n")
	}
	for _, server := range dns.GetServers() {
		text.WriteString("nameserver " + server + "\n")
	}
	if len(dns.GetOptions()) > 0 {
		text.WriteString("options " + strings.Join(dns.GetOptions(), " ") + "\n")
	}
	f.put("/etc/resolv.conf", text.String())
}

func (f *fileSystem) read(path string) (string, bool) {
	if host, _, found := f.hostPath(path); found {
		content, err := os.ReadFile(host)
		return string(content), err == nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	content, found := f.files[path]
	return content, found
}

// exists reports whether path is a file or a mounted directory.
func (f *fileSystem) exists(path string) bool {
	if host, _, found := f.hostPath(path); found {
		_, err := os.Stat(host)
		return err == nil
	}
	if f.isImage(path) {
		return true
	}
	_, found := f.read(path)
	return found
}

// list returns the entries of a directory, or path itself if it is a file.
func (f *fileSystem) list(path string) []string {
	if host, _, found := f.hostPath(path); found {
		return listHost(path, host)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	names := map[string]bool{}
	for file := range f.files {
		if file == path {
			names[path] = true
		}
		if rest, found := strings.CutPrefix(file, strings.TrimSuffix(path, "/")+"/"); found {
			name, _, _ := strings.Cut(rest, "/")
			names[name] = true
		}
	}
	return slices.Sorted(maps.Keys(names))
}

func listHost(path, host string) []string {
	if info, err := os.Stat(host); err != nil || !info.IsDir() {
		if err != nil {
			return nil
		}
		return []string{path}
	}
	entries, err := os.ReadDir(host)
	if err != nil {
		return nil
	}
	names := make([]string, 0, len(entries))
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

// put sets an in-memory file, ignoring mounts.
func (f *fileSystem) put(path, content string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.files[path] = content
}

// write writes a file, honoring mounts and their read-only flags.
func (f *fileSystem) write(path, content string, appending bool) error {
	if host, readonly, found := f.hostPath(path); found {
		return writeHost(host, content, readonly, appending)
	}
	if f.imageMounted(path) {
		return syscall.EROFS
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if appending {
		content = f.files[path] + content
	}
	f.files[path] = content
	return nil
}

func writeHost(host, content string, readonly, appending bool) error {
	if readonly {
		return syscall.EROFS
	}
	flags := os.O_CREATE | os.O_WRONLY | os.O_TRUNC
	if appending {
		flags = os.O_CREATE | os.O_WRONLY | os.O_APPEND
	}
	file, err := os.OpenFile(host, flags, 0o644) // the usual mode with umask 022
	if err != nil {
		return err
	}
	_, err = file.WriteString(content)
	return errors.Join(err, file.Close())
}

func (f *fileSystem) remove(path string) error {
	if f.imageMounted(path) {
		return syscall.EROFS
	}
	if host, readonly, found := f.hostPath(path); found {
		if readonly {
			return syscall.EROFS
		}
		if err := os.Remove(host); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.files, path)
	return nil
}

// logFile is a container log in CRI format. The zero value discards writes.
type logFile struct {
	mu   sync.Mutex // guards file, which a rotation replaces
	file *os.File
}

// open opens the log, or reopens it after a rotation.
func (l *logFile) open(path string) error {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o640)
	if err != nil {
		return fmt.Errorf("cannot open the log: %w", err)
	}
	l.mu.Lock()
	old := l.file
	l.file = file
	l.mu.Unlock()
	if old != nil {
		return old.Close()
	}
	return nil
}

func (l *logFile) write(stream, text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.file == nil {
		return
	}
	for line := range strings.Lines(text) {
		tag := "P"
		if strings.HasSuffix(line, "\n") {
			tag = "F"
		}
		// A full disk loses log lines in containerd too.
		_, _ = fmt.Fprintf(l.file, "%s %s %s %s\n", time.Now().Format(time.RFC3339Nano), stream, tag, strings.TrimSuffix(line, "\n"))
	}
}

func (l *logFile) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.file != nil {
		_ = l.file.Close()
		l.file = nil
	}
}
