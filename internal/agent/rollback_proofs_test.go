package agent

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// These tests cover the steps between the failure of a guarded pod and its rollback: a search, a stop, and a second search.

// withGuardedPod is withTraces with an installed pod that writes to a claim.
func withGuardedPod(t *testing.T, test func(f *traceFixture)) {
	t.Helper()
	withTraces(t, func(f *traceFixture) {
		f.useClaim()
		f.install()
		test(f)
	})
}

func (f *traceFixture) awaitSearch(n int) {
	f.Helper()
	f.await("a search", func() bool { return f.traces.searchCount() >= n })
}

func TestReleaseThatPassesIsNeverSearched(t *testing.T) {
	withGuardedPod(t, func(f *traceFixture) {
		f.applyImage("2")
		f.crash("web-0")
		f.advance(11 * time.Minute)
		require.Equal(f, "Settled", f.a.Status(f.Context()).Workloads[0].Status.Rollback.State)
		require.Zero(f, f.traces.searchCount())
	})
}

func TestRunningContainerIsSearchedBeforeAndAfterItsStop(t *testing.T) {
	withGuardedPod(t, func(f *traceFixture) {
		searchesAtStop := make(chan int, 1)
		f.onTerm = func(*fakecri.Process) { searchesAtStop <- f.traces.searchCount() }
		f.release("hang", 55*time.Second)
		require.Zero(f, f.traces.searchCount(), "the release has not failed yet")
		f.expectOutcome("")
		require.Equal(f, []int{1, 2}, []int{<-searchesAtStop, f.traces.searchCount()})
		require.Equal(f, "hang,1", f.started())
	})
}

// The status of a halted pod does not change with the result of a search, which must reach the controller all the same.
func TestVerdictFollowsTheSearchAtOnce(t *testing.T) {
	for _, writes := range []bool{false, true} {
		withGuardedPod(t, func(f *traceFixture) {
			if f.traces.delaySearches(5 * time.Second); writes {
				f.onStart = f.writesFile
			}
			f.release("crash", 0)
			f.awaitSearch(1)
			require.Nil(f, f.rollout("web").Verdict)
			f.advance(6 * time.Second)
			require.NotNil(f, f.rollout("web").Verdict)
		})
	}
}

func TestContainerWithATraceIsNotStopped(t *testing.T) {
	withGuardedPod(t, func(f *traceFixture) {
		f.onStart = f.writesFile
		f.release("hang", 10*time.Second)
		id := f.containerID("web-0", "main")
		f.expectOutcome(fileTrace)
		f.restart()
		f.deliver(5 * time.Minute)
		f.expectOutcome(fileTrace)
		require.Equal(f, id, f.containerID("web-0", "main"))
		require.Equal(f, 1, f.traces.searchCount())
	})
}

func TestSecondSearchFindsALateTrace(t *testing.T) {
	for _, trace := range []string{fileTrace, connectionTrace} {
		withGuardedPod(t, func(f *traceFixture) {
			f.onTerm = func(p *fakecri.Process) {
				if time.Sleep(5 * time.Second); trace == fileTrace {
					f.writesFile(p)
				} else {
					f.connects(p)
				}
			}
			f.release("hang", 0)
			f.expectOutcome(trace)
			require.Equal(f, "hang,hang", f.started())
			require.Equal(f, "main=new:hang", f.images("web-0"))
			f.onTerm = func(*fakecri.Process) {}
		})
	}
}

func TestRunningInitContainerIsGuarded(t *testing.T) {
	needs.Long(t)
	for name, c := range map[string]struct {
		prepare       func(f *traceFixture)
		trace, starts string
	}{
		"no trace":            {func(*traceFixture) {}, "", "hang,1"},
		"writes":              {func(f *traceFixture) { f.onStart = f.writesFile }, fileTrace, "hang"},
		"writes when stopped": {func(f *traceFixture) { f.onTerm = f.writesFile }, fileTrace, "hang,hang"}, // it exits with code 0
	} {
		t.Run(name, func(t *testing.T) {
			withGuardedPod(t, func(f *traceFixture) {
				c.prepare(f)
				f.web.Spec.Template.Spec.InitContainers = []corev1.Container{
					{Name: "migrate", Image: "new:hang", VolumeMounts: f.mainContainer().VolumeMounts},
				}
				f.deliver(0)
				f.expectOutcome(c.trace)
				require.Equal(f, c.starts, f.started())
			})
		})
	}
}

