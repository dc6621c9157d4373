package git

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host/atomicfile"
	"nodelet.dev/nodelet/internal/source"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// copySuffix ends the hidden name of a file that a file from git has replaced.
const copySuffix = ".before-git"

// manifestDir is the path of the manifest directory. [source.GitFiles] describes the layout of a delivery. Only the rename of that
// link changes what the agent reads, so a delivery may be interrupted anywhere.
type manifestDir string

func (d manifestDir) join(names ...string) string {
	return filepath.Join(string(d), filepath.Join(names...))
}

// hidden returns the folder that has the copies of commits.
func (d manifestDir) hidden() string { return d.join(filepath.Dir(source.GitFiles)) }

// isIntact reports whether nobody has edited, replaced or removed a file of the delivered commit.
func (d manifestDir) isIntact(delivered source.GitCommit) bool {
	for name, hash := range delivered.Files {
		if !source.IsGitLink(d.join(name)) {
			return false
		}
		data, err := readFile(os.Open(d.join(name)))
		if err != nil || hashOf(data) != hash {
			return false
		}
	}
	return true
}

// switchTo puts staged files into force.
func (d manifestDir) switchTo(ctx context.Context, s *staged) error {
	unlock, err := manifests.Lock(ctx, string(d), func() {})
	if err != nil {
		return err
	}
	defer unlock()
	for _, name := range s.manifests {
		if err := d.checkKeepsNamespace(name, s); err != nil {
			return err
		}
	}
	if err := d.ensureCurrent(); err != nil {
		return err
	}
	applied := d.appliedAs(s.manifests)
	for _, name := range slices.Concat(slices.Sorted(maps.Keys(s.Files)), applied) {
		if err := d.link(name); err != nil {
			return fmt.Errorf("cannot replace %s: %w", d.join(name), err)
		}
	}
	if err := atomicfile.SyncDir(string(d)); err != nil {
		return err
	}
	if err := d.setCurrent(s); err != nil {
		return err
	}
	for _, name := range applied {
		d.removeEarlierManifests(name)
	}
	return nil
}

// checkKeepsNamespace refuses a manifest that takes over an application, but lacks the namespace that apply -n has written into the
// installed file. The application would start again in the namespace default, with empty claims.
func (d manifestDir) checkKeepsNamespace(name string, s *staged) error {
	for _, replaced := range append(d.appliedAs([]string{name}), name) {
		if source.IsGitLink(d.join(replaced)) {
			continue
		}
		installed := refsIn(d.join(replaced))
		if len(installed) == 0 {
			continue
		}
		next := refsIn(filepath.Join(s.path, name))
		for _, ref := range installed {
			inDefault := objects.Ref{Kind: ref.Kind, Namespace: metav1.NamespaceDefault, Name: ref.Name}
			if !slices.Contains(next, ref) && slices.Contains(next, inDefault) && !slices.Contains(installed, inDefault) {
				return fmt.Errorf("%s would move %s into the namespace default, where its data is not; give its objects the namespace %s, "+
					"or delete the application first; see nodelet help delivery", name, ref, ref.Namespace)
			}
		}
	}
	return nil
}

// refsIn returns the valid objects of a file, which need not exist.
func refsIn(path string) (refs []objects.Ref) {
	data, _ := readFile(os.Open(path))
	for _, o := range source.Parse(path, data).Objects {
		refs = append(refs, objects.RefOf(o))
	}
	return refs
}

// ensureCurrent puts a delivery without content into force if there is none, so that new links count as absent. That delivery lists
// the links that exist already: their files were lost, and the agent must keep their objects.
func (d manifestDir) ensureCurrent() error {
	if source.ReadGitCommit(string(d)).Files != nil {
		return nil
	}
	empty, err := d.newStaged(source.GitCommit{})
	if err != nil {
		return err
	}
	for _, name := range d.gitLinks() {
		empty.Files[name] = ""
	}
	if err := empty.finish(); err != nil {
		return err
	}
	return d.setCurrent(empty)
}

func (d manifestDir) setCurrent(s *staged) error {
	if err := d.replaceWithLink(source.GitFiles, filepath.Base(s.path)); err != nil {
		return err
	}
	return atomicfile.SyncDir(d.hidden())
}

// appliedAs returns the files that apply --name has installed under the names of some manifests.
func (d manifestDir) appliedAs(files []string) (names []string) {
	for _, file := range files {
		name := apps.ApplicationOf(file) + source.AppSuffix
		if _, err := os.Stat(d.join(name)); err == nil {
			names = append(names, name)
		}
	}
	return names
}

// link makes a name a link to the delivered files, without changing what the agent reads there. So a file of that name first joins
// those files, and the next switch replaces or removes it.
func (d manifestDir) link(name string) error {
	if source.IsGitLink(d.join(name)) {
		return nil
	}
	data, err := readFile(os.Open(d.join(name)))
	if err == nil {
		backup := d.join("." + name + copySuffix)
		if _, err := os.Lstat(backup); err == nil { // a later edit on the machine must not displace the file from before the move
			backup = d.join("." + name + ".edited" + copySuffix)
		}
		err = errors.Join(atomicfile.Replace(backup, data, 0o600), atomicfile.Replace(d.join(source.GitFiles, name), data, 0o600))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return d.replaceWithLink(name, filepath.Join(source.GitFiles, name))
}

func (d manifestDir) replaceWithLink(name, target string) error {
	next := filepath.Join(d.hidden(), "next")
	_ = os.Remove(next) // a killed agent may have left it
	if err := os.Symlink(target, next); err != nil {
		return err
	}
	return os.Rename(next, d.join(name))
}

// removeEarlierManifests removes what apply has kept for an undo of a file. After releases from git, an undo must not return to it.
func (d manifestDir) removeEarlierManifests(name string) {
	entries, _ := os.ReadDir(string(d))
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), "."+name+".") && !strings.HasSuffix(e.Name(), copySuffix) {
			_ = os.Remove(d.join(e.Name()))
		}
	}
}

func (d manifestDir) gitLinks() (names []string) {
	entries, _ := os.ReadDir(string(d)) // the file source reports an error
	for _, e := range entries {
		if source.IsGitLink(d.join(e.Name())) {
			names = append(names, e.Name())
		}
	}
	return names
}

// removeUnused removes the links and the copies that are not in force. It ignores errors, because it runs after each fetch.
func (d manifestDir) removeUnused() {
	delivered := source.ReadGitCommit(string(d))
	for _, name := range d.gitLinks() {
		if _, err := os.Stat(d.join(name)); errors.Is(err, fs.ErrNotExist) && delivered.Lacks(name) {
			_ = os.Remove(d.join(name))
		}
	}
	current, err := os.Readlink(d.join(source.GitFiles))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return
	}
	entries, _ := os.ReadDir(d.hidden())
	for _, e := range entries {
		if e.IsDir() && e.Name() != current {
			_ = os.RemoveAll(filepath.Join(d.hidden(), e.Name()))
		}
	}
}
