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

// These tests cover the steps between the failure of a checked pod and its rollback: a check, a stop, and a second check.

// withCheckedPod is withDataChecker with an installed pod that writes to a claim.
func withCheckedPod(t *testing.T, test func(f *checkFixture)) {
	t.Helper()
	withDataChecker(t, func(f *checkFixture) {
		f.useClaim()
		f.install()
		test(f)
	})
}

func (f *checkFixture) awaitCheck(n int) {
	f.Helper()
	f.await("a check", func() bool { return f.dataChecker.checkCount() >= n })
}

func TestReleaseThatPassesIsNeverChecked(t *testing.T) {
	withCheckedPod(t, func(f *checkFixture) {
		f.applyImage("2")
		f.crash("web-0")
		f.advance(11 * time.Minute)
		require.Equal(f, "Settled", f.rollbackState())
		require.Zero(f, f.dataChecker.checkCount())
	})
}

func TestRunningContainerIsCheckedBeforeAndAfterItsStop(t *testing.T) {
	withCheckedPod(t, func(f *checkFixture) {
		checksAtStop := make(chan int, 1)
		f.onTerm = func(*fakecri.Process) { checksAtStop <- f.dataChecker.checkCount() }
		f.release("hang", 55*time.Second)
		require.Zero(f, f.dataChecker.checkCount(), "the release has not failed yet")
		f.expectOutcome("")
		require.Equal(f, []int{1, 2}, []int{<-checksAtStop, f.dataChecker.checkCount()})
		require.Equal(f, "hang,1", f.started())
	})
}

// The status of a checked pod does not change with the result of a check, which must reach the controller all the same.
func TestVerdictFollowsTheCheckAtOnce(t *testing.T) {
	for _, writes := range []bool{false, true} {
		withCheckedPod(t, func(f *checkFixture) {
			f.dataChecker.delayChecks(5 * time.Second)
			if writes {
				f.onStart = f.writesFile
			}
			f.release("crash", 0)
			f.awaitCheck(1)
			require.Nil(f, f.rollout("web").Verdict)
			f.advance(6 * time.Second)
			require.NotNil(f, f.rollout("web").Verdict)
		})
	}
}

func TestContainerWithAChangeIsNotStopped(t *testing.T) {
	withCheckedPod(t, func(f *checkFixture) {
		f.onStart = f.writesFile
		f.release("hang", 10*time.Second)
		id := f.containerID("web-0", "main")
		f.expectOutcome(fileChange)
		f.restart()
		f.deliver(5 * time.Minute)
		f.expectOutcome(fileChange)
		require.Equal(f, id, f.containerID("web-0", "main"))
		require.Equal(f, 1, f.dataChecker.checkCount())
	})
}

func TestSecondCheckFindsALateChange(t *testing.T) {
	for _, change := range []string{fileChange, connectionChange} {
		withCheckedPod(t, func(f *checkFixture) {
			f.onTerm = func(p *fakecri.Process) {
				time.Sleep(5 * time.Second)
				if change == fileChange {
					f.writesFile(p)
				} else {
					f.connects(p)
				}
			}
			f.release("hang", 0)
			f.expectOutcome(change)
			require.Equal(f, "hang,hang", f.started())
			require.Equal(f, "main=new:hang", f.images("web-0"))
			f.onTerm = func(*fakecri.Process) {}
		})
	}
}

func TestRunningInitContainerIsChecked(t *testing.T) {
	needs.Long(t)
	for name, c := range map[string]struct {
		prepare        func(f *checkFixture)
		change, starts string
	}{
		"no change":           {func(*checkFixture) {}, "", "hang,1"},
		"writes":              {func(f *checkFixture) { f.onStart = f.writesFile }, fileChange, "hang"},
		"writes when stopped": {func(f *checkFixture) { f.onTerm = f.writesFile }, fileChange, "hang,hang"}, // it exits with code 0
	} {
		t.Run(name, func(t *testing.T) {
			withCheckedPod(t, func(f *checkFixture) {
				c.prepare(f)
				f.web.Spec.Template.Spec.InitContainers = []corev1.Container{
					{Name: "migrate", Image: "new:hang", VolumeMounts: f.mainContainer().VolumeMounts},
				}
				f.deliver(0)
				f.expectOutcome(c.change)
				require.Equal(f, c.starts, f.started())
			})
		})
	}
}

