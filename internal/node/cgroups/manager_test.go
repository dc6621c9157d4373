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
	mu     sync.Mutex // guards the fields below
	groups map[string]Values
	procs  map[string][]int
	fails  func(path string) error
	stuck  error // of every removal

	claimed bool // by another agent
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

func (k *fakeKernel) claim(Name, Driver) (io.Closer, error) {
	if k.claimed {
		return nil, errClaimed
	}
	return io.NopCloser(nil), nil
}

func (k *fakeKernel) below(n Name, d Driver) ([]string, error) {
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

func (k *fakeKernel) usage(Name, Driver) (Usage, error) { return Usage{}, nil }

func (k *fakeKernel) stats(string) (Stats, error) { return Stats{}, nil }

func (k *fakeKernel) remove(n Name, d Driver) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.stuck != nil {
		return k.stuck
	}
	delete(k.groups, n.Path(d))
	return nil
}

func (k *fakeKernel) removeEmpty(n Name, d Driver) bool {
	below, _ := k.below(n, d)
	pids, _ := k.pids(n, d)
	return len(below)+len(pids) == 0 && k.remove(n, d) == nil
}

func (k *fakeKernel) all() []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Sorted(maps.Keys(k.groups))
}

func always(d Driver) func(context.Context) (Driver, error) {
	return func(context.Context) (Driver, error) { return d, nil }
}

func TestSystemd(t *testing.T) {
	k := newFakeKernel()
	m := newManager(Options{Root: "/nodelet", Driver: always(Systemd)}, k)
	require.NoError(t, m.Sweep(t.Context(), func(func(types.UID) bool) {}))
	require.Empty(t, k.all(), "an agent without pods makes nothing")
	a, b := sized("a-1", requirements("1", "", "", "")), sized("b-2", requirements("", "", "", ""))
	require.NoError(t, m.Ensure(t.Context(), a))
	require.NoError(t, m.Ensure(t.Context(), b))
	require.Equal(t, "/nodelet.slice/nodelet-burstable.slice/nodelet-burstable-poda_1.slice", m.Parent(a))
	require.Equal(t, State{Root: "/nodelet.slice", Driver: Systemd}, m.State())
	require.Equal(t, []string{
		"/nodelet.slice", "/nodelet.slice/nodelet-besteffort.slice", "/nodelet.slice/nodelet-besteffort.slice/nodelet-besteffort-podb_2.slice",
		"/nodelet.slice/nodelet-burstable.slice", "/nodelet.slice/nodelet-burstable.slice/nodelet-burstable-poda_1.slice",
	}, k.all())
	require.EqualValues(t, 1024, k.groups["/nodelet.slice/nodelet-burstable.slice"].Shares)
	next := newManager(Options{Root: "/nodelet", Driver: always(Systemd)}, k)
	require.NoError(t, next.Sweep(t.Context(), func(yield func(types.UID) bool) { yield("b-2") }))
	require.Equal(t, []string{"/nodelet.slice", "/nodelet.slice/nodelet-besteffort.slice", "/nodelet.slice/nodelet-besteffort.slice/nodelet-besteffort-podb_2.slice", "/nodelet.slice/nodelet-burstable.slice"}, k.all())
}

// Unavailable cgroups are reported once, or block pods if they are required.
func TestImpossible(t *testing.T) {
	for _, required := range []bool{false, true} {
		k := newFakeKernel()
		k.fails = func(string) error { return errors.New("read-only file system") }
		var applied []string
		m := newManager(Options{
			Root: "/nodelet", Driver: always(Cgroupfs), Required: required,
			OnUnavailable: func(err error) { applied = append(applied, err.Error()) },
		}, k)
		p := sized("a", requirements("1", "", "", ""))
		first, second := m.Ensure(t.Context(), p), m.Ensure(t.Context(), p)
		require.Empty(t, m.Parent(p))
		if !required {
			require.NoError(t, errors.Join(first, second))
			require.Equal(t, []string{"cannot create the control groups of pods below /nodelet: read-only file system"}, applied)
			require.EqualError(t, m.Unavailable(), applied[0])
			require.Equal(t, State{Root: "/nodelet", Why: m.Unavailable()}, m.State())
			continue
		}
		require.EqualError(t, first, "cannot create the control groups of pods below /nodelet, and cgroupsPerQOS is true: read-only file system")
		require.Error(t, second)
		require.Empty(t, applied)
		require.Equal(t, State{Root: "/nodelet"}, m.State())
		k.fails = func(string) error { return nil }
		require.NoError(t, m.Ensure(t.Context(), p), "it is tried again")
	}
}

