package cgroups

import (
	"context"
	"errors"
	"io"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime/convert"
)

type fakeKernel struct {
	mu        sync.Mutex // guards the fields below
	groups    map[string]Values
	procs     map[string][]int
	fails     func(path string) error
	removeErr error // returned by remove

	locked bool // another agent holds the lock
}

func newFakeKernel() *fakeKernel {
	return &fakeKernel{groups: map[string]Values{}, procs: map[string][]int{}, fails: func(string) error { return nil }}
}

func (k *fakeKernel) machine() Machine { return Machine{} }

func (k *fakeKernel) apply(n Name, d Driver, v Values) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if err := k.fails(n.Path(d)); err != nil {
		return err
	}
	k.groups[n.Path(d)] = v
	return nil
}
func (k *fakeKernel) set(n Name, d Driver, v Values) error { return k.apply(n, d, v) }

func (k *fakeKernel) exists(n Name, d Driver) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	_, is := k.groups[n.Path(d)]
	return is
}

func (k *fakeKernel) lock(Name, Driver) (io.Closer, error) {
	if k.locked {
		return nil, errLocked
	}
	return io.NopCloser(nil), nil
}

func (k *fakeKernel) children(n Name, d Driver) ([]string, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	var dirs []string
	for at := range k.groups {
		if path.Dir(at) == n.Path(d) {
			dirs = append(dirs, path.Base(at))
		}
	}
	return dirs, nil
}

func (k *fakeKernel) pids(n Name, d Driver) ([]int, error) { return k.procs[n.Path(d)], nil }

func (k *fakeKernel) usage(string) (Usage, error) { return Usage{}, nil }

func (k *fakeKernel) stats(string) (Stats, error) { return Stats{}, nil }

func (k *fakeKernel) remove(n Name, d Driver) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.removeErr != nil {
		return k.removeErr
	}
	delete(k.groups, n.Path(d))
	return nil
}

func (k *fakeKernel) removeEmpty(n Name, d Driver) bool {
	children, _ := k.children(n, d)
	pids, _ := k.pids(n, d)
	return len(children)+len(pids) == 0 && k.remove(n, d) == nil
}

func (k *fakeKernel) all() []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Sorted(maps.Keys(k.groups))
}

func fixedDriver(d Driver) func(context.Context) (Driver, error) {
	return func(context.Context) (Driver, error) { return d, nil }
}

func TestSystemd(t *testing.T) {
	k := newFakeKernel()
	m := newManager(Options{Root: "/nodelet", Driver: fixedDriver(Systemd)}, k)
	require.NoError(t, m.RemoveOrphans(t.Context(), func(func(types.UID) bool) {}))
	require.Empty(t, k.all(), "no cgroups are created without pods")
	a, b := podWithResources("a-1", requirements("1", "", "", "")), podWithResources("b-2", requirements("", "", "", ""))
	require.NoError(t, m.Ensure(t.Context(), a))
	require.NoError(t, m.Ensure(t.Context(), b))
	require.Equal(t, "/nodelet.slice/nodelet-burstable.slice/nodelet-burstable-poda_1.slice", m.Parent(a))
	require.Equal(t, State{Root: "/nodelet.slice", Driver: Systemd}, m.State())
	require.Equal(t, []string{
		"/nodelet.slice", "/nodelet.slice/nodelet-besteffort.slice", "/nodelet.slice/nodelet-besteffort.slice/nodelet-besteffort-podb_2.slice",
		"/nodelet.slice/nodelet-burstable.slice", "/nodelet.slice/nodelet-burstable.slice/nodelet-burstable-poda_1.slice",
	}, k.all())
	require.EqualValues(t, 1024, k.groups["/nodelet.slice/nodelet-burstable.slice"].Shares)
	next := newManager(Options{Root: "/nodelet", Driver: fixedDriver(Systemd)}, k)
	require.NoError(t, next.RemoveOrphans(t.Context(), func(yield func(types.UID) bool) { yield("b-2") }))
	require.Equal(t, []string{"/nodelet.slice", "/nodelet.slice/nodelet-besteffort.slice", "/nodelet.slice/nodelet-besteffort.slice/nodelet-besteffort-podb_2.slice", "/nodelet.slice/nodelet-burstable.slice"}, k.all())
}

