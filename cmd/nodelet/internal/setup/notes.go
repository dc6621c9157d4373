package setup

import (
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strings"

	"k8s.io/utils/ptr"
)

// notes are what setup did to a machine. They are what an undo needs.
type notes struct {
	Files  []File   `json:"files,omitempty"`
	Images []string `json:"images,omitempty"`
}

func (m Machine) notesPath() string { return path.Join(m.Dir, "setup.json") }

func (m Machine) read() (notes, error) {
	var n notes
	text, err := m.content(m.notesPath())
	if err != nil {
		return n, fmt.Errorf("cannot read what the last setup did: %w", err)
	}
	if text == nil {
		return n, nil
	}
	if err := json.Unmarshal([]byte(*text), &n); err != nil {
		return n, fmt.Errorf("cannot read what the last setup did, in %s: %w", m.notesPath(), err)
	}
	return n, nil
}

// write keeps notes; empty ones need no file.
func (m Machine) write(n notes) error {
	if len(n.Files) == 0 && len(n.Images) == 0 {
		return m.put(m.notesPath(), nil)
	}
	text, err := json.MarshalIndent(n, "", "  ")
	if err != nil {
		return fmt.Errorf("cannot note what setup does: %w", err)
	}
	return m.put(m.notesPath(), new(string(text)+"\n"))
}

func (n *notes) file(path string) int {
	return slices.IndexFunc(n.Files, func(f File) bool { return f.Path == path })
}

// with notes a change. Of two changes to a file the first one knows what was there, unless
// somebody else has changed it in between.
func (n *notes) with(f File) notes {
	if i := n.file(f.Path); i < 0 {
		n.Files = append(n.Files, f)
	} else {
		if same(f.Before, n.Files[i].After) {
			f.Before = n.Files[i].Before
			f.OnlyOCIRuntime = f.OnlyOCIRuntime && n.Files[i].OnlyOCIRuntime
		}
		f.Restart = f.Restart || n.Files[i].Restart
		n.Files[i] = f
	}
	return *n
}

func (n *notes) withImage(name string) notes {
	if !slices.Contains(n.Images, name) {
		n.Images = append(n.Images, name)
	}
	return *n
}

// without returns what is left when a plan of Undo was applied: files that somebody else changed.
func (n *notes) without(p *Plan) notes {
	return notes{Files: slices.DeleteFunc(slices.Clone(n.Files), func(f File) bool { return !slices.Contains(p.kept, f.Path) })}
}

// Undo returns the plan that takes back what setup did. Files that somebody else has changed
// since stay as they are, and the plan says so.
func (m Machine) Undo() (Plan, error) {
	p := Plan{undo: true}
	done, err := m.read()
	if err != nil {
		return p, err
	}
	p.Images = done.Images
	for _, f := range slices.Backward(done.Files) {
		now, err := m.content(f.Path)
		switch {
		case err != nil:
			return p, fmt.Errorf("cannot take back the change of %s: %w", f.Path, err)
		case same(now, f.After):
			f.Before, f.After = f.After, f.Before
			p.Files = append(p.Files, f)
		case !same(now, f.Before):
			p.kept = append(p.kept, f.Path)
			p.Notes = append(p.Notes, fmt.Sprintf("%s stays: somebody else has changed it since. What it held before is in %s",
				f.Path, m.notesPath()))
			if strings.Contains(ptr.Deref(f.After, ""), "BinaryName") {
				p.Notes = append(p.Notes, "The OCI runtime stays too; to return to runc, run nodelet setup --oci-runtime runc")
			}
		}
	}
	return p, nil
}
