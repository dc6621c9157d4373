package agent

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/host/systemd"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// fakePower is a shutdownWatcher that the test controls.
type fakePower struct {
	now      systemd.ShutdownSignal // returned by Open
	changes  chan systemd.ShutdownSignal
	released atomic.Int32
}

func newFakePower() *fakePower { return &fakePower{changes: make(chan systemd.ShutdownSignal, 1)} }

func (f *fakePower) Open(context.Context) systemd.ShutdownSignal { return f.now }
func (f *fakePower) Changes() <-chan systemd.ShutdownSignal      { return f.changes }
func (f *fakePower) Release()                                    { f.released.Add(1) }
func (f *fakePower) Run(ctx context.Context) error               { <-ctx.Done(); return nil }

// down signals a node shutdown.
func (f *fakePower) down(within time.Duration) {
	f.now = systemd.ShutdownSignal{Begins: true, Within: within}
	f.changes <- f.now
}

func (f *fakePower) up() {
	f.now = systemd.ShutdownSignal{}
	f.changes <- f.now
}

// stubborn returns a pod with the given priority that is slow to terminate.
func stubborn(name string, priority int32) *corev1.Pod {
	return changed(newPod(name), func(p *corev1.Pod) {
		p.Spec.Containers[0].Command = []string{"sh", "-c", "trap '' TERM; sleep 100000"}
		p.Spec.Priority = &priority
		p.Spec.TerminationGracePeriodSeconds = new(int64(60))
	})
}

func onPower(t *testing.T, prepare func(c *config.Configuration), test func(s *stage, power *fakePower)) {
	t.Helper()
	onPowerWith(t, "file", prepare, test)
}

func onPowerWith(t *testing.T, source string, prepare func(c *config.Configuration), test func(s *stage, power *fakePower)) {
	t.Helper()
	onStage(t, fakecri.Options{}, []string{source}, func(s *stage) {
		s.stop()
		s.power = newFakePower()
		prepare(&s.cfg)
		s.start()
		test(s, s.power)
	})
}

// Cluster pods resume after a node shutdown, even if the API server is unavailable.
func TestShutdownOfMember(t *testing.T) {
	onPowerWith(t, pod.ClusterSource, periods(30*time.Second, 10*time.Second), func(s *stage, power *fakePower) {
		s.send(pod.ClusterSource, from(pod.ClusterSource, newPod("web")))
		require.Equal(t, []string{"web main"}, s.running())
		power.down(time.Minute)
		s.after(time.Minute)
		require.Empty(t, s.running())
		web := s.shown("web")
		require.Equal(t, "Terminated", web.Status.Reason)
		require.Empty(t, condition(web, corev1.DisruptionTarget).Type, "it is not lost")

		power.now = systemd.ShutdownSignal{}
		s.restart()
		s.after(time.Minute)
		require.Equal(t, []string{"web main"}, s.running())
	})
}

func periods(total, critical time.Duration) func(*config.Configuration) {
	return func(c *config.Configuration) {
		c.ShutdownGracePeriod, c.ShutdownGracePeriodCriticalPods = &metav1.Duration{Duration: total}, &metav1.Duration{Duration: critical}
	}
}

// notReady returns the failing readiness checks.
func (s *stage) notReady() []string {
	var list []string
	for _, c := range s.a.Checks(context.Background()) {
		if c.Err != nil {
			list = append(list, c.Name+": "+c.Err.Error())
		}
	}
	return list
}

