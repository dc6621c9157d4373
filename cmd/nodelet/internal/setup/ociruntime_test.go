package setup_test

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/cmd/nodelet/internal/preflight"
)

type fakeSwitch struct{ step func(name string) error }

func (fakeSwitch) Changes() (trial, final preflight.Change) {
	return appendChange("/config.toml", "trial\n"), appendChange("/config.toml", "crun\n")
}
func (s fakeSwitch) Try(context.Context) error    { return s.step("try") }
func (s fakeSwitch) Verify(context.Context) error { return s.step("verify") }

func TestFailedSwitchIsRolledBack(t *testing.T) {
	for _, fault := range []string{"restart", "try", "verify", "interrupt"} {
		t.Run(fault, func(t *testing.T) {
			m := newMachine(t, t.TempDir())
			require.NoError(t, m.apply(m.Plan(results(appendChange("/config.toml", "driver\n")))))
			files := m.files()
			undo, err := m.Undo()
			require.NoError(t, err)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			step := func(name string) error {
				if fault == "interrupt" {
					cancel()
				} else if name == fault {
					return errors.New(fault)
				}
				return nil
			}
			var loaded map[string]string
			m.Restart = func(ctx context.Context) error {
				require.NoError(t, ctx.Err())
				loaded = m.files()
				return step("restart")
			}
			plan, err := m.PlanSwitch(fakeSwitch{step})
			require.NoError(t, err)
			require.ErrorContains(t, m.Apply(ctx, &plan, func(string) {}), fault)
			require.Equal(t, files, loaded)
			after, err := m.Undo()
			require.NoError(t, err)
			require.Equal(t, undo, after)
		})
	}
}

func TestUndoOfSwitch(t *testing.T) {
	for _, otherChange := range []bool{false, true} {
		m := newMachine(t, t.TempDir())
		m.put("/config.toml", "mine\n")
		if otherChange {
			require.NoError(t, m.apply(m.Plan(results(appendChange("/config.toml", "driver\n")))))
		}
		// An undo must work after a crash at each step.
		require.NoError(t, m.apply(m.PlanSwitch(fakeSwitch{func(string) error {
			undo, err := m.Undo()
			require.Equal(t, "mine\n", *undo.Files[0].After)
			require.Equal(t, otherChange, undo.NeedsDrain())
			return err
		}})))
		require.Regexp(t, "^mine\n(driver\n)?crun\n$", m.files()["/config.toml"])
	}
}

func TestUndoOfEditedFileNamesTheOCIRuntime(t *testing.T) {
	m := newMachine(t, t.TempDir())
	require.NoError(t, m.apply(m.Plan(results(appendChange("/config.toml", "BinaryName = 'crun'\n")))))
	m.put("/config.toml", "BinaryName = 'crun' # mine\n")
	undo, err := m.Undo()
	require.NoError(t, err)
	require.Contains(t, undo.String(), "--oci-runtime runc")
}
