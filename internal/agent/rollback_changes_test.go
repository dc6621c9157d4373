package agent

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// These tests cover which containers are checked, and what counts as a change. rollback_checks_test.go covers the steps of the check.

func TestCheckedPodGoesBackOnlyWithoutAChange(t *testing.T) {
	needs.Long(t)
	for name, c := range map[string]struct {
		prepare               func(f *checkFixture)
		afterFile, afterQuery string
	}{
		"claim":       {(*checkFixture).useClaim, fileChange, connectionChange},
		"Recreate":    {(*checkFixture).useRecreate, "", connectionChange},
		"StatefulSet": {(*checkFixture).useStatefulSet, "", connectionChange},
		"rolling":     {func(*checkFixture) {}, "", ""},
		"read-only claim": {func(f *checkFixture) {
			f.useClaim()
			f.mainContainer().VolumeMounts[0].ReadOnly = true
		}, "", ""},
	} {
		for action, want := range map[string]string{"nothing": "", "file": c.afterFile, "connection": c.afterQuery} {
			t.Run(name+"/"+action, func(t *testing.T) {
				withDataChecker(t, func(f *checkFixture) {
					c.prepare(f)
					f.install()
					switch action {
					case "file":
						f.onStart = f.writesFile
					case "connection":
						f.onStart = f.connects
					}
					f.release("crash", 0)
					f.expectOutcome(want)
					require.Equal(f, want == "", strings.Contains(f.started(), "1"), "whether the good image has started")
					require.Equal(f, c.afterQuery != "", f.dataChecker.checkCount() > 0 || want != "", "only a pod with lasting data is checked")
				})
			})
		}
	}
}

func TestReleaseWithTheGoodImageIsNotChecked(t *testing.T) {
	withRecreatedPod(t, nil, func(r *rolloutFixture) {
		r.mountClaim("data")
		r.apply()
		r.setEnvValue("bad")
		r.applyFor(8 * time.Second)
		r.dataChecker.changeFile()
		r.connect("web-0")
		r.expectOutcome("")
		require.Zero(r, r.dataChecker.checkCount())
	})
}

func TestNotificationNamesTheChangeButNoFile(t *testing.T) {
	needs.Long(t)
	for _, change := range []string{fileChange, connectionChange} {
		withDataChecker(t, func(f *checkFixture) {
			f.useClaim()
			inbox := f.openInbox()
			f.onStart = f.connects
			if change == fileChange {
				f.onStart = f.writesFile
			}
			f.release("crash", 5*time.Minute)
			texts := strings.Join(inbox.take("chat"), "\n")
			require.Contains(f, texts, change)
			require.NotContains(f, texts, "private.db")
			events := strings.Join(f.eventsWithReason("web-0", "TraceFound"), "\n")
			require.Contains(f, events, change)
			require.Equal(f, change == fileChange, strings.Contains(events, "private.db"), events)
		})
	}
}

func TestWorkOfTheGoodImageIsNoChange(t *testing.T) {
	for _, tag := range []string{"hang", "crash"} { // a crash gives up the sandbox
		withDataChecker(t, func(f *checkFixture) {
			f.useClaim()
			if tag == "hang" {
				f.useProbe()
			}
			f.install()
			f.connect("web-0")
			f.dataChecker.changeFile()
			f.advance(time.Second)
			f.release(tag, time.Second)
			require.Len(f, f.calls("RunPodSandbox", "web-0"), 1, "the new image starts in place")
			f.expectOutcome("")
		})
	}
}

// Only the first start of the release, or of its retry, connects. That start fails in place, so the pod gets a new sandbox.
func TestConnectionInAnAbandonedSandboxIsAChange(t *testing.T) {
	needs.Long(t)
	for name, c := range map[string]struct {
		inRetry bool
		change  string
	}{
		"trial": {false, ""}, "trial that connects": {false, connectionChange},
		"retry": {true, ""}, "retry that connects": {true, connectionChange},
	} {
		t.Run(name, func(t *testing.T) {
			withDataChecker(t, func(f *checkFixture) {
				delaySandboxes(f.testAgent)
				f.useClaim()
				f.install()
				if c.inRetry {
					f.release("crash", 0)
					f.expectOutcome("")
					f.started()
					f.connect("web-0") // the good image does
					f.await("the retry", func() bool { return f.started() == "crash" })
				} else {
					f.release("crash", 0)
				}
				sandboxes := len(f.calls("RunPodSandbox", "web-0"))
				if c.change != "" {
					f.connect("web-0")
				}
				f.advance(10 * time.Second)
				f.expectOutcome(c.change)
				require.Greater(f, len(f.calls("RunPodSandbox", "web-0")), sandboxes)
				require.Equal(f, c.change == "", strings.Contains(f.started(), "1"), "whether the good image has started")
			})
		})
	}
}

