package systemd_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/host/systemd"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// patience is how long a test waits for what must come.
const patience = 30 * time.Second

// machine is one with a logind, and a Watcher on it.
type machine struct {
	t       *testing.T
	logind  *testenv.Logind
	w       *systemd.ShutdownWatcher
	reports chan error
	now     systemd.ShutdownSignal // what Open said
	stop    func()
}

func logind(t *testing.T, delay time.Duration) *testenv.Logind {
	t.Helper()
	dir, err := os.MkdirTemp("/tmp", "ld") //nolint:usetesting // t.TempDir is too long for a unix socket
	require.NoError(t, err)
	l, err := testenv.NewLogind(dir, delay)
	require.NoError(t, err)
	t.Setenv("DBUS_SYSTEM_BUS_ADDRESS", l.Address())
	t.Cleanup(func() {
		require.NoError(t, l.Close())
		require.NoError(t, os.RemoveAll(dir))
	})
	return l
}

func watch(t *testing.T, l *testenv.Logind, delay time.Duration) *machine {
	t.Helper()
	m := &machine{t: t, logind: l, reports: make(chan error, 100)}
	m.w = systemd.NewShutdownWatcher(systemd.ShutdownOptions{Delay: delay, DropInDir: l.DropIns(), Report: func(err error) { m.reports <- err }})
	ctx, cancel := context.WithCancel(t.Context())
	m.now = m.w.Open(ctx)
	ended := make(chan error, 1)
	go func() { ended <- m.w.Run(ctx) }()
	done := false
	m.stop = func() {
		if done {
			return
		}
		done = true
		cancel()
		require.NoError(t, <-ended)
		m.locks(0)
	}
	t.Cleanup(m.stop)
	return m
}

func (m *machine) next() systemd.ShutdownSignal {
	m.t.Helper()
	select {
	case s := <-m.w.Changes():
		return s
	case <-time.After(patience):
		m.t.Fatal("nothing is told")
		return systemd.ShutdownSignal{}
	}
}

func (m *machine) report() error {
	m.t.Helper()
	select {
	case err := <-m.reports:
		return err
	case <-time.After(patience):
		return errors.New("nothing is reported")
	}
}

func (m *machine) locks(n int) {
	m.t.Helper()
	require.Eventually(m.t, func() bool { return m.logind.Locks() == n }, patience, 10*time.Millisecond)
}

// TestShutdown: a lock is held until it is let go, and again after the shutdown was
// called off.
func TestShutdown(t *testing.T) {
	m := watch(t, logind(t, time.Minute), 40*time.Second)
	require.Equal(t, systemd.ShutdownSignal{Within: time.Minute}, m.now)
	m.locks(1)
	m.w.Release()
	require.Equal(t, 1, m.logind.Locks(), "nothing goes on")
	require.NoError(t, m.logind.Prepare(true))
	require.Equal(t, systemd.ShutdownSignal{Begins: true, Within: time.Minute}, m.next())
	require.Equal(t, 1, m.logind.Locks(), "somebody is to end the pods first")
	m.w.Release()
	m.locks(0)
	m.w.Release()
	require.NoError(t, m.logind.Prepare(false))
	require.Equal(t, systemd.ShutdownSignal{Within: time.Minute}, m.next())
	m.locks(1)
	m.w.Release()
	require.Equal(t, 1, m.logind.Locks(), "the shutdown that this was about is over")
	require.Zero(t, m.logind.Reloads(), "it waits long enough as it is")
	m.stop()
	require.Empty(t, m.reports)
}

// TestCalledOff: who calls it off while the lock is held still has one.
func TestCalledOff(t *testing.T) {
	m := watch(t, logind(t, time.Minute), time.Second)
	require.NoError(t, m.logind.Prepare(true))
	require.True(t, m.next().Begins)
	require.NoError(t, m.logind.Prepare(false))
	require.False(t, m.next().Begins)
	m.locks(1)
	require.NoError(t, m.logind.Prepare(true))
	require.True(t, m.next().Begins)
	m.w.Release()
	m.locks(0)
}

