package setup

import (
	"fmt"
	"slices"
	"strings"

	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/cmd/nodelet/internal/preflight"
)

// A program that was installed after setup has found forwarding on, and may rely on it.
const forwardingNote = "IPv4 forwarding stays on until the next boot, because Docker or a VPN may need it, " +
	"and makes this machine a router between its networks; to turn it off now, run sysctl -w net.ipv4.ip_forward=0"

// Undo returns the plan that reverts setup. Externally modified files and the kernel's forwarding are skipped, and listed in the
// plan's Notes.
func (m Machine) Undo() (Plan, error) {
	done, err := m.readJournal()
	if err != nil {
		return Plan{}, err
	}
	p := Plan{undo: true, Images: done.Images, Commands: done.Commands}
	slices.Reverse(p.Commands)
	if i := lastChange(done.Files, preflight.ForwardingSwitch); i >= 0 {
		done.Files, p.Notes = slices.Delete(done.Files, i, i+1), []string{forwardingNote}
	}
	err = m.revertFiles(&p, done.Files, func(File) bool { return true })
	return p, err
}

// UndoTuning is Undo for only the changes of AddTuning.
func (m Machine) UndoTuning() (Plan, error) {
	done, err := m.readJournal()
	if err != nil {
		return Plan{}, err
	}
	p := Plan{undo: true, remaining: undoJournal{Images: done.Images, Commands: done.Commands}}
	err = m.revertFiles(&p, done.Files, func(f File) bool { return f.Tuning })
	return p, err
}

// revertFiles adds the reverse of the selected changes to a plan, the latest change first. The changes that are not selected
// remain in the journal. So do the ordinary changes whose file was modified since, because the journal has the original content.
func (m Machine) revertFiles(p *Plan, changes []File, selected func(File) bool) error {
	for _, f := range slices.Backward(changes) {
		current, err := m.contentAfter(p, f.Path)
		switch {
		case !selected(f):
			p.remaining.Files = append(p.remaining.Files, f)
		case err != nil:
			return fmt.Errorf("cannot undo the change to %s: %w", f.Path, err)
		case equalContent(current, f.After):
			f.Before, f.After = f.After, f.Before
			p.Files = append(p.Files, f)
		case f.Tuning && !equalContent(current, withoutTuning(current)):
			p.removeTunedSetting(f, current)
		case equalContent(current, f.Before): // somebody has reverted it already
		case f.Tuning:
			p.Notes = append(p.Notes, f.Path+" keeps the setting that you have chosen since the tuning")
		default:
			p.remaining.Files = append(p.remaining.Files, f)
			m.explainSkipped(p, f)
		}
	}
	slices.Reverse(p.remaining.Files)
	return nil
}

// explainSkipped adds notes about a change that stays.
func (m Machine) explainSkipped(p *Plan, f File) {
	note := fmt.Sprintf("%s is not restored because it was modified after setup. Its original content is in %s", f.Path, m.journalPath())
	if !slices.Contains(p.Notes, note) {
		p.Notes = append(p.Notes, note)
	}
	if strings.Contains(ptr.Deref(f.After, ""), "BinaryName") {
		p.Notes = append(p.Notes, "The OCI runtime stays too; to return to runc, run nodelet setup --oci-runtime runc")
	}
}

// removeTunedSetting reverts the tuning of a file that has later changes, and keeps those. The setting leaves the journal's
// copies of the file too, so that they still match the file in a later undo.
func (p *Plan) removeTunedSetting(tuning File, current *string) {
	p.Files = append(p.Files, File{Path: tuning.Path, Before: current, After: withoutTuning(current), Restart: true, Tuning: true})
	tuning.Tuning = false // what remains of the change is at most the header of a table
	p.remaining.Files = append(p.remaining.Files, tuning)
	for i := range p.remaining.Files {
		f := &p.remaining.Files[i]
		f.Before, f.After = withoutTuning(f.Before), withoutTuning(f.After)
	}
}

func withoutTuning(content *string) *string {
	if content == nil {
		return nil
	}
	return new(preflight.WithoutTuning(*content))
}
