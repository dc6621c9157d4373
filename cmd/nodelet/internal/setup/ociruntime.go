package setup

import (
	"context"
	"errors"
	"fmt"

	"nodelet.dev/nodelet/cmd/nodelet/internal/preflight"
)

// RuntimeSwitch is a change of the OCI runtime, as implemented by [preflight.RuntimeSwitch].
type RuntimeSwitch interface {
	// Changes returns two alternative changes to one file.
	Changes() (trial, final preflight.Change)
	// Try runs after containerd has restarted with the trial change.
	Try(ctx context.Context) error
	// Verify runs after containerd has restarted with the final change.
	Verify(ctx context.Context) error
}

// PlanSwitch returns the plan that changes the OCI runtime if a trial sandbox starts with it.
func (m Machine) PlanSwitch(s RuntimeSwitch) (Plan, error) {
	trial, final := s.Changes()
	var p, temporary Plan
	err := m.edit(&p, final)
	if err == nil {
		err = m.edit(&temporary, trial)
	}
	if err != nil {
		return Plan{}, fmt.Errorf("cannot change %s: %w", final.File, err)
	}
	p.Files[0].OnlyOCIRuntime = true
	p.runtimeSwitch, p.trialConfig = s, temporary.Files[0].After
	return p, nil
}

// applySwitch applies a plan of PlanSwitch. After a failure or an interrupt, it restores the file and the journal.
func (m Machine) applySwitch(ctx context.Context, p *Plan, progress func(string)) error {
	original := p.Files[0]
	saved, err := m.readJournal()
	if err != nil {
		return err
	}
	if err = m.tryAndSwitch(ctx, p, progress); err == nil {
		return nil
	}
	if ctx.Err() != nil {
		err = errors.New("interrupted")
	}
	if current, errRead := m.readFile(original.Path); errRead == nil &&
		equalContent(current, original.Before) && !equalContent(current, original.After) {
		return errors.Join(err, m.writeJournal(saved)) // the first write failed, or Apply has restored the file
	}
	return errors.Join(err, m.restore(ctx, p.Files, saved, progress))
}

// tryAndSwitch records both steps in the journal, so that an undo also works after a crash between them.
func (m Machine) tryAndSwitch(ctx context.Context, p *Plan, progress func(string)) error {
	trial, final := p.Files[0], p.Files[0]
	trial.After, final.Before = p.trialConfig, p.trialConfig
	if err := m.Apply(ctx, &Plan{Files: []File{trial}}, progress); err != nil {
		return err
	}
	progress("starting a trial sandbox")
	if err := errors.Join(p.runtimeSwitch.Try(ctx), ctx.Err()); err != nil {
		return err
	}
	if err := m.Apply(ctx, &Plan{Files: []File{final}}, progress); err != nil {
		return err
	}
	return p.runtimeSwitch.Verify(ctx)
}
