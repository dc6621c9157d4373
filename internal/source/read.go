package source

import (
	"errors"
	"io/fs"
	"maps"
	"slices"

	"nodelet.dev/nodelet/internal/apis/objects"
)

// BytesMax is the size limit of a manifest.
const BytesMax = bytesMax

// Manifest is a file as the agent parses it.
type Manifest struct {
	// Data is the content of the file, nil if it is unreadable.
	Data []byte
	// Objects have the source annotations.
	Objects []objects.Object
	// StoredOnly are the objects that the agent stores and serves, but does not run.
	StoredOnly []objects.Object
	// UpgradeHooks are Helm hooks that the agent applies only at an upgrade.
	UpgradeHooks []objects.Object
	// Problems are the errors, warnings and informational messages.
	Problems []objects.Problem
	// Ratcheted are the objects with further errors, which depend on the installed version.
	Ratcheted []Ratcheted
}

// Errors returns only the errors.
func (m *Manifest) Errors() []objects.Problem {
	return slices.DeleteFunc(slices.Clone(m.Problems), objects.Problem.IsInformational)
}

// Parse reads a manifest as the agent does.
func Parse(origin string, data []byte) Manifest {
	return manifestOf(parse(objects.FileSource, origin, data), data)
}

// ParseListed is Parse for a file that was found in a directory, and so may be no manifest at all. That has only a note, and no Data.
func ParseListed(path string, data []byte) Manifest {
	in := parse(objects.FileSource, path, data)
	if in.isIgnorable(path) {
		return Manifest{Problems: []objects.Problem{in.ignoredProblem(path)}}
	}
	return manifestOf(in, data)
}

// IsIgnorable reports whether ParseListed returns only a note.
func IsIgnorable(path string, data []byte) bool {
	return !hasManifestField(data) && ParseListed(path, data).Data == nil
}

func manifestOf(in parsedManifest, data []byte) Manifest {
	return Manifest{
		Data: data, Problems: in.problems, Objects: valuesOf(in.items), StoredOnly: valuesOf(in.storedOnly),
		UpgradeHooks: valuesOf(in.upgradeHooks), Ratcheted: in.ratcheted,
	}
}

func valuesOf(items []item) (out []objects.Object) {
	for _, it := range items {
		if o, ok := it.value.(objects.Object); ok {
			out = append(out, o)
		}
	}
	return out
}

// ReadDir returns the manifests of a directory, by path, as the agent reads them. A permission error fails the whole
// call, because the agent may be able to read that file.
func ReadDir(dir string) (map[string]Manifest, error) {
	l, err := list(dir)
	if err != nil {
		return nil, err
	}
	out := map[string]Manifest{}
	for _, path := range slices.Sorted(maps.Keys(l.files)) {
		file := l.files[path]
		var data []byte
		if err = file.err; err == nil { // otherwise it may be a FIFO, and opening it would block
			data, err = read(path, file.fingerprint)
		}
		if errors.Is(err, fs.ErrPermission) {
			return nil, err
		}
		if err != nil {
			out[path] = Manifest{Problems: []objects.Problem{{Origin: path, Reason: objects.ReasonUnreadable, Message: err.Error()}}}
			continue
		}
		out[path] = ParseListed(path, data)
	}
	return out, nil
}
