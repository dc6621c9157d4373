package setup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"nodelet.dev/nodelet/internal/host/atomicfile"
	"nodelet.dev/nodelet/internal/host/readlimit"
)

// Apply executes a plan and reports the progress of slow steps.
func (m Machine) Apply(ctx context.Context, p *Plan, progress func(string)) error {
	if p.runtimeSwitch != nil {
		return m.applySwitch(ctx, p, progress)
	}
	journal, err := m.readJournal()
	if err != nil {
		return err
	}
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
		if err := m.Restart(ctx); err != nil {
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
		return fmt.Errorf("cannot write %s: %w", path, readlimit.Cause(err))
	}
	return nil
}
