package reach

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
)

// runningPod returns a pod whose container has the ID and the PID n.
func runningPod(n int) *podsync.Report {
	id := strconv.Itoa(n)
	return &podsync.Report{
		Pod: &corev1.Pod{
			Namespace: "shop", Name: "web-" + id, Spec: corev1.PodSpec{Containers: []corev1.Container{{}}},
		},
		Observed: pod.Observation{
			Sandboxes:  []pod.Sandbox{{ID: "sandbox", Ready: true, IPs: []string{"fd00::" + id, "10.88.0." + id}}},
			Containers: []pod.Container{{ID: id, SandboxID: "sandbox", State: pod.StateRunning}},
		},
	}
}

// fakeNode has the pods 1, 2 and 3.
type fakeNode struct {
	Prober
	t      *testing.T
	pods   []*podsync.Report
	server netip.Addr
	// errors are the results of queries by PID; 0 is the host.
	errors    map[int]error
	locateErr error
	// queries has the PID of each query, and located counts the calls to the runtime.
	queries string
	located int
}

func withNode(t *testing.T, name string, test func(n *fakeNode)) {
	t.Helper()
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			n := &fakeNode{t: t, pods: []*podsync.Report{runningPod(2), runningPod(3), runningPod(1)}, server: netip.MustParseAddr("10.96.0.10")}
			n.Server = func() netip.Addr { return n.server }
			n.PID = func(_ context.Context, id string) (int, error) {
				n.located++
				pid, _ := strconv.Atoi(id) // other IDs stand for hidden processes
				return pid, n.locateErr
			}
			n.Query = func(_ context.Context, from Pod, _ netip.Addr) error {
				n.queries += strconv.Itoa(from.PID)
				return n.errors[from.PID]
			}
			test(n)
		})
	})
}

// run calls Check every ten seconds, and returns an X for each call that reports a failure, and otherwise a dot.
func (n *fakeNode) run(calls int) string {
	var results strings.Builder
	for range calls {
		time.Sleep(10 * time.Second)
		if n.Check(n.t.Context(), n.pods) != "" {
			results.WriteByte('X')
		} else {
			results.WriteByte('.')
		}
	}
	return results.String()
}

func allPodsFail(err error) map[int]error { return map[int]error{1: err, 2: err, 3: err} }

func socketError(err error) error { return &net.OpError{Op: "read", Net: "udp4", Err: err} }

func TestWorkingNetworkCostsOneQueryAMinute(t *testing.T) {
	withNode(t, "", func(n *fakeNode) {
		require.NotContains(n.t, n.run(18), "X")
		require.Equal(n.t, "111", n.queries)
		require.Equal(n.t, 1, n.located)

		n.pods = n.pods[:2]
		require.NotContains(n.t, n.run(12), "X")
		require.Equal(n.t, "11122", n.queries, "pod 1 is gone")
	})
}

func TestBrokenNetworkIsReportedUntilItIsRepaired(t *testing.T) {
	for _, err := range []error{os.ErrDeadlineExceeded, unix.ECONNREFUSED, unix.EHOSTUNREACH, unix.ENETUNREACH} {
		for pods := 1; pods <= 3; pods++ {
			withNode(t, fmt.Sprint(err, pods), func(n *fakeNode) {
				n.pods = n.pods[:pods]
				require.Equal(n.t, ".", n.run(1))
				n.errors = allPodsFail(socketError(err))
				require.Equal(n.t, ".......XXXXXXXXXXXXXXX", n.run(22))
				require.Regexp(n.t, "^query from pod shop/web-.: read udp4: "+err.Error(), n.Check(n.t.Context(), n.pods))
				n.errors = nil
				require.Equal(n.t, "..", n.run(2))
			})
		}
	}
}

