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

// Apply does what a plan says, and tells of each step that takes time.
func (m Machine) Apply(ctx context.Context, p *Plan, say func(string)) error {
	if p.runtimeSwitch != nil {
		return m.applySwitch(ctx, p, say)
	}
	notes, err := m.read()
	if err != nil {
		return err
	}
	for _, f := range p.Files {
		if !p.undo {
			if err := m.write(notes.with(f)); err != nil {
				return err
			}
		}
		if err := m.install(ctx, f); err != nil {
			return err
		}
	}
	if p.Restarts() {
		say("restarting containerd")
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
		say("getting the image " + image)
		source, err := m.Images.Add(ctx, image)
		if err != nil {
			return fmt.Errorf("cannot get the image %s: %w", image, err)
		}
		say(image + ": " + source)
		if err := m.write(notes.withImage(image)); err != nil {
			return err
		}
	}
	if p.undo {
		return m.write(notes.without(p))
	}
	return nil
}

// put writes a file as a whole or not at all, and removes one that is to hold nothing. A
// file keeps its mode and owner.
func (m Machine) put(path string, text *string) error {
	full := filepath.Join(m.Root, path)
	var err error
	switch {
	case text == nil:
		err = os.Remove(full)
		if errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
	case strings.HasPrefix(path, "/proc/"):
		err = os.WriteFile(full, []byte(*text), 0o644) //nolint:gosec // the kernel has its own modes
	default:
		if target, errLink := filepath.EvalSymlinks(full); errLink == nil {
			full = target // the link stays
		}
		err = atomicfile.Replace(full, []byte(*text), 0o644)
	}
	if err != nil {
		return fmt.Errorf("cannot write %s: %w", path, readlimit.Cause(err))
	}
	return nil
}
