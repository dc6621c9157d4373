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

const testTimeout = 30 * time.Second

// fixture is a fake logind with a ShutdownWatcher.
type fixture struct {
	t             *testing.T
	logind        *testenv.Logind
	w             *systemd.ShutdownWatcher
	reports       chan error
	initialSignal systemd.ShutdownSignal // result of Open
	stop          func()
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

func watch(t *testing.T, l *testenv.Logind, delay time.Duration) *fixture {
	t.Helper()
	m := &fixture{t: t, logind: l, reports: make(chan error, 100)}
	m.w = systemd.NewShutdownWatcher(systemd.ShutdownOptions{Delay: delay, DropInDir: l.DropIns(), Report: func(err error) { m.reports <- err }})
	ctx, cancel := context.WithCancel(t.Context())
	m.initialSignal = m.w.Open(ctx)
	runErr := make(chan error, 1)
	go func() { runErr <- m.w.Run(ctx) }()
	done := false
	m.stop = func() {
		if done {
			return
		}
		done = true
		cancel()
		require.NoError(t, <-runErr)
		m.awaitLocks(0)
	}
	t.Cleanup(m.stop)
	return m
}

func (m *fixture) next() systemd.ShutdownSignal {
	m.t.Helper()
	select {
	case s := <-m.w.Changes():
		return s
	case <-time.After(testTimeout):
		m.t.Fatal("timed out waiting for a shutdown signal")
		return systemd.ShutdownSignal{}
	}
}

func (m *fixture) report() error {
	m.t.Helper()
	select {
	case err := <-m.reports:
		return err
	case <-time.After(testTimeout):
		return errors.New("timed out waiting for a report")
	}
}

func (m *fixture) awaitLocks(n int) {
	m.t.Helper()
	require.Eventually(m.t, func() bool { return m.logind.Locks() == n }, testTimeout, 10*time.Millisecond)
}

// TestShutdown checks that the lock is held until Release, and taken again after a cancellation.
func TestShutdown(t *testing.T) {
	m := watch(t, logind(t, time.Minute), 40*time.Second)
	require.Equal(t, systemd.ShutdownSignal{MaxDelay: time.Minute}, m.initialSignal)
	m.awaitLocks(1)
	m.w.Release()
	require.Equal(t, 1, m.logind.Locks(), "Release has no effect unless a shutdown is in progress")
	require.NoError(t, m.logind.PrepareForShutdown(true))
	require.Equal(t, systemd.ShutdownSignal{Active: true, MaxDelay: time.Minute}, m.next())
	require.Equal(t, 1, m.logind.Locks(), "the pods must terminate first")
	m.w.Release()
	m.awaitLocks(0)
	m.w.Release()
	require.NoError(t, m.logind.PrepareForShutdown(false))
	require.Equal(t, systemd.ShutdownSignal{MaxDelay: time.Minute}, m.next())
	m.awaitLocks(1)
	m.w.Release()
	require.Equal(t, 1, m.logind.Locks(), "Release has no effect after a cancellation")
	require.Zero(t, m.logind.Reloads(), "the delay is already sufficient")
	m.stop()
	require.Empty(t, m.reports)
}

// TestCancelledShutdown checks that a lock remains after a cancellation that precedes Release.
func TestCancelledShutdown(t *testing.T) {
	m := watch(t, logind(t, time.Minute), time.Second)
	require.NoError(t, m.logind.PrepareForShutdown(true))
	require.True(t, m.next().Active)
	require.NoError(t, m.logind.PrepareForShutdown(false))
	require.False(t, m.next().Active)
	m.awaitLocks(1)
	require.NoError(t, m.logind.PrepareForShutdown(true))
	require.True(t, m.next().Active)
	m.w.Release()
	m.awaitLocks(0)
}

// TestDelay checks that a drop-in raises logind's delay, and that a failure to raise it is reported.
func TestDelay(t *testing.T) {
	t.Run("drop-in applied", func(t *testing.T) {
		m := watch(t, logind(t, 5*time.Second), 33*time.Second+time.Millisecond)
		require.Eventually(t, func() bool { return m.logind.Reloads() == 1 }, testTimeout, 10*time.Millisecond)
		text, err := os.ReadFile(filepath.Join(m.logind.DropIns(), "zz-nodelet.conf"))
		require.NoError(t, err)
		require.Contains(t, string(text), "\n[Login]\nInhibitDelayMaxSec=34\n")
		require.NoError(t, m.logind.PrepareForShutdown(true))
		require.Equal(t, systemd.ShutdownSignal{Active: true, MaxDelay: 34 * time.Second}, m.next())
		delay, err := systemd.MaxShutdownDelay(t.Context())
		require.NoError(t, err)
		require.Equal(t, 34*time.Second, delay)
		m.stop()
		require.Empty(t, m.reports)
	})
	t.Run("drop-in ignored", func(t *testing.T) {
		l := logind(t, 5*time.Second)
		l.IgnoreDropIns()
		m := watch(t, l, 33*time.Second)
		require.EqualError(t, m.report(), "cannot raise systemd-logind's shutdown delay to 33s from 5s: the drop-in had no effect; run nodelet check")
		require.NoError(t, m.logind.PrepareForShutdown(true))
		require.Equal(t, systemd.ShutdownSignal{Active: true, MaxDelay: 5 * time.Second}, m.next())
	})
	t.Run("unwritable directory", func(t *testing.T) {
		l := logind(t, 5*time.Second)
		require.NoError(t, os.WriteFile(l.DropIns(), nil, 0o600))
		m := watch(t, l, 33*time.Second)
		require.ErrorContains(t, m.report(), "cannot raise systemd-logind's shutdown delay to 33s from 5s: cannot create the drop-in directory")
		require.Zero(t, l.Reloads())
		m.awaitLocks(1)
	})
}

func TestDropInWins(t *testing.T) {
	const vendor, legacy = "unattended-upgrades-logind-maxdelay.conf", "99-nodelet.conf"
	for name, tt := range map[string]struct {
		files        map[string]string
		before, want time.Duration
		written      string
	}{
		"a vendor's file":               {map[string]string{vendor: "30"}, 30 * time.Second, 2 * time.Minute, "120"},
		"an overridden legacy file":     {map[string]string{vendor: "30", legacy: "120"}, 30 * time.Second, 2 * time.Minute, "120"},
		"a legacy file in force":        {map[string]string{legacy: "120"}, 2 * time.Minute, 2 * time.Minute, ""},
		"a longer delay is not lowered": {map[string]string{"site.conf": "300", legacy: "120"}, 5 * time.Minute, 5 * time.Minute, ""},
		"a later file still wins":       {map[string]string{"zzz.conf": "10"}, 10 * time.Second, 10 * time.Second, "120"},
	} {
		t.Run(name, func(t *testing.T) {
			l := logind(t, tt.before)
			require.NoError(t, os.Mkdir(l.DropIns(), 0o700))
			for file, seconds := range tt.files {
				require.NoError(t, os.WriteFile(filepath.Join(l.DropIns(), file), []byte("[Login]\nInhibitDelayMaxSec="+seconds+"\n"), 0o600))
			}
			m := watch(t, l, 2*time.Minute)
			require.NoError(t, l.PrepareForShutdown(true))
			require.Equal(t, tt.want, m.next().MaxDelay)
			text, err := os.ReadFile(filepath.Join(l.DropIns(), systemd.LogindDropIn))
			if tt.written == "" {
				require.ErrorIs(t, err, os.ErrNotExist)
				return
			}
			require.NoError(t, err)
			require.Contains(t, string(text), "InhibitDelayMaxSec="+tt.written+"\n")
		})
	}
}

// TestReconnect checks that the watcher keeps its lock while it reconnects, and catches up with missed signals.
func TestReconnect(t *testing.T) {
	m := watch(t, logind(t, time.Minute), time.Second)
	m.awaitLocks(1)
	m.logind.DropConnections()
	require.EqualError(t, m.report(), "the connection to the system bus is lost")
	require.NoError(t, m.report(), "reconnected")
	m.awaitLocks(1)

	require.NoError(t, m.logind.PrepareForShutdown(true))
	require.True(t, m.next().Active)
	m.logind.DropConnections()
	require.Error(t, m.report())
	require.Equal(t, systemd.ShutdownSignal{Active: true, MaxDelay: time.Minute}, m.next(), "the shutdown state is resent after reconnecting")
	require.NoError(t, m.report())
	m.awaitLocks(1)
	m.logind.DropConnections()
	require.NoError(t, m.logind.PrepareForShutdown(false)) // the watcher may or may not have reconnected
	for m.next().Active {
		continue
	}
	m.awaitLocks(1)
}

// TestStartDuringShutdown checks that an agent that starts during a shutdown detects it, although it gets no lock.
func TestStartDuringShutdown(t *testing.T) {
	l := logind(t, time.Minute)
	require.NoError(t, l.PrepareForShutdown(true))
	m := watch(t, l, time.Second)
	require.Equal(t, systemd.ShutdownSignal{Active: true, MaxDelay: time.Minute}, m.initialSignal)
	require.Zero(t, l.Locks())
	require.NoError(t, l.PrepareForShutdown(false))
	require.False(t, m.next().Active)
	m.awaitLocks(1)
}

// TestWithoutBus checks that a missing bus is reported once and is not fatal.
func TestWithoutBus(t *testing.T) {
	l := logind(t, time.Minute)
	t.Setenv("DBUS_SYSTEM_BUS_ADDRESS", "unix:path=/nonexistent/bus")
	m := watch(t, l, time.Second)
	require.Equal(t, systemd.ShutdownSignal{}, m.initialSignal)
	require.ErrorContains(t, m.report(), "cannot reach the system bus: ")
	m.w.Release()
	_, err := systemd.MaxShutdownDelay(t.Context())
	require.ErrorContains(t, err, "cannot reach the system bus: ")
	m.stop()
	require.Empty(t, m.reports)
}