// Unavailable cgroups are reported once, or block pods if they are required.
func TestCgroupsUnavailable(t *testing.T) {
	for _, required := range []bool{false, true} {
		k := newFakeKernel()
		k.fails = func(string) error { return errors.New("read-only file system") }
		var reported []string
		m := newManager(Options{
			Root: "/nodelet", Driver: fixedDriver(Cgroupfs), Required: required,
			OnUnavailable: func(err error) { reported = append(reported, err.Error()) },
		}, k)
		p := podWithResources("a", requirements("1", "", "", ""))
		first, second := m.Ensure(t.Context(), p), m.Ensure(t.Context(), p)
		require.Empty(t, m.Parent(p))
		if !required {
			require.NoError(t, errors.Join(first, second))
			require.Equal(t, []string{"cannot create the control groups of pods below /nodelet: read-only file system"}, reported)
			require.EqualError(t, m.Unavailable(), reported[0])
			require.Equal(t, State{Root: "/nodelet", UnavailableErr: m.Unavailable()}, m.State())
			continue
		}
		require.EqualError(t, first, "cannot create the control groups of pods below /nodelet, and cgroupsPerQOS is true: read-only file system")
		require.Error(t, second)
		require.Empty(t, reported)
		require.Equal(t, State{Root: "/nodelet"}, m.State())
		k.fails = func(string) error { return nil }
		require.NoError(t, m.Ensure(t.Context(), p), "setup is retried")
	}
}

// A failure affects only its own pod, whether or not cgroups are required.
func TestFailureAffectsOnlyItsPod(t *testing.T) {
	k := newFakeKernel()
	k.fails = func(path string) error {
		if strings.HasSuffix(path, "poda") {
			return errors.New("no space left on device")
		}
		return nil
	}
	m := newManager(Options{Root: "/nodelet", Driver: fixedDriver(Cgroupfs)}, k)
	require.EqualError(t, m.Ensure(t.Context(), podWithResources("a", requirements("1", "", "", ""))), "cannot set up the control group /nodelet/burstable/poda of pod n/p: no space left on device")
	require.NoError(t, m.Ensure(t.Context(), podWithResources("b", requirements("1", "", "", ""))))
	k.removeErr = errors.New("device or resource busy")
	require.EqualError(t, m.Remove(t.Context(), "b"), "cannot remove the control group /nodelet/burstable/podb: device or resource busy")
	k.removeErr = nil
	require.NoError(t, m.Remove(t.Context(), "b"))
	require.NoError(t, m.Ensure(t.Context(), podWithResources("c", requirements("1", "", "", ""))))
	require.NoError(t, m.Ensure(t.Context(), podWithResources("d", requirements("", "", "", ""))))
	k.procs["/nodelet/burstable/podc"] = []int{1}
	m.Close()
	require.Equal(t, []string{"/nodelet", "/nodelet/burstable", "/nodelet/burstable/podc"}, k.all(), "cgroups in use remain")
	delete(k.procs, "/nodelet/burstable/podc")
	require.NoError(t, m.Remove(t.Context(), "c"))
	require.EqualValues(t, 2, k.groups["/nodelet/burstable"].Shares, "the QoS class is empty")
	m.Close()
	require.Empty(t, k.all())
}

func TestConfiguredRootOutlivesTheAgent(t *testing.T) {
	k := newFakeKernel()
	m := newManager(Options{Root: "/admin", KeepRoot: true, Driver: fixedDriver(Cgroupfs)}, k)
	require.NoError(t, m.Ensure(t.Context(), podWithResources("a", requirements("1", "", "", ""))))
	require.NoError(t, m.Remove(t.Context(), "a"))
	m.Close()
	require.Equal(t, []string{"/admin"}, k.all())
}