func TestWhatNodeletCannotSeeIsAChange(t *testing.T) {
	needs.Long(t)
	for name, c := range map[string]struct {
		prepare, disturb func(f *checkFixture)
		change           string
	}{
		"host network": {
			prepare: func(f *checkFixture) { f.web.Spec.Template.Spec.HostNetwork = true },
			change:  "the host network hides the pod's connections",
		},
		"runtime class": {
			prepare: func(f *checkFixture) {
				f.cfg.RuntimeClasses = []config.RuntimeClass{{Name: "vm", Handler: "other"}}
				f.restart()
				f.web.Spec.Template.Spec.RuntimeClassName = new("vm")
			},
			change: "the pod's runtime class may hide its changes",
		},
		"reboot": {
			disturb: func(f *checkFixture) { f.bootAgain(); f.deliver(0) },
			change:  "the node has rebooted since the new image started",
		},
		"dead sandbox": {
			disturb: func(f *checkFixture) { require.NoError(f, f.cri.KillSandbox(f.sandboxID("web-0"))) },
			change:  "the pod's connections could not be counted",
		},
		"deleted pod": {
			disturb: func(f *checkFixture) {
				for _, replicas := range []int32{0, 1} {
					f.web.Spec.Replicas = &replicas
					f.deliver(10 * time.Second)
				}
			},
			change: "a pod that had the new image is gone",
		},
		"second release": {
			disturb: func(f *checkFixture) { f.release("crash", 0) },
			change:  "another release or a restart has begun since a new image started",
		},
		"clock set back": {
			disturb: (*checkFixture).setClockBack,
			change:  "the clock was set back after the new image started",
		},
	} {
		t.Run(name, func(t *testing.T) {
			withDataChecker(t, func(f *checkFixture) {
				f.useClaim()
				if c.prepare != nil {
					c.prepare(f)
				}
				f.install()
				f.release("hang", 10*time.Second)
				if c.disturb != nil {
					c.disturb(f)
				}
				f.expectOutcome(c.change)
				require.NotContains(f, f.started(), "1")
			})
		})
	}
}

// setClockBack restarts the agent as if the wall clock had been set back by ten seconds. The virtual clock only moves forward, so
// the stored readings of the boot clock move instead.
func (f *checkFixture) setClockBack() {
	f.stop()
	rewriteState(f, filepath.Join(f.cfg.RootDirectory, stateFile), func(text string) string { return shiftBootClock(f, text, -10*time.Second) })
	f.start()
	f.deliver(0)
}

// withSidecar runs a test on a pod whose sidecar log has the image app:1, and writes to a volume. upgrade gives it another image.
func withSidecar(t *testing.T, fields string, test func(f *checkFixture, upgrade func(image string))) {
	t.Helper()
	const spec = selectsWeb + "volumes: [{name: data, hostPath: {path: %s}}]\n" +
		"containers: [{name: log, image: '%s', %svolumeMounts: [{name: data, mountPath: /data}],\n" +
		"  readinessProbe: {exec: {command: ['true']}, initialDelaySeconds: 5}}]"
	withDataChecker(t, func(f *checkFixture) {
		dir := f.TempDir()
		f.mainContainer().Image = "other:1"
		f.setSidecarSet("logs", fmt.Sprintf(spec, dir, "app:1", fields))
		f.install()
		test(f, func(image string) {
			f.setSidecarSet("logs", fmt.Sprintf(spec, dir, image, fields))
			f.deliver(0)
		})
	})
}