func TestCompletedInitContainerNeedsATraceToKeepThePod(t *testing.T) {
	for _, trace := range []string{"", fileTrace} {
		withGuardedPod(t, func(f *traceFixture) {
			f.web.Spec.Template.Spec.InitContainers = []corev1.Container{
				{Name: "migrate", Image: "task:1", VolumeMounts: f.mainContainer().VolumeMounts},
			}
			f.release("crash", 10*time.Second)
			if trace != "" {
				f.traces.changeFile()
			}
			f.expectOutcome(trace)
		})
	}
}

func TestProofSurvivesARestartOfTheAgent(t *testing.T) {
	needs.Long(t)
	for step, reach := range map[string]func(f *traceFixture){
		"trial":         func(f *traceFixture) { f.advance(10 * time.Second) },
		"first search":  func(f *traceFixture) { f.awaitSearch(1) },
		"grace period":  func(f *traceFixture) { f.awaitSearch(1); f.advance(12 * time.Second) },
		"second search": func(f *traceFixture) { f.awaitSearch(2) },
	} {
		for _, trace := range []string{"", fileTrace} {
			t.Run(step+"/"+trace, func(t *testing.T) {
				withGuardedPod(t, func(f *traceFixture) {
					f.traces.delaySearches(10 * time.Second)
					f.onTerm = func(p *fakecri.Process) {
						if p.Sleep(5 * time.Second); trace != "" {
							f.writesFile(p)
						}
					}
					f.release("hang", 0)
					reach(f)
					f.restart()
					f.deliver(0)
					f.expectOutcome(trace)
					require.Equal(f, map[string]string{"": "hang,1", fileTrace: "hang,hang"}[trace], f.started())
				})
			})
		}
	}
}

func TestFailureIsReportedDuringALongGracePeriod(t *testing.T) {
	withTraces(t, func(f *traceFixture) {
		f.useClaim()
		f.web.Spec.Template.Spec.TerminationGracePeriodSeconds = new(int64(600))
		f.install()
		f.onTerm = func(*fakecri.Process) { time.Sleep(5 * time.Minute) }
		f.release("hang", 0)
		f.awaitSearch(1)
		f.advance(3*time.Minute - 5*time.Second)
		require.Nil(f, f.rollout("web").Verdict)
		f.advance(10 * time.Second)
		require.Contains(f, f.rollout("web").Message, "not rolled back yet, because nodelet is checking whether it has changed data")
		require.Contains(f, f.problems(), "ReleaseFailed shop/deployment/web")
		require.Equal(f, "main=new:hang", f.images("web-0"))
		f.advance(2 * time.Minute)
		f.expectOutcome("")
		require.Equal(f, "hang,1", f.started())
	})
}

func TestVerdictKeepsTheEvidenceOfAHaltedContainer(t *testing.T) {
	needs.Long(t)
	for _, tag := range []string{"hang", "crash"} {
		for _, restarts := range []bool{false, true} {
			t.Run(fmt.Sprint(tag, "/restart of the agent=", restarts), func(t *testing.T) {
				withGuardedPod(t, func(f *traceFixture) {
					f.traces.delaySearches(10 * time.Second)
					f.release(tag, 0)
					if f.awaitSearch(1); restarts {
						f.restart()
						f.deliver(0)
					}
					f.expectOutcome("")
					require.Equal(f, []string{"cannot open the database"}, f.rollout("web").Failure.Log)
					if tag == "hang" {
						require.Contains(f, f.rollout("web").Verdict.ShortCause, "the probe's last answer: migrating")
					}
				})
			})
		}
	}
}

func TestOnFailureNeedsNoSearch(t *testing.T) {
	for policy, want := range map[string]string{apps.OnFailureRollback: "hang,1", apps.OnFailureHold: "hang"} {
		withGuardedPod(t, func(f *traceFixture) {
			f.onFailure(policy)
			if policy == apps.OnFailureRollback {
				f.onStart = f.writesFile
			}
			f.release("hang", 0)
			f.awaitVerdict("web")
			require.Equal(f, want, f.started())
			require.NotEmpty(f, f.images("web-0"))
			require.Zero(f, f.traces.searchCount())
		})
	}
}

