package setup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/pmezard/go-difflib/difflib"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/cmd/nodelet/internal/preflight"
	"nodelet.dev/nodelet/internal/host/readlimit"
)

// Machine is the host to set up.
type Machine struct {
	// Root is the prefix of all paths, normally empty.
	Root string
	// JournalDir is the directory of the undo journal, without the Root prefix.
	JournalDir string
	// Restart restarts the container runtime, and the agent if it runs.
	Restart func(ctx context.Context) error
	// ProbeCRI fails unless the runtime serves CRI. It is nil if Restart does not affect the runtime.
	ProbeCRI func(ctx context.Context) error
	// Reload makes the agent, if it runs, reload its configuration.
	Reload func() error
	Images Images
}

// Images manages the images of the container runtime.
type Images interface {
	// Add pulls or builds an image, and returns its source.
	Add(ctx context.Context, name string) (source string, err error)
	// Remove removes an image. A missing image is not an error.
	Remove(ctx context.Context, name string) error
}

// File is a change to one file.
type File struct {
	Path string `json:"path"`
	// Before and After are the content, or nil if the file does not exist.
	Before *string `json:"before"`
	After  *string `json:"after"`
	// Restart is set if the change requires a restart of the runtime.
	Restart bool `json:"restart,omitempty"`
	// Reload is set for the agent's configuration.
	Reload bool `json:"reload,omitempty"`
	// OnlyOCIRuntime is set if the change only selects the OCI runtime, which does not affect running pods.
	OnlyOCIRuntime bool `json:"onlyOCIRuntime,omitempty"`
	// Tuning is set for a change of --tune. It is never merged with another kind of change, so that it can be undone alone.
	Tuning bool `json:"tuning,omitempty"`
	// heading is printed before the change.
	heading string
}

// Plan lists the steps of a setup or an undo. Files are written first, then the runtime is restarted if necessary, then
// images are added or removed, then commands run.
type Plan struct {
	Files  []File
	Images []string
	// Commands are run, or reverted by an undo.
	Commands []preflight.Command
	// Notes are warnings for the user.
	Notes []string
	// undo is set if the plan reverts a setup.
	undo bool
	// remaining is the journal after an undo.
	remaining undoJournal
	// runtimeSwitch, if set, is tested first, with trialConfig written to the plan's single file.
	runtimeSwitch RuntimeSwitch
	trialConfig   *string
}

// Empty reports whether there is nothing to do.
func (p *Plan) Empty() bool { return len(p.Files) == 0 && len(p.Images) == 0 && len(p.Commands) == 0 }

// NeedsDrain reports whether an undo may remove something that running pods depend on.
func (p *Plan) NeedsDrain() bool {
	affectsPods := func(f File) bool { return !f.OnlyOCIRuntime && !f.Tuning }
	return len(p.Images) > 0 || len(p.Commands) > 0 || slices.ContainsFunc(p.Files, affectsPods)
}

// Restarts reports whether the runtime has to be restarted.
func (p *Plan) Restarts() bool {
	return slices.ContainsFunc(p.Files, func(f File) bool { return f.Restart })
}

// Plan collects the changes that the checks propose. It omits files that are up to date, except for systemd units,
// which then need a restart.
func (m Machine) Plan(results []preflight.Result) (Plan, error) {
	var p Plan
	journal, err := m.readJournal()
	if err != nil {
		return p, err
	}
	for _, r := range results {
		if r.SideEffect != "" && len(r.Changes) > 0 {
			p.Notes = append(p.Notes, r.SideEffect)
		}
		for _, c := range r.Changes {
			switch {
			case c.Image != "":
				p.Images = append(p.Images, c.Image)
			case c.Command.Run != nil:
				p.Commands = append(p.Commands, c.Command)
			default:
				if err := m.edit(&p, c); err != nil {
					p.Notes = append(p.Notes, fmt.Sprintf("cannot change %s: %v", c.File, err))
				}
			}
		}
	}
	p.Files = slices.DeleteFunc(p.Files, func(f File) bool { return equalContent(f.Before, f.After) && !f.isUnit() })
	for _, f := range p.Files {
		if i := lastChange(journal.Files, f.Path); i >= 0 && !equalContent(f.Before, journal.Files[i].After) {
			p.Notes = append(p.Notes, f.Path+" was modified after the last setup")
		}
	}
	return p, nil
}