func TestOnlyFilesAreAChangeOfASidecar(t *testing.T) {
	needs.Long(t)
	for name, c := range map[string]struct{ fields, container string }{"cold": {"", "log"}, "hot": {hotProxy, "log-2"}} {
		for _, change := range []string{"", fileChange} {
			t.Run(name+"/"+change, func(t *testing.T) {
				withSidecar(t, c.fields, func(f *checkFixture, upgrade func(string)) {
					upgrade("new:hang")
					f.advance(time.Minute)
					require.NotContains(f, f.images("web-0"), "app:1")
					f.connect("web-0")
					if change != "" {
						f.dataChecker.changeFile()
					}
					f.await("the verdict", func() bool {
						if strings.Contains(f.images("web-0"), c.container+"=new:hang") {
							require.NoError(f, f.cri.ExitNamed(containerKey(f.testAgent, "web-0", c.container), 1, "Error"))
						}
						return f.rollout("logs").Verdict != nil
					})
					rollout := f.rollout("logs")
					f.advance(30 * time.Second)
					require.Equal(f, change == "", strings.Contains(f.started(), "1"), rollout.Message)
					require.Contains(f, rollout.Message, change)
					require.Equal(f, []string{"cannot open the database"}, rollout.Failure.Log)
					require.Equal(f, change == "", strings.Contains(f.images("web-0"), "=app:1"))
					require.Len(f, f.calls("RunPodSandbox", "web-0"), 1)
				})
			})
		}
	}
}

// The old slot has served all the time, so no older image starts.
func TestHotUpgradeThatFailsBeforeItsHandoverNeedsNoCheck(t *testing.T) {
	withSidecar(t, hotProxy, func(f *checkFixture, upgrade func(string)) {
		f.onStart = f.writesFile
		upgrade("new:crash")
		f.awaitVerdict("logs")
		require.Equal(f, "log-1=app:1 log-2=empty:1 main=other:1", f.images("web-0"))
		require.NotContains(f, f.started(), "1")
	})
}

func TestUpgradeHookIsAChange(t *testing.T) {
	needs.Long(t)
	for name, c := range map[string]struct {
		event    string
		hasClaim bool
		change   string
	}{
		"pre-upgrade":                            {"pre-upgrade", true, "the hook shop/job/migrate has started"},
		"pre-upgrade without a check":            {"pre-upgrade", false, ""},
		"post-upgrade":                           {"post-upgrade", true, "the hook shop/job/migrate has started"},
		"post-upgrade as the reason for a check": {"post-upgrade", false, "the hook shop/job/migrate has started"},
		"post-install":                           {"post-install", true, ""},
	} {
		t.Run(name, func(t *testing.T) {
			withChart(t, func(chart chartFixture) {
				if c.hasClaim {
					chart.mountClaim("data")
				}
				chart.setHook("migrate", c.event, 0, "migrate")
				inbox := chart.openInbox()
				chart.mainContainer().Image = "app:2"
				chart.applyFor(2 * time.Minute)
				chart.crashUntilFailure()
				chart.expectOutcome(c.change)
				if c.change != "" {
					chart.crashUntilFailure() // a release that has recovered is not announced
					chart.crashUntilFailure()
					require.Contains(chart, strings.Join(inbox.take("chat"), "\n"), c.change)
					require.Zero(chart, chart.dataChecker.checkCount())
				}
			})
		})
	}
}

// crashUntilFailure ends the container main of web-0 three times.
func (c chartFixture) crashUntilFailure() {
	for range 3 {
		c.await("a start", func() bool { return c.images("web-0") != "" })
		require.NoError(c, c.cri.ExitNamed(containerKey(c.testAgent, "web-0", "main"), 1, "Error"))
	}
}

func TestWaitingPostUpgradeHookIsNoChange(t *testing.T) {
	withChart(t, func(c chartFixture) {
		c.mountClaim("data")
		c.setHook("post", "post-upgrade", 0, "post")
		c.apply()
		c.mainContainer().Image, c.mainContainer().ReadinessProbe = "app:bad", readyAfter(5)
		require.NotContains(c, c.apply(), "post")
		c.expectOutcome("")
	})
}