func TestNoReportWithoutEvidenceAgainstTheNode(t *testing.T) {
	timeout := socketError(os.ErrDeadlineExceeded)
	for name, edit := range map[string]func(*fakeNode){
		"one pod works":       func(n *fakeNode) { delete(n.errors, 3) },
		"overloaded":          func(n *fakeNode) { n.errors[0] = timeout },
		"no DNS server":       func(n *fakeNode) { n.server = netip.Addr{} },
		"no pods":             func(n *fakeNode) { n.pods = nil },
		"runtime hangs":       func(n *fakeNode) { n.locateErr = context.DeadlineExceeded },
		"runtime is down":     func(n *fakeNode) { n.locateErr = unix.ECONNREFUSED },
		"process has exited":  func(n *fakeNode) { n.errors = allPodsFail(unix.ENOENT) },
		"PID was reused":      func(n *fakeNode) { n.errors = allPodsFail(socketError(unix.EADDRNOTAVAIL)) },
		"no file descriptors": func(n *fakeNode) { n.errors = allPodsFail(socketError(unix.EMFILE)) },
		"hidden process":      func(n *fakeNode) { n.pods = n.pods[:1]; n.pods[0].Observed.Containers[0].ID = "hidden" },
	} {
		withNode(t, name, func(n *fakeNode) {
			n.errors = allPodsFail(timeout)
			edit(n)
			require.NotContains(n.t, n.run(60), "X")
			require.LessOrEqual(n.t, n.located, 10, "at most one call a minute")
		})
	}
}

func TestShortOutagesDoNotAddUp(t *testing.T) {
	withNode(t, "", func(n *fakeNode) {
		for range 5 {
			n.errors = allPodsFail(unix.EHOSTUNREACH)
			require.Equal(n.t, "..", n.run(2))
			n.errors = nil
			require.Equal(n.t, "......", n.run(6))
		}
	})
}

func TestFirewallThatAlsoBlocksTheHostIsReported(t *testing.T) {
	withNode(t, "", func(n *fakeNode) {
		n.errors = allPodsFail(socketError(os.ErrDeadlineExceeded))
		n.errors[0] = socketError(unix.EPERM)
		require.Equal(n.t, "..X", n.run(3))
	})
}

func TestFailuresExpireWithoutATest(t *testing.T) {
	withNode(t, "", func(n *fakeNode) {
		n.errors = allPodsFail(unix.EHOSTUNREACH)
		require.Equal(n.t, "..X", n.run(3))
		n.pods = nil
		require.Equal(n.t, "XXXXXXXXXXX..", n.run(13))
	})
}

func TestUnsuitablePodsAreSkipped(t *testing.T) {
	c, isSuitable := clientOf(runningPod(2))
	require.True(t, isSuitable)
	require.Equal(t, "10.88.0.2", c.IP.String())

	netAdmin := &corev1.SecurityContext{Capabilities: &corev1.Capabilities{Add: []corev1.Capability{"NET_ADMIN"}}}
	for name, edit := range map[string]func(*podsync.Report){
		"host network": func(r *podsync.Report) { r.Pod.Spec.HostNetwork = true },
		"RuntimeClass": func(r *podsync.Report) { r.Pod.Spec.RuntimeClassName = new("kata") },
		"privileged": func(r *podsync.Report) {
			r.Pod.Spec.Containers[0].SecurityContext = &corev1.SecurityContext{Privileged: new(true)}
		},
		"NET_ADMIN":         func(r *podsync.Report) { r.Pod.Spec.Containers[0].SecurityContext = netAdmin },
		"NET_ADMIN in init": func(r *podsync.Report) { r.Pod.Spec.InitContainers = []corev1.Container{{SecurityContext: netAdmin}} },
		"NET_ADMIN in debug": func(r *podsync.Report) {
			r.Pod.Spec.EphemeralContainers = make([]corev1.EphemeralContainer, 1)
			r.Pod.Spec.EphemeralContainers[0].SecurityContext = netAdmin
		},
		"unproven":        func(r *podsync.Report) { r.Pod = pod.WithDirectives(r.Pod, pod.Directives{Unproven: true}) },
		"needs a check":   func(r *podsync.Report) { r.Pod = pod.WithDirectives(r.Pod, pod.Directives{NeedsCheck: true}) },
		"terminating":     func(r *podsync.Report) { r.Deletion = &pod.Stop{} },
		"not inspected":   func(r *podsync.Report) { r.Observed = pod.Observation{} },
		"stopped sandbox": func(r *podsync.Report) { r.Observed.Sandboxes[0].Ready = false },
		"earlier boot":    func(r *podsync.Report) { r.Observed.Sandboxes[0].EarlierBoot = true },
		"only IPv6":       func(r *podsync.Report) { r.Observed.Sandboxes[0].IPs = []string{"fd00::2"} },
		"exited":          func(r *podsync.Report) { r.Observed.Containers[0].State = pod.StateExited },
		"older sandbox":   func(r *podsync.Report) { r.Observed.Containers[0].SandboxID = "older" },
	} {
		r := runningPod(2)
		edit(r)
		_, isSuitable := clientOf(r)
		require.False(t, isSuitable, name)
	}
}
