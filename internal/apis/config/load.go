package config

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"nodelet.dev/nodelet/internal/host/filetree"
	"nodelet.dev/nodelet/internal/host/readlimit"
)

// Loaded is a configuration with its origins.
type Loaded struct {
	Config Configuration
	// Origins maps field paths, such as logging.format or staticPodURLHeader.Authorization, to where they were set. A
	// list has one origin. Unset fields without a default are absent.
	Origins map[string]Origin
	// Ignored are the fields of KubeletConfigurations that nodelet does not have,
	// in the order of the files.
	Ignored []IgnoredSetting
	// Warnings describe probable mistakes that do not prevent loading.
	Warnings []string

	tree *value
}

// Load merges the sources in increasing precedence: defaults, the main file, drop-ins, environment variables, flags. As
// in a JSON merge patch, mappings are merged and lists are replaced; null restores the default. Each file is a
// NodeletConfiguration or a KubeletConfiguration. The error is an Errors with all problems.
func Load(s Sources) (Loaded, error) {
	nodeletSchema := configSchema()
	out := Loaded{Warnings: s.unknownVariableWarnings()}
	standard := Default()
	if s.Kubelet != nil {
		standard = kubeletDefault()
	}
	base, err := defaults(nodeletSchema, standard)
	if err != nil {
		return out, err
	}
	var errs Errors
	explicit := object(Origin{})
	files, bad := s.files()
	errs = append(errs, bad...)
	out.Warnings = append(out.Warnings, s.misnamedFileWarnings(files)...)
	upstream := kubeletSchema()
	for _, file := range files {
		d := decoder{kind: file.kind, path: file.path, nodeletSchema: nodeletSchema, upstream: upstream, asKubelet: s.Kubelet != nil}
		explicit = merge(explicit, d.document(file.text))
		errs = append(errs, d.errs...)
		out.Ignored = append(out.Ignored, d.ignored...)
	}
	if s.Kubelet != nil {
		d := decoder{kind: FromFlag, nodeletSchema: nodeletSchema, upstream: upstream, asKubelet: true}
		explicit = d.kubeletFlags(explicit, s.Flags)
		bad, out.Ignored = d.errs, append(out.Ignored, d.ignored...)
		nestCgroupRoot(explicit)
	} else {
		var env, flags *value
		env, flags, bad = s.overrides(nodeletSchema)
		explicit = merge(merge(explicit, env), flags)
	}
	errs = append(errs, bad...)
	out.Warnings = append(out.Warnings, dropTinySizes(explicit)...)
	out.tree = merge(base, explicit)
	if len(errs) > 0 {
		return out, errs
	}
	if out.Config, err = out.tree.configuration(); err != nil {
		return out, err
	}
	out.Config.SetRunsAsKubelet(s.Kubelet != nil)
	for _, f := range out.Config.errs() {
		errs = append(errs, &Error{Origin: out.tree.find(f.Field).origin, Reason: f.Error()})
	}
	if len(errs) > 0 {
		return out, errs
	}
	out.Origins = map[string]Origin{}
	out.tree.forEachLeaf(nodeletSchema, "", func(path string, leaf *value) { out.Origins[path] = leaf.origin })
	out.Warnings = append(out.Warnings, out.exposedSecretWarnings()...)
	return out, nil
}

type file struct {
	kind OriginKind
	path string
	text []byte
}

// files reads the main file and the drop-ins.
func (s Sources) files() (list []file, errs []*Error) {
	add := func(kind OriginKind, path string, required bool) {
		text, err := read(path)
		switch {
		case errors.Is(err, fs.ErrNotExist) && !required:
		case err != nil:
			errs = append(errs, &Error{Origin: Origin{Kind: kind, Name: path}, Reason: fmt.Sprintf("cannot read it: %v", err), cause: err})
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
			errs = append(errs, &Error{
				Origin: Origin{Kind: FromDropIn, Name: dir},
				Reason: fmt.Sprintf("cannot read the drop-ins: %v", filetree.WithoutPath(err)), cause: err,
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
	return list, errs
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

// read truncates a file just above the size limit, so that the decoder reports it as too large.
func read(path string) ([]byte, error) {
	text, err := readlimit.File(path, bytesMax+1)
	if _, tooLarge := errors.AsType[*readlimit.TooLargeError](err); tooLarge {
		return text, nil
	}
	return text, filetree.WithoutPath(err)
}

// misnamedFileWarnings reports files that look like configuration but were skipped because of their extension. Loading
// them instead would change the configuration of existing nodes on upgrade. Hidden files and backups are not reported.
func (s Sources) misnamedFileWarnings(loaded []file) (warnings []string) {
	scan := func(dir, onlyStem, required string) {
		entries, _ := os.ReadDir(dir) // Sources.files reports unreadable directories
		for _, e := range entries {
			path, name := filepath.Join(dir, e.Name()), strings.TrimSuffix(e.Name(), ".txt") // Notepad appends .txt
			ext := filepath.Ext(name)
			stem := strings.TrimSuffix(name, ext)
			switch {
			case e.IsDir(), strings.HasPrefix(name, "."), onlyStem != "" && stem != onlyStem:
			case slices.ContainsFunc(loaded, func(f file) bool { return filepath.Clean(f.path) == path }):
			case e.Name() != stem+required && slices.Contains([]string{".yaml", ".yml", ".json", ".conf"}, strings.ToLower(ext)):
				warnings = append(warnings, fmt.Sprintf("%s is ignored because of its extension; move its settings to %s", path, stem+required))
			}
		}
	}
	if s.File != "" && !s.FileRequired {
		scan(filepath.Dir(s.File), strings.TrimSuffix(filepath.Base(s.File), ".yaml"), ".yaml")
	}
	if s.Kubelet != nil {
		scan(s.Kubelet.Dir, "", ".conf")
	}
	scan(s.Dir, "", ".yaml")
	return warnings
}
