package agent

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/controller/tags"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func TestOnlyANewImageThatCanWriteIsPrecededByACopy(t *testing.T) {
	withData(t, func(d *dataFixture) {
		uid := d.uid("web-0")
		for _, volume := range []string{"typo", "data"} {
			d.web.Annotations[pod.RollbackVolumeAnnotation] = volume
			d.applyFor(time.Second)
		}
		require.Equal(d, uid, d.uid("web-0"), "the annotation is no release")
		require.Len(d, d.calls("StartContainer", "web-0"), 1)

		d.setEnvValue("other")
		reader := corev1.Container{Name: "reader", Image: "app:2", VolumeMounts: []corev1.VolumeMount{{Name: "data", MountPath: "/d", ReadOnly: true}}}
		d.web.Spec.Template.Spec.Containers = append(d.web.Spec.Template.Spec.Containers, reader)
		d.apply()
		d.expectData(apps.ReasonAvailable, "Bound=1")
	})
}

func TestReleaseStartsWithoutAnImpossibleCopy(t *testing.T) {
	needs.Long(t)
	for why, prepare := range map[string]func(d *dataFixture){
		"pod job-0 mounts the claim": func(d *dataFixture) { // a pod that is not ready does not wait for the Job
			d.addJob("tool:1", "3600", true, nil)
			require.NoError(d, os.Remove(d.path("data", "ready")))
			d.apply()
		},
		"pod db-0 mounts the claim": func(d *dataFixture) {
			d.setNeighbour("app:1", func(c *corev1.Container) { c.VolumeMounts = d.mainContainer().VolumeMounts })
			apis.TemplateOf(d.set.Workloads[0]).Spec.Volumes = d.web.Spec.Template.Spec.Volumes
			d.apply()
		},
		"a later image": func(d *dataFixture) {
			delete(d.web.Annotations, pod.RollbackVolumeAnnotation)
			d.release("half", 5*time.Second)
			d.web.Annotations[pod.RollbackVolumeAnnotation] = "data"
		},
		"more than 10 minutes": func(d *dataFixture) {
			d.delayTasks(claims.Copy, time.Hour)
			d.release("half", 10*time.Minute)
		},
	} {
		t.Run(why, func(t *testing.T) {
			withData(t, func(d *dataFixture) {
				prepare(d)
				d.release("half", failureTime)
				d.expectData(isHeld, "Bound=half")
				require.Regexp(d, "was not copied, because .*"+why, d.status().Message)
				require.Len(d, d.eventsWithReason("web", "ClaimCopyFailed"), 1)
			})
		})
	}
}

func TestSlowCopyCountsAgainstNothing(t *testing.T) {
	needs.Long(t)
	withData(t, func(d *dataFixture) {
		d.setNeighbour("app:1", nil)
		d.apply()
		d.delayTasks(claims.Copy, 5*time.Minute)
		d.web.Spec.ProgressDeadlineSeconds = new(int32(60))
		d.setNeighbour("app:bad", nil) // as if it needed the database
		d.release("2", 4*time.Minute)
		require.Equal(d, "CopyingClaim", d.getPod("web-0").Status.Reason)
		require.Contains(d, d.status().Message, "claim data is being copied")
		for _, w := range d.a.Status(d.Context()).Workloads {
			require.Equal(d, "Updating Trial", w.Status.Reason+" "+w.Status.Rollback.State, w.Name)
		}
		d.advance(2 * time.Minute)
		d.expectData(apps.ReasonAvailable, "Bound=2, Copy=1")
	})
}

func TestRevertCancelsACopy(t *testing.T) {
	withData(t, func(d *dataFixture) {
		d.delayTasks(claims.Copy, 5*time.Minute)
		d.release("half", 15*time.Second)
		d.release("1", 15*time.Second)
		d.expectData(apps.ReasonAvailable, "Bound=1")
	})
}