// TestDelay: logind is made to wait longer by a file, and what it does not take over
// is told.
func TestDelay(t *testing.T) {
	t.Run("taken over", func(t *testing.T) {
		m := watch(t, logind(t, 5*time.Second), 33*time.Second+time.Millisecond)
		require.Eventually(t, func() bool { return m.logind.Reloads() == 1 }, patience, 10*time.Millisecond)
		text, err := os.ReadFile(filepath.Join(m.logind.DropIns(), "99-nodelet.conf"))
		require.NoError(t, err)
		require.Contains(t, string(text), "\n[Login]\nInhibitDelayMaxSec=34\n")
		require.NoError(t, m.logind.Prepare(true))
		require.Equal(t, systemd.ShutdownSignal{Begins: true, Within: 34 * time.Second}, m.next())
		delay, err := systemd.MaxShutdownDelay(t.Context())
		require.NoError(t, err)
		require.Equal(t, 34*time.Second, delay)
		m.stop()
		require.Empty(t, m.reports)
	})
	t.Run("not taken over", func(t *testing.T) {
		l := logind(t, 5*time.Second)
		l.Refuse()
		m := watch(t, l, 33*time.Second)
		require.EqualError(t, m.report(), "cannot make systemd-logind wait for 33s, it waits for 5s: it did not take it over; set InhibitDelayMaxSec in logind.conf")
		require.NoError(t, m.logind.Prepare(true))
		require.Equal(t, systemd.ShutdownSignal{Begins: true, Within: 5 * time.Second}, m.next())
	})
	t.Run("no place for the file", func(t *testing.T) {
		l := logind(t, 5*time.Second)
		require.NoError(t, os.WriteFile(l.DropIns(), nil, 0o600))
		m := watch(t, l, 33*time.Second)
		require.ErrorContains(t, m.report(), "cannot make systemd-logind wait for 33s, it waits for 5s: cannot make the directory of drop-ins")
		require.Zero(t, l.Reloads())
		m.locks(1)
	})
}

// TestLost: a bus that goes away is looked for again, and what it told meanwhile is
// known then. The lock is held all the time.
func TestLost(t *testing.T) {
	m := watch(t, logind(t, time.Minute), time.Second)
	m.locks(1)
	m.logind.Drop()
	require.EqualError(t, m.report(), "the connection to the system bus is lost")
	require.NoError(t, m.report(), "it is back")
	m.locks(1)

	require.NoError(t, m.logind.Prepare(true))
	require.True(t, m.next().Begins)
	m.logind.Drop()
	require.Error(t, m.report())
	require.Equal(t, systemd.ShutdownSignal{Begins: true, Within: time.Minute}, m.next(), "told again: it may have been called off")
	require.NoError(t, m.report())
	m.locks(1)
	m.logind.Drop()
	require.NoError(t, m.logind.Prepare(false)) // nobody is there to hear it, or just so
	for m.next().Begins {
		continue
	}
	m.locks(1)
}

// TestLate: an agent that comes while the machine goes down knows at once. It gets no
// lock any more.
func TestLate(t *testing.T) {
	l := logind(t, time.Minute)
	require.NoError(t, l.Prepare(true))
	m := watch(t, l, time.Second)
	require.Equal(t, systemd.ShutdownSignal{Begins: true, Within: time.Minute}, m.now)
	require.Zero(t, l.Locks())
	require.NoError(t, l.Prepare(false))
	require.False(t, m.next().Begins)
	m.locks(1)
}

// TestWithout: a machine without a bus is told of once, and nothing fails.
func TestWithout(t *testing.T) {
	l := logind(t, time.Minute)
	t.Setenv("DBUS_SYSTEM_BUS_ADDRESS", "unix:path=/nonexistent/bus")
	m := watch(t, l, time.Second)
	require.Equal(t, systemd.ShutdownSignal{}, m.now)
	require.ErrorContains(t, m.report(), "cannot reach the system bus: ")
	m.w.Release()
	_, err := systemd.MaxShutdownDelay(t.Context())
	require.ErrorContains(t, err, "cannot reach the system bus: ")
	m.stop()
	require.Empty(t, m.reports)
}