// A failure affects only its own pod, whether or not cgroups are required.
func TestOnePod(t *testing.T) {
	k := newFakeKernel()
	k.fails = func(path string) error {
		if strings.HasSuffix(path, "poda") {
			return errors.New("no space left on device")
		}
		return nil
	}
	m := newManager(Options{Root: "/nodelet", Driver: always(Cgroupfs)}, k)
	require.EqualError(t, m.Ensure(t.Context(), sized("a", requirements("1", "", "", ""))), "cannot set up the control group /nodelet/burstable/poda of pod n/p: no space left on device")
	require.NoError(t, m.Ensure(t.Context(), sized("b", requirements("1", "", "", ""))))
	k.stuck = errors.New("device or resource busy")
	require.EqualError(t, m.Remove(t.Context(), "b"), "cannot remove the control group /nodelet/burstable/podb: device or resource busy")
	k.stuck = nil
	require.NoError(t, m.Remove(t.Context(), "b"))
	require.NoError(t, m.Ensure(t.Context(), sized("c", requirements("1", "", "", ""))))
	require.NoError(t, m.Ensure(t.Context(), sized("d", requirements("", "", "", ""))))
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
	m := newManager(Options{Root: "/admin", KeepRoot: true, Driver: always(Cgroupfs)}, k)
	require.NoError(t, m.Ensure(t.Context(), sized("a", requirements("1", "", "", ""))))
	require.NoError(t, m.Remove(t.Context(), "a"))
	m.Close()
	require.Equal(t, []string{"/admin"}, k.all())
}

// Setup waits until the runtime reports its cgroup driver.
func TestDriver(t *testing.T) {
	k := newFakeKernel()
	answer := errors.New("cannot ask")
	m := newManager(Options{Root: "/nodelet", Driver: func(context.Context) (Driver, error) { return Cgroupfs, answer }}, k)
	p := sized("a", requirements("1", "", "", ""))
	require.ErrorIs(t, m.Ensure(t.Context(), p), answer)
	require.NoError(t, m.Unavailable())
	answer = nil
	require.NoError(t, m.Ensure(t.Context(), p))
	require.Equal(t, "/nodelet/burstable/poda", m.Parent(p))

	off := newManager(Options{Root: "/nodelet", Off: true}, newFakeKernel())
	require.NoError(t, off.Ensure(t.Context(), p))
	require.NoError(t, off.Remove(t.Context(), "a"))
	require.NoError(t, off.Sweep(t.Context(), func(func(types.UID) bool) {}))
	require.Empty(t, off.Parent(p))
}

// Adopted pods count toward the QoS shares.
func TestAdopted(t *testing.T) {
	k := newFakeKernel()
	a, b := sized("a", requirements("1", "", "", "")), sized("b", requirements("500m", "", "", ""))
	require.NoError(t, newManager(Options{Root: "/nodelet", Driver: always(Cgroupfs)}, k).Ensure(t.Context(), a))
	m := newManager(Options{Root: "/nodelet", Driver: always(Cgroupfs)}, k)
	m.Adopt(a)
	m.Adopt(sized("c", requirements("4", "", "", "")))
	require.NoError(t, m.Sweep(t.Context(), func(yield func(types.UID) bool) { yield("a") }))
	require.EqualValues(t, 1024, k.groups["/nodelet/burstable"].Shares, "c has no group, so it weighs nothing")
	require.NoError(t, m.Ensure(t.Context(), b))
	require.EqualValues(t, 1536, k.groups["/nodelet/burstable"].Shares)
	require.Equal(t, Values{Shares: 1024}, k.groups["/nodelet/burstable/poda"], "one that runs stays as it is")
}

