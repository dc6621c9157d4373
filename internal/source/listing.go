package source

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/host/filetree"
	"nodelet.dev/nodelet/internal/host/readlimit"
)

// bytesMax is the size limit of a file or body.
const bytesMax = apis.BytesMax

// listing is a snapshot of the manifest path.
type listing struct {
	files map[string]listedFile // by path
	// missing means that the path does not exist, which is an empty set.
	missing bool
	// links are the manifests that are symbolic links.
	links []string
	// ignored are the files that ignoreReason excludes.
	ignored []string
	// commit is read only if a link from git leads to nothing.
	commit *GitCommit
}

// listedFile is the metadata fingerprint of a manifest, or the reason why it is unreadable.
type listedFile struct {
	fingerprint host.FileStamp
	err         error
}

// list lists a file or a directory, following symlinks and skipping subdirectories. After an error the content is
// unknown.
func list(path string) (listing, error) {
	l := listing{files: map[string]listedFile{}}
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		l.missing = true
		return l, nil
	}
	if err != nil {
		return l, fmt.Errorf("cannot stat %s: %w", path, err)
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
	l := listing{files: map[string]listedFile{}}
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
	case ignoreReason(base) != "":
		l.ignored = append(l.ignored, name)
		return
	case isLink:
		l.links = append(l.links, name)
	}
	info, err := os.Stat(name)
	if errors.Is(err, fs.ErrNotExist) && !isLink || err == nil && info.IsDir() { // removed meanwhile, or a directory
		return
	}
	if errors.Is(err, fs.ErrNotExist) && l.isUnusedGitLink(name) {
		return
	}
	l.add(name, info, err)
}

func (l *listing) isUnusedGitLink(path string) bool {
	if !IsGitLink(path) {
		return false
	}
	if l.commit == nil {
		l.commit = new(ReadGitCommit(filepath.Dir(path)))
	}
	return l.commit.Lacks(filepath.Base(path))
}

func (l *listing) add(path string, info fs.FileInfo, err error) {
	switch {
	case err != nil:
		l.files[path] = listedFile{err: fmt.Errorf("cannot stat %s: %w", path, err)}
	case !info.Mode().IsRegular():
		l.files[path] = listedFile{err: fmt.Errorf("cannot read %s: it is not a regular file but %s", path, filetree.DescribeType(info.Mode()))}
	case info.Size() > bytesMax:
		l.files[path] = listedFile{err: fmt.Errorf("cannot read %s: it is larger than %d MiB; put its objects into several files",
			path, bytesMax>>20)}
	default:
		l.files[path] = listedFile{fingerprint: host.NewFileStamp(info)}
	}
}

// renamedManifest matches a name with a suffix after its manifest extension, such as web.yaml.2024.
var renamedManifest = regexp.MustCompile(`(?i)\.(ya?ml|json|manifest)[^a-z]`)

// ignoreReason returns why a file is not read, or "". Any other name is read, as by the kubelet;
// that includes web.yaml.txt, as browsers and Notepad save it.
func ignoreReason(name string) string {
	switch ext := strings.ToLower(filepath.Ext(name)); {
	case hasManifestExtension(name):
	case isBackupName(name), renamedManifest.MatchString(name) && ext != ".txt":
		return "its name indicates a backup"
	case slices.Contains([]string{".md", ".markdown", ".rst", ".adoc", ".html", ".sh"}, ext),
		strings.TrimSuffix(strings.ToLower(name), ext) == "readme":
		return "it is documentation or a script"
	}
	return ""
}

// ReadsName reports whether the manifest directory's file of this name is read.
func ReadsName(name string) bool { return !strings.HasPrefix(name, ".") && ignoreReason(name) == "" }

func ignoredFileProblem(path, why string) objects.Problem {
	return objects.Problem{Origin: path, Reason: objects.ReasonIgnored, Message: "ignoring " + path + ": " + why}
}

// isBackupName reports whether a name marks a backup by an editor or a package manager, or a disabled file.
func isBackupName(name string) bool {
	name = strings.ToLower(name)
	ext := filepath.Ext(name)
	return strings.HasSuffix(name, "~") || (strings.HasPrefix(name, "#") && strings.HasSuffix(name, "#")) ||
		strings.HasPrefix(ext, ".dpkg-") || strings.HasPrefix(ext, ".ucf-") ||
		slices.Contains([]string{
			".bak", ".backup", ".disabled", ".off", ".old", ".orig", ".pacnew", ".pacsave", ".rej", ".rpmnew", ".rpmorig", ".rpmsave",
			".save", ".swo", ".swp", ".tmp",
		}, ext)
}

// hasManifestExtension reports whether a name has a manifest extension. Other files may be temporary, like those of "sed -i".
func hasManifestExtension(name string) bool {
	return slices.Contains([]string{".yaml", ".yml", ".json", ".manifest"}, strings.ToLower(filepath.Ext(name)))
}

// read reads a listed file. It returns errModified if the file changed since the listing.
func read(path string, want host.FileStamp) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("cannot read %s: %w", path, err)
	}
	data, err := readlimit.All(file, bytesMax)
	after, errStat := file.Stat()
	if err = errors.Join(err, errStat, file.Close()); err != nil {
		return nil, fmt.Errorf("cannot read %s: %w", path, err)
	}
	if host.NewFileStamp(after) != want || int64(len(data)) != want.Size {
		return nil, errModified
	}
	return data, nil
}

var errModified = errors.New("the file is being changed")

var kindField = regexp.MustCompile(`(?m)(^[\s-]*|[{,"']\s*)kind["']?\s*:`)

// hasManifestField reports whether a text is meant to be a manifest, however broken. It searches for the words first, because kindField
// takes seconds for a large data file.
func hasManifestField(data []byte) bool {
	return bytes.Contains(data, []byte("apiVersion")) || bytes.Contains(data, []byte("kind")) && kindField.Match(data)
}

// isIgnorable reports whether a file gets a note instead of errors, provided that it has never held an object. An empty manifest
// is probably being written.
func (p *parsedManifest) isIgnorable(path string) bool {
	if IsKustomization(path) && len(p.items)+len(p.storedOnly)+len(p.upgradeHooks) == 0 {
		return true // as an invalid manifest, it would keep the removed objects whose names it has
	}
	return p.notManifest && !strings.HasSuffix(path, AppSuffix) && (!p.isEmpty || !hasManifestExtension(path))
}

// ignoredProblem returns that note.
func (p *parsedManifest) ignoredProblem(path string) objects.Problem {
	problem := ignoredFileProblem(path, cmp.Or(p.foreignAdvice, "it is not a manifest"))
	if p.foreignAdvice != "" {
		problem.Reason = objects.ReasonIgnoredForeign
	}
	if IsKustomization(path) {
		problem = ignoredFileProblem(path, "a Kustomization is not a manifest; "+apis.KustomizeAdvice)
		problem.Reason = objects.ReasonKustomization
	}
	return problem
}

// IsKustomization goes by the name, because such a file needs neither apiVersion nor kind.
func IsKustomization(path string) bool {
	return slices.Contains([]string{"kustomization.yaml", "kustomization.yml", "Kustomization"}, filepath.Base(path))
}
