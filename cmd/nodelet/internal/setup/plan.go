package setup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pmezard/go-difflib/difflib"

	"nodelet.dev/nodelet/cmd/nodelet/internal/preflight"
	"nodelet.dev/nodelet/internal/host/readlimit"
)

// Machine is what setup changes.
type Machine struct {
	// Root is where the file system of the machine begins; empty for this machine.
	Root string
	// Dir is where setup notes what it replaced, without Root.
	Dir string
	// Restart restarts the container runtime, and the agent if it runs.
	Restart func(ctx context.Context) error
	// Reload makes the agent, if it runs, reload its configuration.
	Reload func() error
	Images Images
}

// Images are those of the container runtime.
type Images interface {
	// Add gets an image, and tells from where.
	Add(ctx context.Context, name string) (source string, err error)
	// Remove removes one that Add has got. It is no error if it is not there.
	Remove(ctx context.Context, name string) error
}

// File is a file that changes.
type File struct {
	Path string `json:"path"`
	// Before and After are what it holds; nil where it does not exist.
	Before *string `json:"before"`
	After  *string `json:"after"`
	// Restart says that the runtime reads it at its start alone.
	Restart bool `json:"restart,omitempty"`
	// Reload is set for the agent's configuration.
	Reload bool `json:"reload,omitempty"`
	// OnlyOCIRuntime is set if the change only selects the OCI runtime, which does not affect running pods.
	OnlyOCIRuntime bool `json:"onlyOCIRuntime,omitempty"`
}

// Plan is what is to be done, in this order: files, a restart of the runtime if one of them
// asks for it, images.
type Plan struct {
	Files  []File
	Images []string
	// Notes are what the user has to know about it.
	Notes []string
	// undo says that the plan takes back an earlier one.
	undo bool
	// kept are files that an undo leaves alone.
	kept []string
	// runtimeSwitch, if set, must pass its trial first, during which the only file holds trialConfig.
	runtimeSwitch RuntimeSwitch
	trialConfig   *string
}

// Empty reports whether there is nothing to do.
func (p *Plan) Empty() bool { return len(p.Files) == 0 && len(p.Images) == 0 }

// NeedsDrain reports whether an undo may remove something that running pods depend on.
func (p *Plan) NeedsDrain() bool {
	return len(p.Images) > 0 || slices.ContainsFunc(p.Files, func(f File) bool { return !f.OnlyOCIRuntime })
}

// Restarts reports whether the runtime has to be restarted.
func (p *Plan) Restarts() bool {
	return slices.ContainsFunc(p.Files, func(f File) bool { return f.Restart })
}

// Plan returns what mends the faults that checks found. A change that a file has already is left out,
// except for a unit, which needs a restart then.
func (m Machine) Plan(results []preflight.Result) (Plan, error) {
	var p Plan
	notes, err := m.read()
	if err != nil {
		return p, err
	}
	for _, r := range results {
		for _, c := range r.Changes {
			if c.Image != "" {
				p.Images = append(p.Images, c.Image)
				continue
			}
			if err := m.edit(&p, c); err != nil {
				p.Notes = append(p.Notes, fmt.Sprintf("cannot change %s: %v", c.File, err))
			}
		}
	}
	p.Files = slices.DeleteFunc(p.Files, func(f File) bool { return same(f.Before, f.After) && !f.isUnit() })
	for _, f := range p.Files {
		if i := notes.file(f.Path); i >= 0 && !same(f.Before, notes.Files[i].After) {
			p.Notes = append(p.Notes, f.Path+" was changed by somebody else after the last setup")
		}
	}
	return p, nil
}

// edit adds a change to a plan, on top of what the plan does to the same file.
func (m Machine) edit(p *Plan, c preflight.Change) error {
	i := slices.IndexFunc(p.Files, func(f File) bool { return f.Path == c.File })
	if i < 0 {
		now, err := m.content(c.File)
		if err != nil {
			return err
		}
		i = len(p.Files)
		p.Files = append(p.Files, File{Path: c.File, Before: now, After: now})
	}
	f := &p.Files[i]
	text := ""
	if f.After != nil {
		text = *f.After
	}
	text, err := c.Edit(text)
	if err != nil {
		return err
	}
	f.After, f.Restart = &text, f.Restart || c.Restart
	return nil
}

// content returns what a file holds, nil if there is none.
func (m Machine) content(path string) (*string, error) {
	text, err := readlimit.File(filepath.Join(m.Root, path), readlimit.System)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil //nolint:nilnil // no file is an answer
	case err != nil:
		return nil, err
	}
	return new(string(text)), nil
}

func same(a, b *string) bool { return a == b || a != nil && b != nil && *a == *b }

// String shows a plan as people read it: each file with what is new in it, or what changes.
func (p *Plan) String() string {
	var b strings.Builder
	if p.runtimeSwitch != nil {
		b.WriteString("restart containerd with a temporary runtime handler, and start a trial sandbox; if it starts:\n")
	}
	for _, f := range p.Files {
		switch {
		case f.After == nil:
			fmt.Fprintf(&b, "remove %s\n", f.Path)
		case f.Before == nil:
			fmt.Fprintf(&b, "create %s\n%s", f.Path, indented(*f.After))
		case !same(f.Before, f.After):
			fmt.Fprintf(&b, "change %s\n%s", f.Path, indented(difference(*f.Before, *f.After)))
		}
		if f.isUnit() && f.After != nil {
			fmt.Fprintf(&b, "enable and start %s\n", filepath.Base(f.Path))
		}
	}
	if p.Restarts() {
		b.WriteString("restart containerd, and nodelet if it runs; containers run on\n")
	}
	for _, image := range p.Images {
		if p.undo {
			fmt.Fprintf(&b, "remove the image %s\n", image)
		} else {
			fmt.Fprintf(&b, "pull the image %s, or build it here if no registry answers\n", image)
		}
	}
	for _, note := range p.Notes {
		fmt.Fprintf(&b, "note: %s\n", note)
	}
	return b.String()
}

func indented(text string) string {
	var b strings.Builder
	for line := range strings.Lines(text) {
		b.WriteString("    " + strings.TrimRight(line, "\r\n") + "\n")
	}
	return b.String()
}

// difference shows two versions of a text, as diff -U1 does.
func difference(before, after string) string {
	lines := func(text string) []string { return slices.Collect(strings.Lines(strings.TrimRight(text, "\n") + "\n")) }
	text, err := difflib.GetUnifiedDiffString(difflib.UnifiedDiff{A: lines(before), B: lines(after), Context: 1})
	if err != nil {
		return after // it cannot fail on strings
	}
	return text
}