// The first sandbox after an agent restart or a reboot gets its pod's cgroup.
func TestAdoptedFirst(t *testing.T) {
	for _, booted := range []bool{false, true} {
		k := newFakeKernel()
		o := Options{Root: "/nodelet", Driver: always(Cgroupfs)}
		a := sized("a", requirements("1", "1", "100Mi", "100Mi"))
		require.NoError(t, newManager(o, k).Ensure(t.Context(), a))
		before := k.groups["/nodelet/poda"]
		require.NotZero(t, before.MemoryBytes)
		if booted {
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
func TestAdoptedMeanwhile(t *testing.T) {
	k := newFakeKernel()
	m := newManager(Options{Root: "/nodelet", Driver: always(Cgroupfs)}, k)
	a, b := sized("a", requirements("1", "", "", "")), sized("b", requirements("1", "", "", ""))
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
func TestReserved(t *testing.T) {
	const mi = 1 << 20
	k := newFakeKernel()
	o := Options{Root: "/nodelet", Driver: always(Cgroupfs), Node: Values{MemoryBytes: 512 * mi}, Memory: convert.MemoryPolicy{TieredReservation: true}}
	m := newManager(o, k)
	reserved := func(group string) [2]int64 {
		v := k.groups[group]
		return [2]int64{v.MinBytes / mi, v.LowBytes / mi}
	}
	require.NoError(t, m.Ensure(t.Context(), sized("a", requirements("", "", "30Mi", ""))))
	require.NoError(t, m.Ensure(t.Context(), sized("b", requirements("1", "1", "100Mi", "100Mi"))))
	require.NoError(t, m.Ensure(t.Context(), sized("c", requirements("", "", "", ""))))
	require.Equal(t, [2]int64{130, 30}, reserved("/nodelet"))
	require.EqualValues(t, 512*mi, k.groups["/nodelet"].MemoryBytes, "the limit of all stays")
	require.Equal(t, [2]int64{0, 30}, reserved("/nodelet/burstable"))
	require.Equal(t, [2]int64{0, 30}, reserved("/nodelet/burstable/poda"))
	require.Equal(t, [2]int64{100, 0}, reserved("/nodelet/podb"))
	require.Zero(t, reserved("/nodelet/besteffort"))
	require.NoError(t, m.Remove(t.Context(), "b"))
	require.Equal(t, [2]int64{30, 30}, reserved("/nodelet"))

	o.Memory.TieredReservation = false
	next := newManager(o, k)
	next.Adopt(sized("a", requirements("", "", "30Mi", "")))
	require.NoError(t, next.Ensure(t.Context(), sized("d", requirements("", "", "10Mi", ""))))
	require.Zero(t, reserved("/nodelet"))
	require.Zero(t, reserved("/nodelet/burstable"))
	require.Zero(t, reserved("/nodelet/burstable/podd"))

	k.fails = func(path string) error {
		if path == "/nodelet" {
			return errors.New("no space left on device")
		}
		return nil
	}
	require.EqualError(t, m.Ensure(t.Context(), sized("e", requirements("", "", "10Mi", ""))), "cannot reserve the memory of pods in the control group /nodelet: no space left on device")
}

// Burstable shares equal the total requests after any sequence of updates.
func TestWeight(t *testing.T) {
	k := newFakeKernel()
	m := newManager(Options{Root: "/nodelet", Driver: always(Cgroupfs)}, k)
	weighs := func(shares int64) {
		t.Helper()
		require.Equal(t, shares, k.groups["/nodelet/burstable"].Shares)
	}
	a, b := sized("a", requirements("1", "", "", "")), sized("b", requirements("500m", "", "", ""))
	for range 2 {
		require.NoError(t, m.Set(t.Context(), a, pod.ResourcesOfPod(a)))
		require.NoError(t, m.Set(t.Context(), b, pod.ResourcesOfPod(b)))
	}
	weighs(1536)
	a = sized("a", requirements("2", "", "", ""))
	require.NoError(t, m.Set(t.Context(), a, pod.ResourcesOfPod(a)))
	weighs(2560)
	for range 2 {
		require.NoError(t, m.Remove(t.Context(), a.UID))
		weighs(512)
	}
	require.NoError(t, m.Remove(t.Context(), b.UID))
	weighs(2)
}

// If another agent owns the root, pods wait and its cgroups are untouched.
func TestTwoAgents(t *testing.T) {
	k := newFakeKernel()
	a := sized("a", requirements("1", "", "", ""))
	require.NoError(t, newManager(Options{Root: "/nodelet", Driver: always(Cgroupfs)}, k).Ensure(t.Context(), a))
	before := k.all()
	k.claimed = true
	m := newManager(Options{Root: "/nodelet", Driver: always(Cgroupfs)}, k)
	const why = "cannot use the control group /nodelet: another agent is using it; give each agent its own cgroupRoot"
	require.EqualError(t, m.Sweep(t.Context(), func(func(types.UID) bool) {}), why)
	require.EqualError(t, m.Remove(t.Context(), a.UID), why)
	require.EqualError(t, m.Ensure(t.Context(), sized("b", requirements("1", "", "", ""))), why)
	require.Equal(t, before, k.all())
	k.claimed = false
	require.NoError(t, m.Sweep(t.Context(), func(func(types.UID) bool) {}), "it is tried again")
}