// Setup waits until the runtime reports its cgroup driver.
func TestDriver(t *testing.T) {
	k := newFakeKernel()
	driverErr := errors.New("runtime unavailable")
	m := newManager(Options{Root: "/nodelet", Driver: func(context.Context) (Driver, error) { return Cgroupfs, driverErr }}, k)
	p := podWithResources("a", requirements("1", "", "", ""))
	require.ErrorIs(t, m.Ensure(t.Context(), p), driverErr)
	require.NoError(t, m.Unavailable())
	driverErr = nil
	require.NoError(t, m.Ensure(t.Context(), p))
	require.Equal(t, "/nodelet/burstable/poda", m.Parent(p))

	off := newManager(Options{Root: "/nodelet", Disabled: true}, newFakeKernel())
	require.NoError(t, off.Ensure(t.Context(), p))
	require.NoError(t, off.Remove(t.Context(), "a"))
	require.NoError(t, off.RemoveOrphans(t.Context(), func(func(types.UID) bool) {}))
	require.Empty(t, off.Parent(p))
}

// Adopted pods count toward the QoS shares.
func TestAdopted(t *testing.T) {
	k := newFakeKernel()
	a, b := podWithResources("a", requirements("1", "", "", "")), podWithResources("b", requirements("500m", "", "", ""))
	require.NoError(t, newManager(Options{Root: "/nodelet", Driver: fixedDriver(Cgroupfs)}, k).Ensure(t.Context(), a))
	m := newManager(Options{Root: "/nodelet", Driver: fixedDriver(Cgroupfs)}, k)
	m.Adopt(a)
	m.Adopt(podWithResources("c", requirements("4", "", "", "")))
	require.NoError(t, m.RemoveOrphans(t.Context(), func(yield func(types.UID) bool) { yield("a") }))
	require.EqualValues(t, 1024, k.groups["/nodelet/burstable"].Shares, "pod c has no cgroup, so it adds no shares")
	require.NoError(t, m.Ensure(t.Context(), b))
	require.EqualValues(t, 1536, k.groups["/nodelet/burstable"].Shares)
	require.Equal(t, Values{Shares: 1024}, k.groups["/nodelet/burstable/poda"], "an adopted pod's cgroup is unchanged")
}

// The first sandbox after an agent restart or a reboot gets its pod's cgroup.
func TestEnsureAfterAdopt(t *testing.T) {
	for _, rebooted := range []bool{false, true} {
		k := newFakeKernel()
		o := Options{Root: "/nodelet", Driver: fixedDriver(Cgroupfs)}
		a := podWithResources("a", requirements("1", "1", "100Mi", "100Mi"))
		require.NoError(t, newManager(o, k).Ensure(t.Context(), a))
		before := k.groups["/nodelet/poda"]
		require.NotZero(t, before.MemoryBytes)
		if rebooted {
			clear(k.groups)
		}
		m := newManager(o, k)
		m.Adopt(a)
		require.NoError(t, m.Ensure(t.Context(), a))
		require.Equal(t, "/nodelet/poda", m.Parent(a))
		require.Equal(t, before, k.groups["/nodelet/poda"])
	}
}

// A pod may be adopted while another worker initializes cgroups.
func TestAdoptDuringInitialization(t *testing.T) {
	k := newFakeKernel()
	m := newManager(Options{Root: "/nodelet", Driver: fixedDriver(Cgroupfs)}, k)
	a, b := podWithResources("a", requirements("1", "", "", "")), podWithResources("b", requirements("1", "", "", ""))
	k.fails = func(path string) error {
		if path == "/nodelet" {
			m.Adopt(b)
		}
		return nil
	}
	require.NoError(t, m.Ensure(t.Context(), a))
	require.NoError(t, m.Ensure(t.Context(), b))
	require.Contains(t, k.all(), "/nodelet/burstable/podb")
}

