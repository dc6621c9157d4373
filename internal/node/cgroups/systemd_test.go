package cgroups

import (
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/opencontainers/cgroups"
	"github.com/opencontainers/cgroups/systemd"
	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
	"nodelet.dev/nodelet/runtime/convert"
)

// startFakeBus starts a fake systemd on a private bus, and moves the library's process-wide connection to it.
func startFakeBus(t *testing.T) *testenv.Logind {
	t.Helper()
	dir, err := os.MkdirTemp("/tmp", "sd") //nolint:usetesting // t.TempDir is too long for a unix socket
	require.NoError(t, err)
	b, err := testenv.NewLogind(dir, 0)
	require.NoError(t, err)
	t.Setenv("DBUS_SYSTEM_BUS_ADDRESS", b.Address())
	t.Cleanup(func() {
		require.NoError(t, b.Close())
		require.NoError(t, os.RemoveAll(dir))
	})
	placeholder, err := systemd.NewUnifiedManager(&cgroups.Cgroup{Name: "nothing.slice", Resources: &cgroups.Resources{}}, t.TempDir())
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		require.NoError(t, placeholder.Destroy())
		return len(b.UnitCalls()) > 0
	}, 30*time.Second, time.Millisecond)
	return b
}

// systemdKernel returns a kernel that uses the systemd driver without checking that systemd is running.
func systemdKernel(t *testing.T) *linux {
	t.Helper()
	needs.Root(t) // the library creates the cgroups of the controllers that systemd does not manage
	l := newLinux()
	l.newManager = func(c *cgroups.Cgroup) (cgroups.Manager, error) {
		if l.machineInfo.V2 {
			return systemd.NewUnifiedManager(c, "")
		}
		return systemd.NewLegacyManager(c, nil)
	}
	return l
}

func methods(calls []testenv.UnitCall) []string {
	var out []string
	for _, c := range calls {
		out = append(out, c.Method+" "+c.Unit)
	}
	return out
}

// Slices are created, updated and stopped over D-Bus, and existing ones are reused.
func TestSlicesOverTheBus(t *testing.T) {
	b, l := startFakeBus(t), systemdKernel(t)
	root := fmt.Sprintf("nodelettest%d", os.Getpid())
	t.Cleanup(func() {
		for _, dir := range l.dirs(RootName(root), Systemd) {
			require.NoError(t, cgroups.RemovePath(dir))
		}
	})
	o := Options{Root: "/" + root, PodPidsLimit: 50, Driver: fixedDriver(Systemd), OnUnavailable: func(err error) { require.NoError(t, err) }}
	m := newManager(o, l)
	p := podWithResources("1-2", requirements("250m", "500m", "32Mi", "64Mi"))
	require.NoError(t, m.Ensure(t.Context(), p))
	rootSlice, burstableSlice, unit := root+".slice", root+"-burstable.slice", root+"-burstable-pod1_2.slice"
	bestEffortSlice := root + "-besteffort.slice"
	calls := b.UnitCalls()
	require.Equal(t, []string{
		"StartTransientUnit " + rootSlice, "SetUnitProperties " + rootSlice,
		"StartTransientUnit " + bestEffortSlice, "SetUnitProperties " + bestEffortSlice,
		"StartTransientUnit " + burstableSlice, "SetUnitProperties " + burstableSlice,
		"StartTransientUnit " + unit, "SetUnitProperties " + unit,
		"SetUnitProperties " + burstableSlice,
	}, methods(calls))
	created, set := calls[6].Properties, calls[7].Properties
	require.Equal(t, []string{burstableSlice}, created["Wants"])
	require.Equal(t, []any{false, true, true, true}, []any{created["DefaultDependencies"], created["MemoryAccounting"], created["CPUAccounting"], created["TasksAccounting"]})
	require.Equal(t, []any{uint64(500_000), uint64(100_000), uint64(50)}, []any{set["CPUQuotaPerSecUSec"], set["CPUQuotaPeriodUSec"], set["TasksMax"]})
	if !l.machineInfo.V2 {
		require.Equal(t, []any{uint64(64 << 20), uint64(256)}, []any{set["MemoryLimit"], set["CPUShares"]})
		require.Equal(t, []any{uint64(math.MaxUint64), uint64(256)}, []any{calls[8].Properties["MemoryLimit"], calls[8].Properties["CPUShares"]})
	}
	require.Equal(t, []string{"-.slice"}, calls[0].Properties["Wants"])

	// They are found after a restart.
	m.Close()
	next := newManager(o, l)
	require.NoError(t, next.Set(t.Context(), p, podResources(p)))
	require.True(t, slices.Contains(methods(b.UnitCalls()), "SetUnitProperties "+unit), "an existing slice is updated")
	require.NoError(t, next.RemoveOrphans(t.Context(), func(func(types.UID) bool) {}))
	require.Equal(t, []string{"StopUnit " + unit, "ResetFailedUnit " + unit}, methods(b.UnitCalls()))
	require.False(t, l.exists(PodName(RootName(root), p), Systemd))
	next.Close()
	require.Empty(t, b.UnitCalls(), "slices are left to systemd")
}