func TestHookOfASettledReleaseIsNoChange(t *testing.T) {
	needs.Long(t)
	for name, c := range map[string]struct {
		start  func(c chartFixture)
		change string
	}{
		"crash": {start: func(c chartFixture) { c.crash("web-0") }},
		"restart": {start: func(c chartFixture) {
			_, err := c.a.RestartWorkload(c.Context(), "Deployment", "shop", "web")
			require.NoError(c, err)
			c.advance(3 * time.Minute)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withChart(t, func(chart chartFixture) {
				chart.mountClaim("data")
				chart.mainContainer().ImagePullPolicy = corev1.PullAlways
				chart.deliver("2")
				require.Contains(chart, chart.deliver("1"), "post1")
				chart.advance(10 * time.Minute)
				chart.cri.SetImage(fakecri.Image{Ref: "app:1", ID: "sha256:moved"})
				c.start(chart)
				chart.Log(chart.applyFor(0))
				chart.crashUntilFailure()
				chart.awaitVerdict("web")
				require.Equal(chart, apps.ReasonRolledBack, chart.rollout("web").Reason, chart.rollout("web").Message)
				require.Positive(chart, chart.dataChecker.checkCount(), "the new build is checked")
			})
		})
	}
}

func TestHookOfAFollowedBuildIsAChange(t *testing.T) {
	withChart(t, func(c chartFixture) {
		c.mountClaim("data")
		c.web.Annotations[pod.FollowTagsAnnotation] = rarely
		c.setHook("migrate", "pre-upgrade", 0, "migrate")
		c.apply()
		c.findBuild(apps.KeyOf(c.web))
		require.Equal(c, "migrate -web-0 +web-0=new", c.applyFor(time.Minute))
		c.crashUntilFailure()
		c.expectOutcome("the hook shop/job/migrate has started")
	})
}

// startOnSameClaim adds the workload other, a copy of web with the given image, and waits for its start.
func (f *checkFixture) startOnSameClaim(image string) {
	other := f.web.DeepCopy()
	other.Name, other.Spec.Template.Spec.Containers[0].Image = "other", image
	other.Spec.Template.Labels = map[string]string{"app": "other"}
	f.set.Workloads = append(f.set.Workloads, apis.DefaultWorkload(other))
	f.deliver(5 * time.Second)
}

// The new image changes the claim in another workload first, and then only crashes in web.
func TestChangeByTheSameImageInAnotherWorkloadCounts(t *testing.T) {
	needs.Long(t)
	for image, change := range map[string]string{"new:crash": fileChange, "app:2": ""} {
		withDataChecker(t, func(f *checkFixture) {
			f.useClaim()
			f.install()
			f.startOnSameClaim(image)
			f.dataChecker.changeFile()
			f.advance(5 * time.Second)
			f.release("crash", 0)
			f.expectOutcome(change)
			_, checked := f.dataChecker.listings()
			require.Equal(f, change != "", slices.Contains(checked, "other-0#2"), "the listing is as old as the time: %v", checked)
		})
	}
}

// The claim changes before web starts its retry. That is the good image's work, unless another workload has started the new image
// during the retry.
func TestRetryCountsOnlyTheStartsInOtherPodsSinceItBegan(t *testing.T) {
	needs.Long(t)
	for startsInRetry, change := range map[bool]string{false: "", true: fileChange} {
		withDataChecker(t, func(f *checkFixture) {
			f.useClaim()
			f.mainContainer().Lifecycle = &corev1.Lifecycle{PreStop: &corev1.LifecycleHandler{Sleep: &corev1.SleepAction{Seconds: 15}}}
			f.install()
			if !startsInRetry {
				f.startOnSameClaim("new:crash")
			}
			f.release("crash", 0)
			f.expectOutcome("")
			f.await("the retry", func() bool { return f.rollbackState() == "Retry" })
			if startsInRetry {
				f.startOnSameClaim("new:crash")
			}
			require.Equal(f, "main=app:1", f.images("web-0"))
			f.dataChecker.changeFile()
			f.await("the end of the retry", func() bool { return f.rollbackState() != "Retry" })
			f.expectOutcome(change)
		})
	}
}

// A later start would list what the first start has left.
func TestCheckGetsTheListingFromBeforeTheFirstStart(t *testing.T) {
	withCheckedPod(t, func(f *checkFixture) {
		f.release("crash", 5*time.Second)
		f.stop()
		f.start()
		f.deliver(0)
		f.expectOutcome("")
		listed, checked := f.dataChecker.listings()
		require.Equal(f, []string{"web-0#1", "web-0#2", "web-0#3"}, listed, "the install, the release and the rollback")
		require.Equal(f, []string{"web-0#2"}, checked)
	})
}

func TestPodWithoutALastingVolumeIsNotListed(t *testing.T) {
	withDataChecker(t, func(f *checkFixture) {
		f.install()
		listed, _ := f.dataChecker.listings()
		require.Empty(f, listed)
	})
}