func TestCompletedInitContainerNeedsAChangeToKeepThePod(t *testing.T) {
	for _, change := range []string{"", fileChange} {
		withCheckedPod(t, func(f *checkFixture) {
			f.web.Spec.Template.Spec.InitContainers = []corev1.Container{
				{Name: "migrate", Image: "task:1", VolumeMounts: f.mainContainer().VolumeMounts},
			}
			f.release("crash", 10*time.Second)
			if change != "" {
				f.dataChecker.changeFile()
			}
			f.expectOutcome(change)
		})
	}
}

func TestCheckSurvivesARestartOfTheAgent(t *testing.T) {
	needs.Long(t)
	for step, reach := range map[string]func(f *checkFixture){
		"trial":        func(f *checkFixture) { f.advance(10 * time.Second) },
		"first check":  func(f *checkFixture) { f.awaitCheck(1) },
		"grace period": func(f *checkFixture) { f.awaitCheck(1); f.advance(12 * time.Second) },
		"second check": func(f *checkFixture) { f.awaitCheck(2) },
	} {
		for _, change := range []string{"", fileChange} {
			t.Run(step+"/"+change, func(t *testing.T) {
				withCheckedPod(t, func(f *checkFixture) {
					f.dataChecker.delayChecks(10 * time.Second)
					f.onTerm = func(p *fakecri.Process) {
						p.Sleep(5 * time.Second)
						if change != "" {
							f.writesFile(p)
						}
					}
					f.release("hang", 0)
					reach(f)
					f.restart()
					f.deliver(0)
					f.expectOutcome(change)
					require.Equal(f, map[string]string{"": "hang,1", fileChange: "hang,hang"}[change], f.started())
				})
			})
		}
	}
}