// Errors from systemd are classified and readable.
func TestSystemdErrors(t *testing.T) {
	b, l := startFakeBus(t), systemdKernel(t)
	root := fmt.Sprintf("nodelettest%d", os.Getpid())
	t.Cleanup(func() {
		for _, dir := range l.dirs(RootName(root), Systemd) {
			require.NoError(t, cgroups.RemovePath(dir))
		}
	})
	p := podWithResources("1", requirements("1", "", "", ""))
	m := newManager(Options{Root: root, Required: true, Driver: fixedDriver(Systemd)}, l)
	b.RefuseUnits("org.freedesktop.DBus.Error.AccessDenied", "Permission denied")
	err := m.Ensure(t.Context(), p)
	require.EqualError(t, err, fmt.Sprintf("cannot create the control groups of pods below /%[1]s.slice, and cgroupsPerQOS is true: systemd rejected the request for unit %[1]s.slice: Permission denied (org.freedesktop.DBus.Error.AccessDenied)", root))
	require.Equal(t, []any{pod.ClassUnknown, Reason}, []any{pod.ClassOf(err), pod.ReasonOf(err, "")})
	for name, class := range map[string]pod.Class{
		"org.freedesktop.DBus.Error.NoReply":          pod.ClassDeadline,
		"org.freedesktop.DBus.Error.PropertyReadOnly": pod.ClassInvalid,
		"org.freedesktop.DBus.Error.ServiceUnknown":   pod.ClassUnavailable,
		"org.freedesktop.systemd1.LoadFailed":         pod.ClassUnknown,
	} {
		b.RefuseUnits(name, "injected error")
		err := m.Ensure(t.Context(), p)
		require.ErrorContains(t, err, "injected error ("+name+")")
		require.Equal(t, class, pod.ClassOf(err), name)
	}
	b.RefuseUnits("", "")
	b.SetJobResult("failed")
	require.ErrorContains(t, m.Ensure(t.Context(), p), "got `failed`")
	b.SetJobResult("")
	require.NoError(t, m.Ensure(t.Context(), p), "setup is retried")

	// The manager reconnects after losing the bus.
	b.DropConnections()
	require.Eventually(t, func() bool {
		err := m.Set(t.Context(), p, podResources(p))
		require.Contains(t, []pod.Class{pod.ClassNone, pod.ClassUnavailable}, pod.ClassOf(err), "%v", err)
		return err == nil
	}, 30*time.Second, 10*time.Millisecond)
}

func TestBusThatClosesDuringACallIsAnOutage(t *testing.T) {
	for _, cause := range []error{io.EOF, io.ErrUnexpectedEOF} {
		err := systemdError(RootName("/nodelet"), Systemd, fmt.Errorf("unable to set unit properties: %w", cause))
		require.Equal(t, pod.ClassUnavailable, pod.ClassOf(err), cause)
	}
}

// Pods wait for D-Bus even if cgroups are optional, because the host may be booting.
func TestNoBus(t *testing.T) {
	b, l := startFakeBus(t), systemdKernel(t)
	b.DropConnections()
	t.Setenv("DBUS_SYSTEM_BUS_ADDRESS", "unix:path=/nonexistent/bus")
	m := newManager(Options{Root: "/nodelettest", Driver: fixedDriver(Systemd), OnUnavailable: func(err error) { require.NoError(t, err) }}, l)
	err := m.Ensure(t.Context(), podWithResources("1", requirements("1", "", "", "")))
	require.ErrorContains(t, err, "cannot create the control groups of pods below /nodelettest.slice: systemd cannot be reached over the system bus: ")
	require.Equal(t, pod.ClassUnavailable, pod.ClassOf(err))
	require.NoError(t, m.Unavailable())
}

// TestUnifiedOverTheBus checks slice properties against a cgroup v2 fixture.
func TestUnifiedOverTheBus(t *testing.T) {
	b := startFakeBus(t)
	cgroups.TestMode = true // allow regular files
	t.Cleanup(func() { cgroups.TestMode = false })
	dir := t.TempDir()
	for file, text := range map[string]string{"cgroup.controllers": "cpu memory pids\n", "memory.current": "4096\n"} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600))
	}
	l := &linux{machineInfo: Machine{V2: true, Features: Features{MemoryHigh: true, MemoryProtection: true}}}
	l.newManager = func(c *cgroups.Cgroup) (cgroups.Manager, error) { return systemd.NewUnifiedManager(c, dir) }
	p := podWithResources("1", requirements("250m", "500m", "32Mi", "64Mi"))
	name := PodName(RootName("/nodelet"), p)
	require.ErrorContains(t, l.apply(name, Systemd, Values{}), "invalid cgroup path", "the fixture is outside the cgroup mount")
	require.Equal(t, []string{"StartTransientUnit nodelet-burstable-pod1.slice"}, methods(b.UnitCalls()))
	require.NoError(t, l.set(name, Systemd, PodValues(p, podResources(p), Options{Memory: convert.MemoryPolicy{TieredReservation: true}}, l.machineInfo)))
	calls := b.UnitCalls()
	require.Equal(t, []string{"SetUnitProperties nodelet-burstable-pod1.slice"}, methods(calls))
	require.Equal(t, map[string]any{
		"CPUWeight": uint64(35), "CPUQuotaPerSecUSec": uint64(500_000), "CPUQuotaPeriodUSec": uint64(100_000),
		"MemoryMax": uint64(64 << 20), "MemoryMin": uint64(0), "MemoryLow": uint64(32 << 20), "MemoryHigh": uint64(math.MaxUint64),
	}, calls[0].Properties)
	text, err := os.ReadFile(filepath.Join(dir, "memory.low"))
	require.NoError(t, err)
	require.Equal(t, "33554432", string(text), "the file is written too")
}