// Regular pods stop before critical ones, each level within its own grace period. No pod starts during the shutdown,
// and all resume after the reboot.
func TestShutdownLevels(t *testing.T) {
	onPower(t, periods(30*time.Second, 10*time.Second), func(s *stage, power *fakePower) {
		vital := stubborn("vital", 2_000_000_000)
		job := changed(newPod("job"), func(p *corev1.Pod) { p.Spec.RestartPolicy = corev1.RestartPolicyNever })
		pods := []*corev1.Pod{newPod("web"), stubborn("slow", 0), vital, job}
		s.send("file", pods...)
		require.Equal(t, []string{"job main", "slow main", "vital main", "web main"}, s.running())
		require.Empty(t, s.notReady())

		power.down(time.Minute)
		s.settle()
		require.Equal(t, []string{"slow main", "vital main"}, s.running(), "slow has not ended, and it is not yet the turn of vital")
		require.Equal(t, []int64{20}, s.graces("slow"), "capped at the level's grace period")
		require.Equal(t, []string{"shutdown: node is shutting down"}, s.notReady())
		require.Contains(t, s.a.Status(s.Context()).Suspended, "The machine is shutting down")
		web := s.shown("web")
		require.Equal(t, corev1.PodPending, web.Status.Phase)
		require.Equal(t, "Terminated", web.Status.Reason)
		require.Equal(t, "Pod was terminated in response to imminent node shutdown.", web.Status.Message)
		require.Equal(t, corev1.PodReasonTerminationByKubelet, condition(web, corev1.DisruptionTarget).Reason)
		require.Equal(t, corev1.PodFailed, s.shown("job").Status.Phase, "it never runs again")
		require.Equal(t, "Terminated", s.shown("job").Status.Reason)

		pods = append(pods, newPod("new"), changed(vital, func(p *corev1.Pod) { p.Name = "vital-new" }))
		s.send("file", pods...)
		for _, name := range []string{"new", "vital-new"} {
			require.Equal(t, "NodeShutdown", s.shown(name).Status.Reason, name)
			require.Equal(t, corev1.PodPending, s.shown(name).Status.Phase)
		}
		s.after(17 * time.Second)
		require.Empty(t, s.calls("StopContainer", "vital"), "critical pods stop last")
		s.after(4 * time.Second)
		require.Equal(t, []string{"vital main"}, s.running())
		require.Equal(t, []int64{10}, s.graces("vital"))
		require.Zero(t, power.released.Load())
		s.after(11 * time.Second)
		require.Empty(t, s.running())
		require.EqualValues(t, 1, power.released.Load(), "the inhibitor lock is released")
		began, ended := s.shutdownTimes()
		require.InDelta(t, 31, ended-began, 1.5)

		// The node has rebooted.
		power.now = systemd.ShutdownSignal{}
		s.restart()
		s.send("file", pods...)
		s.after(time.Minute)
		require.Equal(t, []string{"new main", "slow main", "vital main", "vital-new main", "web main"}, s.running())
		require.Empty(t, condition(s.shown("web"), corev1.DisruptionTarget).Type)
		require.Empty(t, s.notReady())
		require.Equal(t, corev1.PodFailed, s.shown("job").Status.Phase)
		_, again := s.shutdownTimes()
		require.InDelta(t, ended, again, 0, "the metrics survive the reboot")
	})
}

// Each configured priority level begins as soon as the previous one has stopped or timed out.
func TestShutdownByPriority(t *testing.T) {
	byPriority := func(c *config.Configuration) {
		c.ShutdownGracePeriodByPodPriority = []config.ShutdownPriority{
			{Priority: 1000, ShutdownGracePeriodSeconds: 8}, {Priority: 10, ShutdownGracePeriodSeconds: 30}, {Priority: 5000, ShutdownGracePeriodSeconds: 5},
		}
	}
	onPower(t, byPriority, func(s *stage, power *fakePower) {
		brief := changed(stubborn("brief", 1000), func(p *corev1.Pod) { p.Spec.TerminationGracePeriodSeconds = new(int64(3)) })
		first := changed(newPod("first"), func(p *corev1.Pod) { p.Spec.Priority = new(int32(-5)) })
		s.send("file", first, brief, stubborn("middle", 4999), stubborn("last", 5000))
		require.Len(t, s.running(), 4)
		power.down(0)
		s.settle()
		require.Equal(t, []int64{3}, s.graces("brief"), "the lower level finished at once, and the pod's own grace period is shorter")
		require.Equal(t, []int64{8}, s.graces("middle"))
		require.Empty(t, s.calls("StopContainer", "last"))
		s.after(9 * time.Second)
		require.Equal(t, []int64{5}, s.graces("last"))
		s.after(6 * time.Second)
		require.Empty(t, s.running())
		require.EqualValues(t, 1, power.released.Load())
	})
}

// After a canceled shutdown all pods run again, whether or not they had been stopped. A second shutdown works like the
// first.
func TestShutdownCalledOff(t *testing.T) {
	onPower(t, periods(30*time.Second, 10*time.Second), func(s *stage, power *fakePower) {
		s.send("file", newPod("web"), stubborn("slow", 0), stubborn("vital", 2_000_000_000))
		before := s.uid("web")
		power.down(0)
		s.settle()
		require.Equal(t, []string{"slow main", "vital main"}, s.running())
		power.up()
		s.settle()
		require.Empty(t, s.notReady())
		require.Equal(t, 1, s.reasons("edge")["ShutdownCancelled"])
		s.after(time.Minute)
		require.Equal(t, []string{"slow main", "vital main", "web main"}, s.running())
		require.Equal(t, before, s.uid("web"), "the same instance")
		require.Empty(t, s.calls("StopContainer", "vital"))
		require.Equal(t, 1, s.reasons("web")["Resumed"])

		power.down(0)
		s.after(40 * time.Second)
		require.Empty(t, s.running())
		require.EqualValues(t, 1, power.released.Load())
		require.Equal(t, []int64{10}, s.graces("vital"))
	})
}