func TestFailureIsReportedDuringALongGracePeriod(t *testing.T) {
	withDataChecker(t, func(f *checkFixture) {
		f.useClaim()
		f.web.Spec.Template.Spec.TerminationGracePeriodSeconds = new(int64(600))
		f.install()
		f.onTerm = func(*fakecri.Process) { time.Sleep(5 * time.Minute) }
		f.release("hang", 0)
		f.awaitCheck(1)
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

func TestVerdictKeepsTheEvidenceOfAStoppedContainer(t *testing.T) {
	needs.Long(t)
	for _, tag := range []string{"hang", "crash"} {
		for _, restarts := range []bool{false, true} {
			t.Run(fmt.Sprint(tag, "/restart of the agent=", restarts), func(t *testing.T) {
				withCheckedPod(t, func(f *checkFixture) {
					f.dataChecker.delayChecks(10 * time.Second)
					f.release(tag, 0)
					f.awaitCheck(1)
					if restarts {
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

func TestOnFailureNeedsNoCheck(t *testing.T) {
	for policy, want := range map[string]string{apps.OnFailureRollback: "hang,1", apps.OnFailureHold: "hang"} {
		withCheckedPod(t, func(f *checkFixture) {
			f.onFailure(policy)
			if policy == apps.OnFailureRollback {
				f.onStart = f.writesFile
			}
			f.release("hang", 0)
			f.awaitVerdict("web")
			require.Equal(f, want, f.started())
			require.NotEmpty(f, f.images("web-0"))
			require.Zero(f, f.dataChecker.checkCount())
		})
	}
}

func TestOnFailureEndsACheck(t *testing.T) {
	for policy, want := range map[string]string{apps.OnFailureRollback: "main=app:1", apps.OnFailureHold: "main=new:hang"} {
		withCheckedPod(t, func(f *checkFixture) {
			f.dataChecker.delayChecks(50 * time.Second)
			f.release("hang", 0)
			f.awaitCheck(2)
			f.onFailure(policy)
			f.deliver(20 * time.Second)
			require.Equal(f, want, f.images("web-0"))
		})
	}
}

func TestCorrectionEndsACheck(t *testing.T) {
	for _, tag := range []string{"1", "2"} {
		withCheckedPod(t, func(f *checkFixture) {
			f.dataChecker.delayChecks(50 * time.Second)
			f.release("hang", 0)
			f.awaitCheck(2)
			f.mainContainer().ReadinessProbe = nil
			f.applyImage(tag)
			require.Equal(f, "main=app:"+tag, f.images("web-0"))
			require.Equal(f, apps.ReasonAvailable, f.rollout("web").Reason)
		})
	}
}

func TestRestorableCopyNeedsNoCheck(t *testing.T) {
	withData(t, func(d *dataFixture) {
		d.release("half", failureTime)
		d.expectData(apps.ReasonRolledBack, "Bound=1, Displaced=half")
		require.Zero(d, d.dataChecker.checkCount())
	})
}

func TestReleaseWithDataThatCannotStartIsPostponed(t *testing.T) {
	needs.Long(t)
	for name, prepare := range map[string]func(f *checkFixture){
		"claim":        (*checkFixture).useClaim,
		"Recreate":     (*checkFixture).useRecreate,
		"host network": func(f *checkFixture) { f.useClaim(); f.web.Spec.Template.Spec.HostNetwork = true },
	} {
		t.Run(name, func(t *testing.T) {
			withDataChecker(t, func(f *checkFixture) {
				prepare(f)
				f.install()
				f.web.Spec.Replicas = new(int32(0)) // a running pod would wait for the image
				f.deliver(10 * time.Second)
				f.cri.SetImage(fakecri.Image{Ref: "app:2", PullError: errors.New("not found")})
				f.web.Spec.Replicas, f.mainContainer().Image = new(int32(1)), "app:2"
				f.deliver(25 * time.Second)
				require.Len(f, f.eventsWithReason("web", "RolloutPostponed"), 1)
				require.Equal(f, "main=app:1", f.images("web-0"))
				require.Zero(f, f.dataChecker.checkCount(), "the new image has never started")

				f.cri.SetImage(fakecri.Image{Ref: "app:2", Present: true})
				f.advance(3 * time.Minute)
				f.expect(apps.ReasonAvailable, "web-0=2")
			})
		})
	}
}

func TestChangeInOnePodKeepsAllCheckedPods(t *testing.T) {
	needs.Long(t)
	for _, change := range []string{"", connectionChange} {
		withDataChecker(t, func(f *checkFixture) {
			f.useRecreate()
			f.web.Spec.Replicas = new(int32(3))
			f.install()
			f.release("hang", 10*time.Second)
			if change != "" {
				f.connect("web-2")
			}
			f.expectOutcome(change)
			image := map[string]string{"": "main=app:1", connectionChange: "main=new:hang"}[change]
			require.Equal(f, []string{image, image, image}, []string{f.images("web-0"), f.images("web-1"), f.images("web-2")})
			require.Equal(f, change == "", strings.Contains(f.started(), "1"), "whether the good image has started")
		})
	}
}

func TestCheckLeavesOldPodsAlone(t *testing.T) {
	needs.Long(t)
	for _, change := range []string{"", fileChange} {
		withDataChecker(t, func(f *checkFixture) {
			f.useClaim()
			f.web.Spec.Replicas, f.web.Spec.Strategy.RollingUpdate.MaxSurge = new(int32(3)), new(intstr.FromInt32(0))
			f.install()
			old := func() []string { return []string{f.containerID("web-0", "main"), f.containerID("web-1", "main")} }
			before := old()
			f.connect("web-0")
			if change != "" {
				f.onStart = f.writesFile
			}
			f.release("hang", 0)
			f.awaitVerdict("web")
			require.Contains(f, f.rollout("web").Message, change)
			require.Equal(f, map[string]string{"": "hang,1", fileChange: "hang"}[change], f.started())
			require.Equal(f, before, old())
		})
	}
}
