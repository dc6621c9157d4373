package setup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/status"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/host/atomicfile"
	"nodelet.dev/nodelet/internal/host/filetree"
)

// criTimeout is how long containerd may take to serve CRI after a restart. rollbackTimeout bounds the revert of a failed change.
const criTimeout, rollbackTimeout = 30 * time.Second, 2 * time.Minute

// Apply executes a plan and reports the progress of slow steps.
func (m Machine) Apply(ctx context.Context, p *Plan, progress func(string)) error {
	if p.runtimeSwitch != nil {
		return m.applySwitch(ctx, p, progress)
	}
	journal, err := m.readJournal()
	if err != nil {
		return err
	}
	saved := journal
	saved.Files = slices.Clone(journal.Files)
	for _, f := range p.Files {
		if !p.undo {
			if err := m.writeJournal(journal.record(f)); err != nil {
				return err
			}
		}
		if err := m.install(ctx, f); err != nil {
			return err
		}
	}
	if p.Restarts() {
		progress("restarting containerd")
		if err := m.restartOrRestore(ctx, p, saved, progress); err != nil {
			return err
		}
	}
	for _, image := range p.Images {
		if p.undo {
			if err := m.Images.Remove(ctx, image); err != nil {
				return fmt.Errorf("cannot remove the image %s: %w", image, err)
			}
			continue
		}
		progress("getting the image " + image)
		source, err := m.Images.Add(ctx, image)
		if err != nil {
			return fmt.Errorf("cannot get the image %s: %w", image, err)
		}
		progress(image + ": " + source)
		if err := m.writeJournal(journal.recordImage(image)); err != nil {
			return err
		}
	}
	if p.undo {
		return m.revertCommands(ctx, p, progress)
	}
	return m.runCommands(ctx, p, &journal)
}

// restartOrRestore restarts the runtime, and reverts the files of a plan if the runtime then serves no CRI.
func (m Machine) restartOrRestore(ctx context.Context, p *Plan, saved undoJournal, progress func(string)) error {
	if p.undo || m.ProbeCRI == nil { // an undo may disable CRI again
		return m.Restart(ctx)
	}
	before := m.ProbeCRI(ctx)
	err := m.Restart(ctx)
	after := m.ProbeCRI(ctx)
	for end := time.Now().Add(criTimeout); after != nil && time.Now().Before(end) && host.Sleep(ctx, time.Second); {
		after = m.ProbeCRI(ctx)
	}
	// A restart that has failed without any effect, as without systemd, leaves the edit for a restart by hand.
	if after == nil || err != nil && status.Code(after) == status.Code(before) {
		return err
	}
	err = fmt.Errorf("cannot keep the changes: containerd serves no CRI with them: %s; journalctl -u containerd shows the cause",
		status.Convert(after).Message())
	return errors.Join(err, m.restore(ctx, p.Files, saved, progress))
}

// restore reverts files and the journal, and restarts the runtime.
func (m Machine) restore(ctx context.Context, files []File, saved undoJournal, progress func(string)) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), rollbackTimeout) //nolint:forbidigo // also after an interrupt
	defer cancel()
	for _, f := range slices.Backward(files) {
		progress("restoring " + f.Path)
		f.Before, f.After = f.After, f.Before
		if err := m.install(ctx, f); err != nil {
			return fmt.Errorf("%w; restore it with nodelet setup --undo", err)
		}
	}
	progress("restarting containerd")
	return errors.Join(m.writeJournal(saved), m.Restart(ctx))
}

// writeFile replaces a file atomically, preserving its mode and owner. It removes the file if text is nil.
func (m Machine) writeFile(path string, text *string) error {
	full := filepath.Join(m.Root, path)
	var err error
	switch {
	case text == nil:
		err = os.Remove(full)
		if errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
	case strings.HasPrefix(path, "/proc/"), strings.HasPrefix(path, "/sys/"):
		err = os.WriteFile(full, []byte(*text), 0o644)
	default:
		if target, errLink := filepath.EvalSymlinks(full); errLink == nil {
			full = target // preserve the symlink
		}
		err = atomicfile.Replace(full, []byte(*text), 0o644)
	}
	if err != nil {
		return fmt.Errorf("cannot write %s: %w", path, filetree.WithoutPath(err))
	}
	return nil
}