func TestNewBuildGetsACopyOnlyIfItsTagIsFollowed(t *testing.T) {
	needs.Long(t)
	t.Run("followed", func(t *testing.T) {
		withData(t, func(d *dataFixture) {
			d.web.Annotations[pod.FollowTagsAnnotation] = rarely
			d.applyFor(time.Second)
			d.cri.SetImage(fakecri.Image{Ref: halfBuild, ID: "sha256:new", Present: true})
			checked := controller.TagsChecked{Key: apps.KeyOf(d.web), Builds: map[string]tags.Build{"db:1": {ID: "sha256:new", Name: halfBuild}}}
			require.NoError(d, d.a.loop.call(d.Context(), func() error { d.a.loop.handleTagsChecked(checked); return nil }))
			d.advance(failureTime)
			d.expectData(apps.ReasonRolledBack, "Bound=1, Displaced=half")
		})
	})
	t.Run("moved", func(t *testing.T) {
		withData(t, func(d *dataFixture) {
			d.cri.SetImage(fakecri.Image{Ref: "db:1", ID: "sha256:new", Present: true})
			d.restartWorkload(time.Minute)
			d.expectData(apps.ReasonAvailable, "Bound=1")
			require.Contains(d, d.status().Rollback.Next, "was not copied, because a new build of the same tag has started")
			rollouts, err := d.a.Rollouts(d.Context(), false)
			require.NoError(d, err)
			require.Contains(d, rollouts.Items[0].Warning, "was not copied")
			require.Len(d, d.eventsWithReason("web", "ClaimCopyFailed"), 1)
		})
	})
}

func TestCopyThatMayLackTheGoodDataIsOnlyForUseByHand(t *testing.T) {
	needs.Long(t)
	for why, c := range map[string]struct {
		prepare func(d *dataFixture)
		want    string
	}{
		"the Helm hook shop/job/job can write to the claim": {func(d *dataFixture) { d.addHook(false) }, "Bound=half, Copy=1"},
		"pod job-0 has already run the new image": {func(d *dataFixture) {
			d.addJob("db:half", "1", false, nil)
			d.applyFor(time.Minute)
		}, "Bound=half, Copy=half"},
		"a later image.*the copy data.copy-.* has older data": {(*dataFixture).failAfterServing, "Bound=half, Copy=1, Copy=2"},
		"a later image": {func(d *dataFixture) {
			delete(d.web.Annotations, pod.RollbackVolumeAnnotation)
			d.release("fix", 5*time.Second)
			d.web.Annotations[pod.RollbackVolumeAnnotation] = "data"
		}, "Bound=half, Copy=fix"},
	} {
		t.Run(why, func(t *testing.T) {
			withData(t, func(d *dataFixture) {
				c.prepare(d)
				d.release("half", failureTime)
				d.expectData(isHeld, c.want)
				require.Regexp(d, "is not restored automatically, because "+why, d.status().Message)
				require.Empty(d, d.eventsWithReason("web", "ClaimCopyFailed"))

				d.restartWorkload(failureTime)
				d.setEnvValue("other")
				d.applyFor(failureTime)
				d.expectData(isHeld, c.want) // the same image gets no further copy
			})
		})
	}
}

func TestRolloutWarnsThatAHookMayHaveWrittenBeforeTheCopy(t *testing.T) {
	withData(t, func(d *dataFixture) {
		d.addHook(false)
		d.release("2", time.Minute)
		require.Contains(d, d.rollout("web").Warning, "can write to the claim, so the copy may already have the release's changes")
	})
}

func TestHookThatOnlyReadsLeavesTheCopyRestorable(t *testing.T) {
	withData(t, func(d *dataFixture) {
		d.addHook(true)
		d.release("half", failureTime)
		d.expectData(apps.ReasonRolledBack, "Bound=1, Displaced=half")
	})
}

func TestClaimIsCopiedWithoutAGoodRevision(t *testing.T) {
	needs.Long(t)
	for name, forget := range map[string]func(d *dataFixture){
		"reinstall":  func(d *dataFixture) { d.removeManifestFor(61 * time.Minute) },
		"rename":     func(d *dataFixture) { d.web.Name = "renamed" },
		"lost state": func(d *dataFixture) { d.restartWithFile(nil, true) },
		"a hook of the reinstall migrates": func(d *dataFixture) {
			d.removeManifestFor(61 * time.Minute)
			d.addHook(false)
			apis.TemplateOf(d.set.Workloads[0]).Spec.Containers[0].Image = "db:2"
			apis.TemplateOf(d.set.Workloads[0]).Spec.Containers[0].Args = []string{migrateOnly}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withData(t, func(d *dataFixture) {
				forget(d)
				d.release("half", failureTime)
				d.expectData(apps.ReasonStarting, "Bound=half, Copy=1")
				require.Regexp(d, "not restored automatically, because no good revision has used the claim", d.status().Rollback.Next)
				require.Len(d, d.eventsWithReason(d.web.Name, "ClaimCopied"), 1)

				d.set.Workloads = nil
				d.restart()
				d.setEnvValue("other")
				d.applyFor(time.Minute)
				d.expectData(apps.ReasonUpdating, "Bound=half, Copy=1") // the same image gets no further copy

				d.release("2", 10*time.Second)
				d.expectData(apps.ReasonUpdating, "Bound=2, Copy=1, Copy=half")
				d.advance(time.Minute)
				d.expectData(apps.ReasonAvailable, "Bound=2, Copy=1")
			})
		})
	}
}

