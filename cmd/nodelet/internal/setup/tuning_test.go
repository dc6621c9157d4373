package setup_test

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/cmd/nodelet/internal/preflight"
)

const (
	configFile = "/etc/containerd/config.toml"
	modeFile   = "/sys/mode"
	tunedLine  = "  stats_collect_period = '1m'\n"
)

// tunedMachine has had an ordinary change and a tuning of the same file, in one plan.
func tunedMachine(t *testing.T) *machine {
	t.Helper()
	m := newMachine(t, t.TempDir())
	m.put(configFile, "original\n")
	m.put(modeFile, "[always] madvise never\n")
	checks := append(results(appendChange(configFile, "setup\n")), preflight.Result{Tunings: []preflight.Tuning{
		{Saves: "CPU", Reason: "it polls", Effect: "restarts it", Changes: []preflight.Change{appendChange(configFile, "[table]\n"+tunedLine)}},
		{Saves: "memory", Reason: "huge pages", Effect: "everywhere", Changes: []preflight.Change{
			writeChange(modeFile, "madvise\n"), writeChange("/etc/boot", "madvise\n"),
		}},
		{Skipped: "your value stays"},
	}})
	plan, err := m.Plan(checks)
	require.NoError(t, err)
	require.Len(t, plan.Files, 1, "a tuning needs AddTuning")
	m.AddTuning(&plan, checks)
	require.Equal(t, `change /etc/containerd/config.toml
    @@ -1 +1,2 @@
     original
    +setup
to save CPU: it polls
  effect: restarts it
change /etc/containerd/config.toml
    @@ -2 +2,3 @@
     setup
    +[table]
    +  stats_collect_period = '1m'
to save memory: huge pages
  effect: everywhere
change /sys/mode
    @@ -1 +1 @@
    -always
    +madvise
create /etc/boot
    madvise
restart containerd, and nodelet if it runs; containers keep running
note: your value stays
`, plan.String())
	require.NoError(t, m.apply(plan, nil))
	require.Equal(t, []string{"restart"}, m.calls)
	m.put(modeFile, "always [madvise] never\n") // as the kernel shows it
	return m
}

func (m *machine) requireAllUndone() {
	m.t.Helper()
	require.NoError(m.t, m.apply(m.Undo()))
	require.Equal(m.t, map[string]string{configFile: "original\n", modeFile: "always\n"}, m.files())
	require.NoFileExists(m.t, filepath.Join(m.Root, "/var/lib/nodelet/setup.json"))
}

func TestUndoRevertsTheTuningToo(t *testing.T) {
	m := tunedMachine(t)
	require.NoError(t, m.apply(m.Plan(results(appendChange(configFile, "later\n")))))
	m.requireAllUndone()
}

func TestUndoOnlyTheTuning(t *testing.T) {
	m := tunedMachine(t)
	require.NoError(t, m.apply(m.Plan(results(preflight.Change{Image: "pause"}))))
	m.calls = nil
	plan, err := m.UndoTuning()
	require.False(t, plan.NeedsDrain())
	require.NoError(t, m.apply(plan, err))
	require.Equal(t, map[string]string{configFile: "original\nsetup\n", modeFile: "always\n"}, m.files())
	require.Equal(t, []string{"restart"}, m.calls)

	m.requireAllUndone()
	require.Contains(t, m.calls, "remove pause")
}

func TestUndoTuningKeepsALaterSetup(t *testing.T) {
	m := tunedMachine(t)
	require.NoError(t, m.apply(m.Plan(results(appendChange(configFile, "later\n")))))
	require.NoError(t, m.apply(m.UndoTuning()))
	require.Equal(t, "original\nsetup\n[table]\nlater\n", m.files()[configFile])
	plan, err := m.UndoTuning()
	require.NoError(t, err)
	require.Empty(t, plan.String())
	m.requireAllUndone()
}

func TestUndoKeepsTheUsersValues(t *testing.T) {
	for edited, want := range map[string]string{
		"mine\n[table]\n" + tunedLine:               "mine\n[table]\n",
		"[table]\n  stats_collect_period = '10s'\n": "[table]\n  stats_collect_period = '10s'\n",
	} {
		m := tunedMachine(t)
		m.put(configFile, edited)
		m.put(modeFile, "always madvise [never]\n")
		plan, err := m.Undo()
		require.Contains(t, plan.Notes, modeFile+" keeps the setting that you have chosen since the tuning")
		require.NoError(t, m.apply(plan, err))
		require.Equal(t, map[string]string{configFile: want, modeFile: "always madvise [never]\n"}, m.files())
	}
}