// The parent cgroups track their pods' memory protection, if the policy is enabled.
func TestMemoryProtection(t *testing.T) {
	const mi = 1 << 20
	k := newFakeKernel()
	o := Options{Root: "/nodelet", Driver: fixedDriver(Cgroupfs), RootLimits: Values{MemoryBytes: 512 * mi}, Memory: convert.MemoryPolicy{TieredReservation: true}}
	m := newManager(o, k)
	reserved := func(group string) [2]int64 {
		v := k.groups[group]
		return [2]int64{v.MinBytes / mi, v.LowBytes / mi}
	}
	require.NoError(t, m.Ensure(t.Context(), podWithResources("a", requirements("", "", "30Mi", ""))))
	require.NoError(t, m.Ensure(t.Context(), podWithResources("b", requirements("1", "1", "100Mi", "100Mi"))))
	require.NoError(t, m.Ensure(t.Context(), podWithResources("c", requirements("", "", "", ""))))
	require.Equal(t, [2]int64{130, 30}, reserved("/nodelet"))
	require.EqualValues(t, 512*mi, k.groups["/nodelet"].MemoryBytes, "the root cgroup keeps its limit")
	require.Equal(t, [2]int64{0, 30}, reserved("/nodelet/burstable"))
	require.Equal(t, [2]int64{0, 30}, reserved("/nodelet/burstable/poda"))
	require.Equal(t, [2]int64{100, 0}, reserved("/nodelet/podb"))
	require.Zero(t, reserved("/nodelet/besteffort"))
	require.NoError(t, m.Remove(t.Context(), "b"))
	require.Equal(t, [2]int64{30, 30}, reserved("/nodelet"))

	o.Memory.TieredReservation = false
	next := newManager(o, k)
	next.Adopt(podWithResources("a", requirements("", "", "30Mi", "")))
	require.NoError(t, next.Ensure(t.Context(), podWithResources("d", requirements("", "", "10Mi", ""))))
	require.Zero(t, reserved("/nodelet"))
	require.Zero(t, reserved("/nodelet/burstable"))
	require.Zero(t, reserved("/nodelet/burstable/podd"))

	k.fails = func(path string) error {
		if path == "/nodelet" {
			return errors.New("no space left on device")
		}
		return nil
	}
	require.EqualError(t, m.Ensure(t.Context(), podWithResources("e", requirements("", "", "10Mi", ""))), "cannot reserve the memory of pods in the control group /nodelet: no space left on device")
}

// Burstable shares equal the total requests after any sequence of updates.
func TestBurstableShares(t *testing.T) {
	k := newFakeKernel()
	m := newManager(Options{Root: "/nodelet", Driver: fixedDriver(Cgroupfs)}, k)
	requireShares := func(shares int64) {
		t.Helper()
		require.Equal(t, shares, k.groups["/nodelet/burstable"].Shares)
	}
	a, b := podWithResources("a", requirements("1", "", "", "")), podWithResources("b", requirements("500m", "", "", ""))
	for range 2 {
		require.NoError(t, m.Set(t.Context(), a, pod.ResourcesOfPod(a)))
		require.NoError(t, m.Set(t.Context(), b, pod.ResourcesOfPod(b)))
	}
	requireShares(1536)
	a = podWithResources("a", requirements("2", "", "", ""))
	require.NoError(t, m.Set(t.Context(), a, pod.ResourcesOfPod(a)))
	requireShares(2560)
	for range 2 {
		require.NoError(t, m.Remove(t.Context(), a.UID))
		requireShares(512)
	}
	require.NoError(t, m.Remove(t.Context(), b.UID))
	requireShares(2)
}

// If another agent owns the root, pods wait and its cgroups are untouched.
func TestTwoAgents(t *testing.T) {
	k := newFakeKernel()
	a := podWithResources("a", requirements("1", "", "", ""))
	require.NoError(t, newManager(Options{Root: "/nodelet", Driver: fixedDriver(Cgroupfs)}, k).Ensure(t.Context(), a))
	before := k.all()
	k.locked = true
	m := newManager(Options{Root: "/nodelet", Driver: fixedDriver(Cgroupfs)}, k)
	const wantErr = "cannot use the control group /nodelet: another agent is using it; give each agent its own cgroupRoot"
	require.EqualError(t, m.RemoveOrphans(t.Context(), func(func(types.UID) bool) {}), wantErr)
	require.EqualError(t, m.Remove(t.Context(), a.UID), wantErr)
	require.EqualError(t, m.Ensure(t.Context(), podWithResources("b", requirements("1", "", "", ""))), wantErr)
	require.Equal(t, before, k.all())
	k.locked = false
	require.NoError(t, m.RemoveOrphans(t.Context(), func(func(types.UID) bool) {}), "locking is retried")
}