func TestLostStateCopiesTheClaimOnlyOfAPodThatMustStart(t *testing.T) {
	withData(t, func(d *dataFixture) {
		uid := d.uid("web-0")
		d.cri.Crash() // so that the manifests arrive before the running pod is known
		d.restartWithFile(nil, true)
		d.apply()
		require.NoError(d, d.cri.Resume())
		d.advance(time.Minute)
		require.Equal(d, uid, d.uid("web-0"))
		require.Len(d, d.calls("StartContainer", "web-0"), 1)
		d.expectData(apps.ReasonAvailable, "Bound=1")

		d.stop()
		d.cri.Reboot()
		require.NoError(d, d.cri.Resume())
		require.NoError(d, os.Remove(filepath.Join(d.cfg.RootDirectory, stateFile)))
		d.start()
		d.apply()
		d.expectData(apps.ReasonAvailable, "Bound=1, Copy=1")
	})
}

func TestFirstInstallOnAnEmptyClaimGetsNoCopyAndNoMessage(t *testing.T) {
	withData(t, func(d *dataFixture) {
		for _, e := range slices.Concat(d.events("web"), d.events("web-0")) {
			require.NotRegexp(d, "(?i)claim|copy", e)
		}
		require.NotRegexp(d, "(?i)claim|copy", d.status().Rollback.Next)
	})
}

func TestDataThatArrivesBeforeTheFirstStartIsCopied(t *testing.T) {
	withData(t, func(d *dataFixture) {
		d.removeManifestFor(61 * time.Minute)
		require.NoError(d, os.Remove(d.path("data", "schema")))
		d.web.Spec.Template.Annotations = map[string]string{pod.StoppedAnnotation: pod.StoppedTrue}
		d.release("half", time.Minute)
		d.writeSchema("backup")
		d.web.Spec.Template.Annotations = nil
		d.apply()
		d.expectData(apps.ReasonStarting, "Bound=half, Copy=backup")
	})
}

func TestReadyPodKeepsServingUntilAJobHasLeftItsClaim(t *testing.T) {
	needs.Long(t)
	withData(t, func(d *dataFixture) {
		uid := d.uid("web-0")
		d.addJob("tool:1", "480", true, nil)
		d.apply()
		d.release("half", time.Minute)
		d.cri.Crash() // so that the pod is listed before its worker has reported it ready
		d.restart()
		d.applyFor(5 * time.Second)
		require.NoError(d, d.cri.Resume())
		d.advance(6 * time.Minute)
		require.Equal(d, uid, d.uid("web-0"))
		require.True(d, d.ready("web-0"))
		require.Contains(d, d.cause(apps.ProblemUpdateWaiting), "its update waits for Job shop/job (ClaimInUse)")

		d.advance(time.Minute + failureTime)
		d.expectData(apps.ReasonRolledBack, "Bound=1, Displaced=half")
	})
}

func TestNoJobStartsBetweenTheStopAndTheCopy(t *testing.T) {
	withData(t, func(d *dataFixture) {
		d.web.Spec.Template.Spec.TerminationGracePeriodSeconds = new(int64(60))
		d.mainContainer().Lifecycle = &corev1.Lifecycle{PreStop: &corev1.LifecycleHandler{Sleep: &corev1.SleepAction{Seconds: 30}}}
		d.apply()
		d.release("2", 10*time.Second)
		d.addJob("tool:1", "3600", true, nil)
		d.applyFor(10 * time.Second)
		require.Equal(d, pod.ReasonCopyingClaim, d.getPod("job-0").Status.Reason)

		d.advance(time.Minute)
		d.expectData(apps.ReasonAvailable, "Bound=2, Copy=1")
		require.Equal(d, corev1.PodRunning, d.getPod("job-0").Status.Phase)
	})
}

func TestJobRunsWhileAStoppedWorkloadAwaitsItsCopy(t *testing.T) {
	withData(t, func(d *dataFixture) {
		require.NoError(d, d.a.StopPod(d.Context(), d.web.Namespace, "web-0", nil))
		d.release("2", 10*time.Second)
		d.addJob("tool:1", "1", false, nil)
		d.apply()
		require.Equal(d, corev1.PodSucceeded, d.getPod("job-0").Status.Phase)

		require.NoError(d, d.a.StartPod(d.Context(), d.web.Namespace, "web-0"))
		d.advance(time.Minute)
		d.expectData(apps.ReasonAvailable, "Bound=2, Copy=1")
	})
}
