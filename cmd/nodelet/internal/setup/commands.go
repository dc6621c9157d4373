package setup

import (
	"context"
	"fmt"
	"os/exec"
	"strings"

	"nodelet.dev/nodelet/cmd/nodelet/internal/preflight"
)

// arguments returns the direction of a command that the plan runs.
func (p *Plan) arguments(c preflight.Command) []string {
	if p.undo {
		return c.Undo
	}
	return c.Run
}

// runCommands runs the plan's commands, and records each one that succeeds.
func (m Machine) runCommands(ctx context.Context, p *Plan, journal *undoJournal) error {
	for _, c := range p.Commands {
		if err := run(ctx, c.Run); err != nil {
			return err
		}
		if err := m.writeJournal(journal.recordCommand(c)); err != nil {
			return err
		}
	}
	return nil
}

// revertCommands completes an undo. It only reports a failed command, because the firewall may have been stopped, reset or
// removed since.
func (m Machine) revertCommands(ctx context.Context, p *Plan, progress func(string)) error {
	for _, c := range p.Commands {
		if err := run(ctx, c.Undo); err != nil {
			progress("warning: " + err.Error())
		}
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	return m.writeJournal(p.remaining)
}

func run(ctx context.Context, args []string) error {
	if len(args) == 0 {
		return nil
	}
	if out, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("cannot run %s: %w: %s", preflight.ShellLine(args), err, strings.TrimSpace(string(out)))
	}
	return nil
}
