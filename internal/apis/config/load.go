package config

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"nodelet.dev/nodelet/internal/host/readlimit"
)

// Loaded is a configuration with its origins.
type Loaded struct {
	Config Configuration
	// Origins tells of each field where its value was said, by its path, such as
	// logging.format or staticPodURLHeader.Authorization. A list has one origin.
	// Fields that nobody set and that have no default are missing.
	Origins map[string]Origin
	// Ignored are the fields of KubeletConfigurations that nodelet does not have,
	// in the order of the files.
	Ignored []Ignored
	// Warnings tell what is probably a mistake and stops nothing.
	Warnings []string

	tree *value
}

// Load merges what the sources say: a flag goes over a variable, that over a
// drop-in, that over the file, and that over the defaults. Objects and mappings
// are merged field by field and lists are replaced, as in a JSON merge patch;
// null takes back what was said before, so that the default holds again. Files
// hold a NodeletConfiguration or a KubeletConfiguration. The error is Errors,
// with everything that is wrong.
func Load(s Sources) (Loaded, error) {
	own := ownSchema()
	out := Loaded{Warnings: s.strange()}
	standard := Default()
	if s.Kubelet != nil {
		standard = kubeletDefault()
	}
	base, err := defaults(own, standard)
	if err != nil {
		return out, err
	}
	var faults Errors
	said := object(Origin{})
	files, bad := s.files()
	faults = append(faults, bad...)
	theirs := kubeletSchema()
	for _, file := range files {
		d := decoder{kind: file.kind, path: file.path, own: own, theirs: theirs, asKubelet: s.Kubelet != nil}
		said = merge(said, d.document(file.text))
		faults = append(faults, d.faults...)
		out.Ignored = append(out.Ignored, d.ignored...)
	}
	if s.Kubelet != nil {
		d := decoder{kind: FromFlag, own: own, theirs: theirs, asKubelet: true}
		said = d.kubeletFlags(said, s.Flags)
		bad, out.Ignored = d.faults, append(out.Ignored, d.ignored...)
		nestCgroupRoot(said)
	} else {
		var env, flags *value
		env, flags, bad = s.overrides(own)
		said = merge(merge(said, env), flags)
	}
	faults = append(faults, bad...)
	out.tree = merge(base, said)
	if len(faults) > 0 {
		return out, faults
	}
	if out.Config, err = out.tree.configuration(); err != nil {
		return out, err
	}
	for _, f := range out.Config.faults() {
		faults = append(faults, &Error{Origin: out.tree.find(f.Field).origin, Reason: f.Error()})
	}
	if len(faults) > 0 {
		return out, faults
	}
	out.Origins = map[string]Origin{}
	out.tree.each(own, "", func(path string, leaf *value) { out.Origins[path] = leaf.origin })
	out.Warnings = append(out.Warnings, out.exposed()...)
	return out, nil
}

// file is the text of a file.
type file struct {
	kind OriginKind
	path string
	text []byte
}

// files reads the main file and the drop-ins.
func (s Sources) files() (list []file, faults []*Error) {
	add := func(kind OriginKind, path string, required bool) {
		text, err := read(path)
		switch {
		case errors.Is(err, fs.ErrNotExist) && !required:
		case err != nil:
			faults = append(faults, &Error{Origin: Origin{Kind: kind, Name: path}, Reason: fmt.Sprintf("cannot read it: %v", err), cause: err})
		default:
			list = append(list, file{kind, path, text})
		}
	}
	if s.File != "" {
		add(FromFile, s.File, s.FileRequired)
	}
	addAll := func(dir string, required bool, find func(dir string) ([]string, error)) {
		if dir == "" {
			return
		}
		paths, err := find(dir)
		if err != nil && (required || !errors.Is(err, fs.ErrNotExist)) {
			faults = append(faults, &Error{
				Origin: Origin{Kind: FromDropIn, Name: dir},
				Reason: fmt.Sprintf("cannot read the drop-ins: %v", readlimit.Cause(err)), cause: err,
			})
		}
		for _, path := range paths {
			add(FromDropIn, path, true)
		}
	}
	if s.Kubelet != nil {
		addAll(s.Kubelet.Dir, true, kubeletDropIns)
	}
	addAll(s.Dir, s.DirRequired, dropIns)
	return list, faults
}

// dropIns returns the *.yaml files of a directory in lexical order.
func dropIns(dir string) (paths []string, err error) {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), ".yaml") && !strings.HasPrefix(e.Name(), ".") {
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	return paths, err
}

// read reads a file, of which it takes a little more than is allowed: decoding it tells.
func read(path string) ([]byte, error) {
	text, err := readlimit.File(path, bytesMax+4)
	if _, tooLarge := errors.AsType[*readlimit.TooLargeError](err); tooLarge {
		return text, nil
	}
	return text, readlimit.Cause(err)
}
