package source

import (
	"maps"
	"slices"
)

// BytesMax is the size that a manifest may have.
const BytesMax = bytesMax

// Manifest is what a file holds, as the agent takes it.
type Manifest struct {
	// Data is the content of the file, nil if it is unreadable.
	Data []byte
	// Objects have the marks of their source.
	Objects []Object
	// UpgradeHooks are Helm hooks that the agent applies only once the manifest changes.
	UpgradeHooks []Object
	// Problems are what is wrong with it, and notes.
	Problems []Problem
}

// Broken returns what is wrong, without the notes.
func (m *Manifest) Broken() []Problem {
	return slices.DeleteFunc(slices.Clone(m.Problems), Problem.Note)
}

// Parse reads a manifest as the agent does.
func Parse(origin string, data []byte) Manifest {
	in := parse(FileName, origin, data)
	out := Manifest{Data: data, Problems: in.problems}
	for _, it := range in.items {
		if o, ok := it.value.(Object); ok {
			out.Objects = append(out.Objects, o)
		}
	}
	for _, it := range in.upgradeHooks {
		if o, ok := it.value.(Object); ok {
			out.UpgradeHooks = append(out.UpgradeHooks, o)
		}
	}
	return out
}

// ReadDir returns the manifests of a directory, by path, as the agent reads them.
func ReadDir(dir string) (map[string]Manifest, error) {
	l, err := list(dir)
	if err != nil {
		return nil, err
	}
	out := map[string]Manifest{}
	for _, path := range slices.Sorted(maps.Keys(l.files)) {
		file := l.files[path]
		var data []byte
		if err = file.err; err == nil { // else it may be a pipe, which nobody opens
			data, err = read(path, file.stamp)
		}
		if err != nil {
			out[path] = Manifest{Problems: []Problem{{Origin: path, Reason: "Unreadable", Message: err.Error()}}}
			continue
		}
		out[path] = Parse(path, data)
	}
	return out, nil
}
