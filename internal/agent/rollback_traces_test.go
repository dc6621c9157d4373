package agent

import (
	"fmt"
	"path/filepath"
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

// These tests cover which containers are guarded, and what counts as a trace. rollback_proofs_test.go covers the steps of the proof.

func TestGuardedPodGoesBackOnlyWithoutATrace(t *testing.T) {
	needs.Long(t)
	for name, c := range map[string]struct {
		prepare               func(f *traceFixture)
		afterFile, afterQuery string
	}{
		"claim":       {(*traceFixture).useClaim, fileTrace, connectionTrace},
		"Recreate":    {(*traceFixture).useRecreate, "", connectionTrace},
		"StatefulSet": {(*traceFixture).useStatefulSet, "", connectionTrace},
		"rolling":     {func(*traceFixture) {}, "", ""},
		"read-only claim": {func(f *traceFixture) {
			f.useClaim()
			f.mainContainer().VolumeMounts[0].ReadOnly = true
		}, "", ""},
	} {
		for action, want := range map[string]string{"nothing": "", "file": c.afterFile, "connection": c.afterQuery} {
			t.Run(name+"/"+action, func(t *testing.T) {
				withTraces(t, func(f *traceFixture) {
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
					require.Equal(f, c.afterQuery != "", f.traces.searchCount() > 0 || want != "", "only a guarded pod is searched")
				})
			})
		}
	}
}

func TestReleaseWithTheGoodImageIsNotGuarded(t *testing.T) {
	withRecreatedPod(t, nil, func(r *rolloutFixture) {
		r.mountClaim("data")
		r.apply()
		r.setEnvValue("bad")
		r.applyFor(8 * time.Second)
		r.traces.changeFile()
		r.connect("web-0")
		r.expectOutcome("")
		require.Zero(r, r.traces.searchCount())
	})
}

func TestNotificationNamesTheTraceButNoFile(t *testing.T) {
	needs.Long(t)
	for _, trace := range []string{fileTrace, connectionTrace} {
		withTraces(t, func(f *traceFixture) {
			f.useClaim()
			inbox := f.openInbox()
			if f.onStart = f.connects; trace == fileTrace {
				f.onStart = f.writesFile
			}
			f.release("crash", 5*time.Minute)
			texts := strings.Join(inbox.take("chat"), "\n")
			require.Contains(f, texts, trace)
			require.NotContains(f, texts, "private.db")
			events := strings.Join(f.eventsWithReason("web-0", "TraceFound"), "\n")
			require.Contains(f, events, trace)
			require.Equal(f, trace == fileTrace, strings.Contains(events, "private.db"), events)
		})
	}
}

func TestWorkOfTheGoodImageIsNoTrace(t *testing.T) {
	for _, tag := range []string{"hang", "crash"} { // a crash gives up the sandbox
		withTraces(t, func(f *traceFixture) {
			f.useClaim()
			if tag == "hang" {
				f.useProbe()
			}
			f.install()
			f.connect("web-0")
			f.traces.changeFile()
			f.advance(time.Second)
			f.release(tag, time.Second)
			require.Len(f, f.calls("RunPodSandbox", "web-0"), 1, "the new image starts in place")
			f.expectOutcome("")
		})
	}
}

// Only the first start of the release, or of its retry, connects. That start fails in place, so the pod gets a new sandbox.
func TestConnectionInAnAbandonedSandboxIsATrace(t *testing.T) {
	needs.Long(t)
	for name, c := range map[string]struct {
		inRetry bool
		trace   string
	}{
		"trial": {false, ""}, "trial that connects": {false, connectionTrace},
		"retry": {true, ""}, "retry that connects": {true, connectionTrace},
	} {
		t.Run(name, func(t *testing.T) {
			withTraces(t, func(f *traceFixture) {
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
				if c.trace != "" {
					f.connect("web-0")
				}
				f.advance(10 * time.Second)
				f.expectOutcome(c.trace)
				require.Greater(f, len(f.calls("RunPodSandbox", "web-0")), sandboxes)
				require.Equal(f, c.trace == "", strings.Contains(f.started(), "1"), "whether the good image has started")
			})
		})
	}
}

func TestWhatNodeletCannotSeeIsATrace(t *testing.T) {
	needs.Long(t)
	for name, c := range map[string]struct {
		prepare, disturb func(f *traceFixture)
		trace            string
	}{
		"host network": {
			prepare: func(f *traceFixture) { f.web.Spec.Template.Spec.HostNetwork = true },
			trace:   "the host network hides the pod's connections",
		},
		"runtime class": {
			prepare: func(f *traceFixture) {
				f.cfg.RuntimeClasses = []config.RuntimeClass{{Name: "vm", Handler: "other"}}
				f.restart()
				f.web.Spec.Template.Spec.RuntimeClassName = new("vm")
			},
			trace: "the pod's runtime class may hide its changes",
		},
		"reboot": {
			disturb: func(f *traceFixture) { f.bootAgain(); f.deliver(0) },
			trace:   "the node has rebooted since the new image started",
		},
		"dead sandbox": {
			disturb: func(f *traceFixture) { require.NoError(f, f.cri.KillSandbox(f.sandboxID("web-0"))) },
			trace:   "the pod's connections could not be counted",
		},
		"deleted pod": {
			disturb: func(f *traceFixture) {
				for _, replicas := range []int32{0, 1} {
					f.web.Spec.Replicas = &replicas
					f.deliver(10 * time.Second)
				}
			},
			trace: "a pod that had the new image is gone",
		},
		"second release": {
			disturb: func(f *traceFixture) { f.release("crash", 0) },
			trace:   "another release or a restart has begun since a new image started",
		},
		"clock set back": {
			disturb: (*traceFixture).setClockBack,
			trace:   "the clock was set back after the new image started",
		},
	} {
		t.Run(name, func(t *testing.T) {
			withTraces(t, func(f *traceFixture) {
				f.useClaim()
				if c.prepare != nil {
					c.prepare(f)
				}
				f.install()
				f.release("hang", 10*time.Second)
				if c.disturb != nil {
					c.disturb(f)
				}
				f.expectOutcome(c.trace)
				require.NotContains(f, f.started(), "1")
			})
		})
	}
}

// setClockBack restarts the agent as if the wall clock had been set back by ten seconds. The virtual clock only moves forward, so
// the stored readings of the boot clock move instead.
func (f *traceFixture) setClockBack() {
	f.stop()
	rewriteState(f, filepath.Join(f.cfg.RootDirectory, stateFile), func(text string) string { return shiftBootClock(f, text, -10*time.Second) })
	f.start()
	f.deliver(0)
}

// withSidecar runs a test on a pod whose sidecar log has the image app:1, and writes to a volume. upgrade gives it another image.
func withSidecar(t *testing.T, fields string, test func(f *traceFixture, upgrade func(image string))) {
	t.Helper()
	const spec = selectsWeb + "volumes: [{name: data, hostPath: {path: %s}}]\n" +
		"containers: [{name: log, image: '%s', %svolumeMounts: [{name: data, mountPath: /data}],\n" +
		"  readinessProbe: {exec: {command: ['true']}, initialDelaySeconds: 5}}]"
	withTraces(t, func(f *traceFixture) {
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

func TestOnlyFilesAreATraceOfASidecar(t *testing.T) {
	needs.Long(t)
	for name, c := range map[string]struct{ fields, container string }{"cold": {"", "log"}, "hot": {hotProxy, "log-2"}} {
		for _, trace := range []string{"", fileTrace} {
			t.Run(name+"/"+trace, func(t *testing.T) {
				withSidecar(t, c.fields, func(f *traceFixture, upgrade func(string)) {
					upgrade("new:hang")
					f.advance(time.Minute)
					require.NotContains(f, f.images("web-0"), "app:1")
					if f.connect("web-0"); trace != "" {
						f.traces.changeFile()
					}
					f.await("the verdict", func() bool {
						if strings.Contains(f.images("web-0"), c.container+"=new:hang") {
							require.NoError(f, f.cri.ExitNamed(containerKey(f.testAgent, "web-0", c.container), 1, "Error"))
						}
						return f.rollout("logs").Verdict != nil
					})
					rollout := f.rollout("logs")
					f.advance(30 * time.Second)
					require.Equal(f, trace == "", strings.Contains(f.started(), "1"), rollout.Message)
					require.Contains(f, rollout.Message, trace)
					require.Equal(f, []string{"cannot open the database"}, rollout.Failure.Log)
					require.Equal(f, trace == "", strings.Contains(f.images("web-0"), "=app:1"))
					require.Len(f, f.calls("RunPodSandbox", "web-0"), 1)
				})
			})
		}
	}
}

// The old slot has served all the time, so no older image starts.
func TestHotUpgradeThatFailsBeforeItsHandoverNeedsNoProof(t *testing.T) {
	withSidecar(t, hotProxy, func(f *traceFixture, upgrade func(string)) {
		f.onStart = f.writesFile
		upgrade("new:crash")
		f.awaitVerdict("logs")
		require.Equal(f, "log-1=app:1 log-2=empty:1 main=other:1", f.images("web-0"))
		require.NotContains(f, f.started(), "1")
	})
}

func TestUpgradeHookIsATrace(t *testing.T) {
	needs.Long(t)
	for name, c := range map[string]struct {
		event    string
		hasClaim bool
		trace    string
	}{
		"pre-upgrade":                 {"pre-upgrade", true, "the hook shop/job/migrate has started"},
		"pre-upgrade without a guard": {"pre-upgrade", false, ""},
		"post-upgrade":                {"post-upgrade", true, "the hook shop/job/migrate has started"},
		"post-upgrade as the guard":   {"post-upgrade", false, "the hook shop/job/migrate has started"},
		"post-install":                {"post-install", true, ""},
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
				chart.expectOutcome(c.trace)
				if c.trace != "" {
					chart.crashUntilFailure() // a release that has recovered is not announced
					chart.crashUntilFailure()
					require.Contains(chart, strings.Join(inbox.take("chat"), "\n"), c.trace)
					require.Zero(chart, chart.traces.searchCount())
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

func TestWaitingPostUpgradeHookIsNoTrace(t *testing.T) {
	withChart(t, func(c chartFixture) {
		c.mountClaim("data")
		c.setHook("post", "post-upgrade", 0, "post")
		c.apply()
		c.mainContainer().Image, c.mainContainer().ReadinessProbe = "app:bad", readyAfter(5)
		require.NotContains(c, c.apply(), "post")
		c.expectOutcome("")
	})
}

func TestHookOfASettledReleaseIsNoTrace(t *testing.T) {
	needs.Long(t)
	for name, c := range map[string]struct {
		start func(c chartFixture)
		trace string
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
				require.Positive(chart, chart.traces.searchCount(), "the new build is guarded")
			})
		})
	}
}

func TestHookOfAFollowedBuildIsATrace(t *testing.T) {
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

// The new image changes the claim in another workload first, and then only crashes in web.
func TestChangeByTheSameImageInAnotherWorkloadIsATrace(t *testing.T) {
	for image, trace := range map[string]string{"new:crash": fileTrace, "app:2": ""} {
		withTraces(t, func(f *traceFixture) {
			f.useClaim()
			f.install()
			other := f.web.DeepCopy()
			other.Name, other.Spec.Template.Spec.Containers[0].Image = "other", image
			other.Spec.Template.Labels = map[string]string{"app": "other"}
			f.set.Workloads = append(f.set.Workloads, apis.DefaultWorkload(other))
			f.deliver(5 * time.Second)
			f.traces.changeFile()
			f.advance(5 * time.Second)
			f.release("crash", 0)
			f.expectOutcome(trace)
		})
	}
}
