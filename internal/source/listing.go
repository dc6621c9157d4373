package source

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host/readlimit"
)

// bytesMax is the size limit of a file or body.
const bytesMax = apis.BytesMax

// stamp tells versions of a file apart without reading it.
type stamp struct {
	dev, inode uint64
	size       int64
	changed    time.Time
	mode       fs.FileMode
}

func stampOf(info fs.FileInfo) stamp {
	s := stamp{size: info.Size(), changed: info.ModTime(), mode: info.Mode()}
	if sys, ok := info.Sys().(*syscall.Stat_t); ok {
		s.dev, s.inode = sys.Dev, sys.Ino
	}
	return s
}

// listing is what a path holds at one moment.
type listing struct {
	files map[string]listed // by path
	// missing says that the path does not exist, which is an empty set.
	missing bool
	// links are the manifests that are symbolic links.
	links []string
	// ignored are the files that ignoredName excludes.
	ignored []string
}

// listed is one manifest of a listing: its timestamp, or why it cannot be read.
type listed struct {
	stamp stamp
	err   error
}

// list looks at a path: a file, or a directory without its subdirectories.
// It follows symbolic links. An error means that nothing is known.
func list(path string) (listing, error) {
	l := listing{files: map[string]listed{}}
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		l.missing = true
		return l, nil
	}
	if err != nil {
		return l, fmt.Errorf("cannot look at %s: %w", path, err)
	}
	if !info.IsDir() {
		l.add(path, info, nil)
		return l, nil
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return l, fmt.Errorf("cannot list %s: %w", path, err)
	}
	for _, entry := range entries {
		l.addEntry(filepath.Join(path, entry.Name()), entry.Type())
	}
	return l, nil
}

// listEntries is list for some entries of a directory.
func listEntries(names map[string]bool) (listing, error) {
	l := listing{files: map[string]listed{}}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		if info, err := os.Lstat(name); err == nil {
			l.addEntry(name, info.Mode())
		} else if !errors.Is(err, fs.ErrNotExist) {
			return l, err
		}
	}
	return l, nil
}

func (l *listing) addEntry(name string, mode fs.FileMode) {
	isLink := mode&fs.ModeSymlink != 0
	switch base := filepath.Base(name); {
	case strings.HasPrefix(base, "."):
		return
	case ignoredName(base) != "":
		l.ignored = append(l.ignored, name)
		return
	case isLink:
		l.links = append(l.links, name)
	}
	info, err := os.Stat(name)
	if errors.Is(err, fs.ErrNotExist) && !isLink || err == nil && info.IsDir() { // removed meanwhile, or a directory
		return
	}
	l.add(name, info, err)
}

func (l *listing) add(path string, info fs.FileInfo, err error) {
	switch {
	case err != nil:
		l.files[path] = listed{err: fmt.Errorf("cannot look at %s: %w", path, err)}
	case !info.Mode().IsRegular():
		l.files[path] = listed{err: fmt.Errorf("cannot read %s: it is not a regular file but %s", path, kindOf(info.Mode()))}
	case info.Size() > bytesMax:
		l.files[path] = listed{err: fmt.Errorf("cannot read %s: it is larger than %d MiB; put its objects into several files",
			path, bytesMax>>20)}
	default:
		l.files[path] = listed{stamp: stampOf(info)}
	}
}

func kindOf(mode fs.FileMode) string {
	switch {
	case mode&fs.ModeNamedPipe != 0:
		return "a pipe"
	case mode&fs.ModeSocket != 0:
		return "a socket"
	case mode&fs.ModeDevice != 0:
		return "a device"
	}
	return "something else"
}

// renamedManifest matches a name with a suffix after its manifest extension, such as web.yaml.2024.
var renamedManifest = regexp.MustCompile(`(?i)\.(ya?ml|json|manifest)[^a-z]`)

// ignoredName returns why a file is not read, or "". Any other name is read, as by the kubelet;
// that includes web.yaml.txt, as browsers and Notepad save it.
func ignoredName(name string) string {
	switch ending := strings.ToLower(filepath.Ext(name)); {
	case isUsual(name):
	case isCopy(name), renamedManifest.MatchString(name) && ending != ".txt":
		return "its name is that of a copy"
	case slices.Contains([]string{".md", ".markdown", ".rst", ".adoc", ".html", ".sh"}, ending),
		strings.TrimSuffix(strings.ToLower(name), ending) == "readme":
		return "it is documentation or a script"
	}
	return ""
}

func ignoredNote(path, why string) objects.Problem {
	return objects.Problem{Origin: path, Reason: objects.ReasonIgnored, Message: "ignoring " + path + ": " + why}
}

// isCopy reports whether a name is one that editors and package managers give to another
// version of a file, or that people give to a file which is not to be read.
func isCopy(name string) bool {
	name = strings.ToLower(name)
	ending := filepath.Ext(name)
	return strings.HasSuffix(name, "~") || (strings.HasPrefix(name, "#") && strings.HasSuffix(name, "#")) ||
		strings.HasPrefix(ending, ".dpkg-") || strings.HasPrefix(ending, ".ucf-") ||
		slices.Contains([]string{
			".bak", ".backup", ".disabled", ".off", ".old", ".orig", ".pacnew", ".pacsave", ".rej", ".rpmnew", ".rpmorig", ".rpmsave",
			".save", ".swo", ".swp", ".tmp",
		}, ending)
}

// isUsual reports whether a file has one of the endings that manifests have as a rule.
// One without may be temporary, such as that of "sed -i", and get its name soon.
func isUsual(name string) bool {
	return slices.Contains([]string{".yaml", ".yml", ".json", ".manifest"}, strings.ToLower(filepath.Ext(name)))
}

// read reads a file that was listed. It fails with errTorn when the file was
// changed meanwhile.
func read(path string, want stamp) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("cannot read %s: %w", path, err)
	}
	data, err := readlimit.All(file, bytesMax)
	after, errStat := file.Stat()
	if err = errors.Join(err, errStat, file.Close()); err != nil {
		return nil, fmt.Errorf("cannot read %s: %w", path, err)
	}
	if stampOf(after) != want || int64(len(data)) != want.size {
		return nil, errTorn
	}
	return data, nil
}

var errTorn = errors.New("the file is being changed")