func TestOnFailureEndsAProof(t *testing.T) {
	for policy, want := range map[string]string{apps.OnFailureRollback: "main=app:1", apps.OnFailureHold: "main=new:hang"} {
		withGuardedPod(t, func(f *traceFixture) {
			f.traces.delaySearches(50 * time.Second)
			f.release("hang", 0)
			f.awaitSearch(2)
			f.onFailure(policy)
			f.deliver(20 * time.Second)
			require.Equal(f, want, f.images("web-0"))
		})
	}
}

func TestCorrectionEndsAProof(t *testing.T) {
	for _, tag := range []string{"1", "2"} {
		withGuardedPod(t, func(f *traceFixture) {
			f.traces.delaySearches(50 * time.Second)
			f.release("hang", 0)
			f.awaitSearch(2)
			f.mainContainer().ReadinessProbe = nil
			f.applyImage(tag)
			require.Equal(f, "main=app:"+tag, f.images("web-0"))
			require.Equal(f, apps.ReasonAvailable, f.rollout("web").Reason)
		})
	}
}

func TestRestorableCopyNeedsNoSearch(t *testing.T) {
	withData(t, func(d *dataFixture) {
		d.release("half", failureTime)
		d.expectData(apps.ReasonRolledBack, "Bound=1, Displaced=half")
		require.Zero(d, d.traces.searchCount())
	})
}

func TestGuardedReleaseThatCannotStartIsPostponed(t *testing.T) {
	needs.Long(t)
	for name, prepare := range map[string]func(f *traceFixture){
		"claim":        (*traceFixture).useClaim,
		"Recreate":     (*traceFixture).useRecreate,
		"host network": func(f *traceFixture) { f.useClaim(); f.web.Spec.Template.Spec.HostNetwork = true },
	} {
		t.Run(name, func(t *testing.T) {
			withTraces(t, func(f *traceFixture) {
				prepare(f)
				f.install()
				f.web.Spec.Replicas = new(int32(0)) // a running pod would wait for the image
				f.deliver(10 * time.Second)
				f.cri.SetImage(fakecri.Image{Ref: "app:2", PullError: errors.New("not found")})
				f.web.Spec.Replicas, f.mainContainer().Image = new(int32(1)), "app:2"
				f.deliver(25 * time.Second)
				require.Len(f, f.eventsWithReason("web", "RolloutPostponed"), 1)
				require.Equal(f, "main=app:1", f.images("web-0"))
				require.Zero(f, f.traces.searchCount(), "the new image has never started")

				f.cri.SetImage(fakecri.Image{Ref: "app:2", Present: true})
				f.advance(3 * time.Minute)
				f.expect(apps.ReasonAvailable, "web-0=2")
			})
		})
	}
}

func TestTraceInOnePodKeepsAllGuardedPods(t *testing.T) {
	needs.Long(t)
	for _, trace := range []string{"", connectionTrace} {
		withTraces(t, func(f *traceFixture) {
			f.useRecreate()
			f.web.Spec.Replicas = new(int32(3))
			f.install()
			f.release("hang", 10*time.Second)
			if trace != "" {
				f.connect("web-2")
			}
			f.expectOutcome(trace)
			image := map[string]string{"": "main=app:1", connectionTrace: "main=new:hang"}[trace]
			require.Equal(f, []string{image, image, image}, []string{f.images("web-0"), f.images("web-1"), f.images("web-2")})
			require.Equal(f, trace == "", strings.Contains(f.started(), "1"), "whether the good image has started")
		})
	}
}

func TestProofLeavesOldPodsAlone(t *testing.T) {
	needs.Long(t)
	for _, trace := range []string{"", fileTrace} {
		withTraces(t, func(f *traceFixture) {
			f.useClaim()
			f.web.Spec.Replicas, f.web.Spec.Strategy.RollingUpdate.MaxSurge = new(int32(3)), new(intstr.FromInt32(0))
			f.install()
			old := func() []string { return []string{f.containerID("web-0", "main"), f.containerID("web-1", "main")} }
			before := old()
			f.connect("web-0")
			if trace != "" {
				f.onStart = f.writesFile
			}
			f.release("hang", 0)
			f.awaitVerdict("web")
			require.Contains(f, f.rollout("web").Message, trace)
			require.Equal(f, map[string]string{"": "hang,1", fileTrace: "hang"}[trace], f.started())
			require.Equal(f, before, old())
		})
	}
}