// edit adds a change to a plan, merged with an earlier change to the same file.
func (m Machine) edit(p *Plan, c preflight.Change) error {
	f, err := m.change(p, c)
	if err != nil {
		return err
	}
	if i := lastChange(p.Files, c.File); i >= 0 {
		p.Files[i].After, p.Files[i].Restart = f.After, p.Files[i].Restart || f.Restart
	} else {
		p.Files = append(p.Files, f)
	}
	return nil
}

// change returns the effect of a change on the content that its file has after a plan.
func (m Machine) change(p *Plan, c preflight.Change) (File, error) {
	before, err := m.contentAfter(p, c.File)
	if err != nil {
		return File{}, err
	}
	after, err := c.Edit(ptr.Deref(before, ""))
	return File{Path: c.File, Before: before, After: &after, Restart: c.Restart}, err
}

// contentAfter returns the content that a file has after a plan, or nil if it does not exist then.
func (m Machine) contentAfter(p *Plan, path string) (*string, error) {
	if i := lastChange(p.Files, path); i >= 0 {
		return p.Files[i].After, nil
	}
	return m.readFile(path)
}

// lastChange returns the index of the last change to a file, or -1.
func lastChange(files []File, path string) int {
	for i, f := range slices.Backward(files) {
		if f.Path == path {
			return i
		}
	}
	return -1
}

// selectedChoice matches the current value of a sysfs file that lists its choices, as in "always [madvise] never".
var selectedChoice = regexp.MustCompile(`\[(\w+)\]`)

// readFile returns the content of a file, or nil if it does not exist.
func (m Machine) readFile(path string) (*string, error) {
	text, err := readlimit.File(filepath.Join(m.Root, path), readlimit.System)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil //nolint:nilnil // a missing file is not an error
	case err != nil:
		return nil, err
	}
	if strings.HasPrefix(path, "/sys/") {
		if selected := selectedChoice.FindSubmatch(text); selected != nil {
			return new(string(selected[1]) + "\n"), nil // the form in which it is written
		}
	}
	return new(string(text)), nil
}

func equalContent(a, b *string) bool { return a == b || a != nil && b != nil && *a == *b }

// String formats the plan for users, with the content of new files and a diff of changed ones.
func (p *Plan) String() string {
	var b strings.Builder
	if p.runtimeSwitch != nil {
		b.WriteString("restart containerd with a temporary runtime handler, and start a trial sandbox; if it starts:\n")
	}
	for _, f := range p.Files {
		b.WriteString(f.heading)
		switch {
		case f.After == nil:
			fmt.Fprintf(&b, "remove %s\n", f.Path)
		case f.Before == nil:
			fmt.Fprintf(&b, "create %s\n%s", f.Path, indented(*f.After))
		case !equalContent(f.Before, f.After):
			fmt.Fprintf(&b, "change %s\n%s", f.Path, indented(unifiedDiff(*f.Before, *f.After)))
		}
		if f.isUnit() && f.After != nil {
			fmt.Fprintf(&b, "enable and start %s\n", filepath.Base(f.Path))
		}
	}
	if p.Restarts() {
		b.WriteString("restart containerd, and nodelet if it runs; containers keep running\n")
	}
	for _, image := range p.Images {
		if p.undo {
			fmt.Fprintf(&b, "remove the image %s\n", image)
		} else {
			fmt.Fprintf(&b, "pull the image %s, or build it locally if the registry is unreachable\n", image)
		}
	}
	for _, c := range p.Commands {
		fmt.Fprintf(&b, "run %s\n", preflight.ShellLine(p.arguments(c)))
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

// unifiedDiff shows two versions of a text, as diff -U1 does.
func unifiedDiff(before, after string) string {
	lines := func(text string) []string { return slices.Collect(strings.Lines(strings.TrimRight(text, "\n") + "\n")) }
	text, err := difflib.GetUnifiedDiffString(difflib.UnifiedDiff{A: lines(before), B: lines(after), Context: 1})
	if err != nil {
		return after // it cannot fail on strings
	}
	return text
}