// An agent that starts during a shutdown starts no pods, and continues to stop the running ones.
func TestShutdownAndRestart(t *testing.T) {
	onPower(t, periods(30*time.Second, 10*time.Second), func(s *stage, power *fakePower) {
		pods := []*corev1.Pod{newPod("web"), stubborn("slow", 0), stubborn("vital", 2_000_000_000)}
		s.send("file", pods...)
		power.down(0)
		s.settle()
		s.restart()
		s.send("file", append(pods, newPod("new"))...)
		require.Equal(t, []string{"slow main", "vital main"}, s.running())
		require.Empty(t, s.calls("StopContainer", "vital"), "critical pods stop last")
		require.Zero(t, power.released.Load())
		require.Equal(t, []string{"shutdown: node is shutting down"}, s.notReady())
		s.after(40 * time.Second)
		require.Empty(t, s.running())
		require.EqualValues(t, 1, power.released.Load())

		s.restart() // all pods have stopped, and none may resume
		s.send("file", pods...)
		s.after(5 * time.Second)
		require.Empty(t, s.running())
		require.EqualValues(t, 2, power.released.Load())
		require.Equal(t, 1, s.reasons("vital")["Terminated"], "it is told once")
		power.up()
		s.after(time.Minute)
		require.Equal(t, []string{"slow main", "vital main", "web main"}, s.running())
	})
}

// A pod that cannot be stopped does not block the shutdown, and pending pods report the shutdown as their reason.
func TestShutdownOutOfTime(t *testing.T) {
	one := func(c *config.Configuration) {
		periods(30*time.Second, 10*time.Second)(c)
		c.MaxPods = 1
	}
	onPower(t, one, func(s *stage, power *fakePower) {
		s.send("file", newPod("a-stuck"), newPod("b-waits"))
		require.Equal(t, []string{"a-stuck main"}, s.running())
		require.Equal(t, "OutOfpods", s.shown("b-waits").Status.Reason)
		remove := s.cri.Inject(fakecri.Fault{RPC: "StopContainer", Mode: fakecri.HangBefore, Times: -1})
		defer remove()
		power.down(0)
		s.settle()
		require.Equal(t, "NodeShutdown", s.shown("b-waits").Status.Reason)
		s.after(31 * time.Second)
		require.Zero(t, power.released.Load())
		s.after(2 * time.Second)
		require.EqualValues(t, 1, power.released.Load())
		require.Equal(t, []string{"a-stuck main"}, s.running())
	})
}

// A pod that the user stopped is not stopped again, and stays stopped after the reboot.
func TestShutdownOfStopped(t *testing.T) {
	onPower(t, periods(30*time.Second, 10*time.Second), func(s *stage, power *fakePower) {
		s.send("file", newPod("web"), stubborn("slow", 0))
		require.NoError(t, s.a.StopPod(s.Context(), "shop", "web", nil))
		require.NoError(t, s.a.StopPod(s.Context(), "shop", "slow", nil))
		s.settle()
		require.Equal(t, []int64{60}, s.graces("slow"))
		power.down(0)
		s.settle()
		require.Equal(t, "Stopped", s.shown("web").Status.Reason)
		require.Empty(t, condition(s.shown("web"), corev1.DisruptionTarget).Type)
		s.after(22 * time.Second)
		require.Empty(t, s.running(), "the shutdown shortened the grace period")
		require.EqualValues(t, 1, power.released.Load())
		power.now = systemd.ShutdownSignal{}
		s.restart()
		s.send("file", newPod("web"), stubborn("slow", 0))
		s.after(time.Minute)
		require.Empty(t, s.running())
		require.NoError(t, s.a.StartPod(s.Context(), "shop", "web"))
		s.settle()
		require.Equal(t, []string{"web main"}, s.running())
	})
}

// shutdownTimes returns the start and end time of the last shutdown from the metrics.
func (s *stage) shutdownTimes() (began, ended float64) {
	all := s.scraped()
	return all["kubelet_graceful_shutdown_start_time_seconds"], all["kubelet_graceful_shutdown_end_time_seconds"]
}

func condition(p *corev1.Pod, kind corev1.PodConditionType) corev1.PodCondition {
	for _, c := range p.Status.Conditions {
		if c.Type == kind {
			return c
		}
	}
	return corev1.PodCondition{}
}
