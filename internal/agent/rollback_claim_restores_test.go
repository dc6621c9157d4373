package agent

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
)

func TestFailedMigrationGoesBackWithItsData(t *testing.T) {
	withData(t, func(d *dataFixture) {
		uid := d.uid("web-0")
		d.release("half", 10*time.Second)
		require.NotEqual(d, uid, d.uid("web-0"), "the pod is replaced, not swapped")
		d.expectData(apps.ReasonUpdating, "Bound=half, Copy=1")

		d.restart()
		d.applyFor(failureTime)
		d.expectData(apps.ReasonRolledBack, "Bound=1, Displaced=half")
		require.Equal(d, 1, d.status().Available)
		require.Regexp(d, `no retry is left.*stays in /\S+/data\.failed-\d+-\d+ .*may hold work`, d.cause(apps.ProblemReleaseFailed))

		uid = d.uid("web-0")
		d.advance(2 * time.Minute)
		require.Equal(d, uid, d.uid("web-0"), "there is no retry")

		d.restartWorkload(failureTime)
		d.expectData(apps.ReasonRolledBack, "Bound=1, Displaced=half, Displaced=half")
	})
}

func TestStatefulSetGoesBackWithTheClaimOfItsTemplate(t *testing.T) {
	needs.Long(t)
	withData(t, func(d *dataFixture) {
		d.claim = "data-db-0"
		db := &appsv1.StatefulSet{ObjectMeta: d.web.ObjectMeta}
		db.Name, db.Spec.Selector, db.Spec.Template = "db", &metav1.LabelSelector{}, *d.web.Spec.Template.DeepCopy()
		db.Spec.Template.Spec.Volumes = nil
		db.Spec.VolumeClaimTemplates = []corev1.PersistentVolumeClaim{{Name: "data"}}
		d.web.Spec.Replicas = new(int32(0))
		for _, image := range []string{"db:1", "db:half"} {
			db.Spec.Template.Spec.Containers[0].Image = image
			d.set.Workloads = []apps.Object{apis.DefaultWorkload(db)}
			d.applyFor(failureTime)
		}
		const claimOfWeb = "Bound=1, "
		d.expectData(apps.ReasonScaledDown, claimOfWeb+"Bound=1, Displaced=half")
	})
}

func TestEveryWayBackRestoresTheCopy(t *testing.T) {
	needs.Long(t)
	for name, c := range map[string]struct {
		goBack         func(d *dataFixture)
		reason, schema string
	}{
		"revert": {func(d *dataFixture) { d.release("1", time.Second) }, apps.ReasonAvailable, "half"},
		"revert to a manifest without the annotation": {func(d *dataFixture) {
			delete(d.web.Annotations, pod.RollbackVolumeAnnotation)
			d.release("1", time.Second)
		}, apps.ReasonAvailable, "half"},
		"failed correction": {func(d *dataFixture) { d.release("fix", time.Second) }, apps.ReasonRolledBack, "half, Displaced=fix"},
		"reboot":            {func(d *dataFixture) { d.reboot() }, apps.ReasonRolledBack, "half"},
		"a reader has run":  {func(d *dataFixture) { d.addJob("tool:1", "1", true, nil); d.apply() }, apps.ReasonRolledBack, "half"},
		"a reader still runs": {func(d *dataFixture) {
			d.addJob("tool:1", "200", true, nil)
			d.applyFor(failureTime)
		}, apps.ReasonRolledBack, "half"},
		"end of Hold": {func(d *dataFixture) {
			d.onFailure(apps.OnFailureHold)
			d.applyFor(failureTime)
			d.expectData(isHeld, "Bound=half, Copy=1")
			delete(d.web.Annotations, pod.OnFailureAnnotation)
			d.apply()
		}, apps.ReasonRolledBack, "half"},
		"missed deadline": {func(d *dataFixture) {
			d.web.Spec.ProgressDeadlineSeconds = new(int32(60))
			d.release("slow", failureTime)
			require.Contains(d, d.status().Message, "for a long migration, set nodelet.dev/on-failure: Hold")
		}, apps.ReasonRolledBack, "half, Displaced=slow"},
		"postponement": {func(d *dataFixture) {
			d.setEnvFrom("missing")
			d.applyFor(time.Minute)
			require.Equal(d, "Postponed", d.status().Rollback.State)
		}, apps.ReasonUpdating, "half"},
	} {
		t.Run(name, func(t *testing.T) {
			withData(t, func(d *dataFixture) {
				d.release("half", 15*time.Second)
				c.goBack(d)
				d.advance(failureTime)
				d.expectData(c.reason, "Bound=1, Displaced="+c.schema)
				require.Equal(d, 1, d.status().Ready)
			})
		})
	}
}

func TestCopyIsNotRestoredOnceSomebodyMayRelyOnTheData(t *testing.T) {
	needs.Long(t)
	for why, end := range map[string]func(d *dataFixture){
		"container main has been ready": func(d *dataFixture) {
			require.NoError(d, os.WriteFile(d.path("data", "ready"), nil, 0o600))
			d.advance(5 * time.Second)
			require.Equal(d, 1, d.status().Ready)
			require.NoError(d, os.Remove(d.path("data", "ready")))
		},
		"pod job-0 may have written": func(d *dataFixture) { d.addJob("tool:1", "1", false, nil); d.apply() },
		"pod fix-0 may have written": func(d *dataFixture) { require.NoError(d, d.runCommand("fix")) },
		"the pod was stopped":        func(d *dataFixture) { d.whileStopped(func() {}) },
		"the workload was removed":   func(d *dataFixture) { d.removeManifestFor(time.Minute); d.apply() },
		"the workload was scaled": func(d *dataFixture) {
			for _, replicas := range []int32{0, 1} {
				d.web.Spec.Replicas = &replicas
				d.apply()
			}
		},
		"no longer applies": func(d *dataFixture) { delete(d.web.Annotations, pod.RollbackVolumeAnnotation); d.apply() },
		"no longer the directory that was copied": func(d *dataFixture) {
			require.NoError(d, os.Rename(d.path("data"), d.path(".old")))
			require.NoError(d, os.Mkdir(d.path("data"), 0o700))
		},
		"pod job-0 mounts the claim": func(d *dataFixture) { d.addJob("tool:1", "3600", true, nil); d.applyFor(11 * time.Minute) },
	} {
		t.Run(why, func(t *testing.T) {
			withData(t, func(d *dataFixture) {
				d.release("half", 15*time.Second)
				end(d)
				d.advance(failureTime)
				d.expectData(isHeld, "Bound=half, Copy=1")
				require.Equal(d, d.mainContainer().Image, d.getPod("web-0").Spec.Containers[0].Image)
				reason := "may have migrated data"
				if why == "the pod was stopped" {
					reason = "may have been changed by hand"
				}
				require.Regexp(d, reason+`.*the copy of claim data in /\S+/data\.copy-.*`+why, d.status().Message)
			})
		})
	}
}

// A restore that hangs may have exchanged the directories, so the release must not start on the claim without a copy.
func TestReleaseGetsAnotherCopyAfterARestoreHasHung(t *testing.T) {
	needs.Long(t)
	withData(t, func(d *dataFixture) {
		d.release("half", 15*time.Second)
		d.delayTasks(claims.Restore, time.Hour)
		d.advance(11*time.Minute + failureTime)
		d.expectData(isHeld, "Bound=half, Copy=1, Copy=half")
		require.Regexp(d, `data\.copy-.*could not be restored, because that took more than 10 minutes`,
			d.eventsWithReason("web", "ClaimRestoreFailed"))
	})
}

func TestRevertAfterAStopNamesTheWayBack(t *testing.T) {
	withData(t, func(d *dataFixture) {
		d.release("half", 15*time.Second)
		d.whileStopped(func() { d.release("1", 5*time.Second) })
		d.advance(30 * time.Second)
		require.Regexp(d, `data\.copy-.*because the pod was stopped.*go back to it by hand`, d.status().Rollback.Next)
	})
}

func TestReleaseThatReturnsByItselfKeepsTheGoodDataButIsHeld(t *testing.T) {
	needs.Long(t)
	withData(t, func(d *dataFixture) {
		d.release("half", failureTime)
		d.beginOutage()
		for end := time.Now().Add(time.Hour); d.status().Rollback.State == "Restored" && time.Now().Before(end); {
			d.advance(time.Second)
		}
		d.endOutage()
		d.advance(5 * time.Minute)
		d.expectData(isHeld, "Bound=half, Copy=1, Displaced=half")
		require.Contains(d, d.status().Message, "because the release has returned after an earlier restore")
	})
}

func TestAnotherImageStartsOnTheRestoredData(t *testing.T) {
	withData(t, func(d *dataFixture) {
		d.release("half", 15*time.Second)
		d.release("2", time.Minute)
		d.expectData(apps.ReasonAvailable, "Bound=2, Copy=1, Displaced=half")
		require.Len(d, d.eventsWithReason("web", "ClaimRestored"), 1)
	})
}

func TestCorrectionWithTheSameImageKeepsItsData(t *testing.T) {
	withData(t, func(d *dataFixture) {
		d.release("slow", 15*time.Second)
		d.setEnvValue("other")
		d.apply()
		d.expectData(apps.ReasonUpdating, "Bound=slow, Copy=1")
	})
}

func TestCorrectionDuringTheCopyUsesThatCopy(t *testing.T) {
	withData(t, func(d *dataFixture) {
		d.delayTasks(claims.Copy, time.Minute)
		d.release("half", 15*time.Second)
		d.release("slow", 2*time.Minute)
		d.expectData(apps.ReasonUpdating, "Bound=slow, Copy=1")
	})
}

func TestUpgradeInTwoStepsKeepsItsDataUnderHold(t *testing.T) {
	withData(t, func(d *dataFixture) {
		d.onFailure(apps.OnFailureHold)
		d.release("half", 15*time.Second)
		d.release("slow", time.Minute)
		d.expectData(apps.ReasonUpdating, "Bound=slow, Copy=1")

		delete(d.web.Annotations, pod.OnFailureAnnotation)
		d.setEnvValue("other")
		d.apply()
		d.expectData(apps.ReasonUpdating, "Bound=slow, Copy=1") // further tries of the second step keep its data

		d.release("1", time.Minute)
		d.expectData(apps.ReasonAvailable, "Bound=1, Displaced=slow")
	})
}

func TestLeavingARepairRestoresNothing(t *testing.T) {
	for name, before := range map[string]func(d *dataFixture){
		"with another image":                  func(*dataFixture) {},
		"with the image of a failing release": func(d *dataFixture) { d.release("half", 15*time.Second) },
	} {
		t.Run(name, func(t *testing.T) {
			withData(t, func(d *dataFixture) {
				before(d)
				d.mainContainer().Command = []string{"sleep", "infinity"}
				d.release("half", time.Minute)
				d.writeSchema("1")
				require.NoError(d, os.WriteFile(d.path("data", "repaired"), nil, 0o600))

				d.mainContainer().Command = nil
				d.release("1", time.Minute)
				d.expectData(apps.ReasonAvailable, "Bound=1, Copy=1")
				require.FileExists(d, d.path("data", "repaired"))
			})
		})
	}
}

func TestAnnotationIsSuggestedOnlyIfItCoversAllData(t *testing.T) {
	needs.Long(t)
	mount := func(d *dataFixture, readOnly bool, source corev1.VolumeSource) {
		spec := &d.web.Spec.Template.Spec
		spec.Volumes = append(spec.Volumes, corev1.Volume{Name: "other", VolumeSource: source})
		spec.Containers[0].VolumeMounts = append(spec.Containers[0].VolumeMounts,
			corev1.VolumeMount{Name: "other", MountPath: "/o", ReadOnly: readOnly})
	}
	hostPath := corev1.VolumeSource{HostPath: &corev1.HostPathVolumeSource{Path: t.TempDir()}}
	for name, c := range map[string]struct {
		edit        func(d *dataFixture)
		isSuggested bool
	}{
		"one claim":            {func(*dataFixture) {}, true},
		"and an emptyDir":      {func(d *dataFixture) { mount(d, false, corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{}}) }, true},
		"and a read-only path": {func(d *dataFixture) { mount(d, true, hostPath) }, true},
		"and a writable path":  {func(d *dataFixture) { mount(d, false, hostPath) }, false},
		"only a writable path": {func(d *dataFixture) { mount(d, false, hostPath); d.mainContainer().VolumeMounts[0].ReadOnly = true }, false},
		"two pods on one claim": {func(d *dataFixture) {
			d.web.Spec.Replicas, d.web.Spec.Strategy = new(int32(2)), appsv1.DeploymentStrategy{Type: "Recreate"}
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			withData(t, func(d *dataFixture) {
				delete(d.web.Annotations, pod.RollbackVolumeAnnotation)
				c.edit(d)
				d.release("half", failureTime)
				require.Contains(d, d.status().Message, "may have migrated data")
				require.Equal(d, c.isSuggested, strings.Contains(d.status().Message, "next time"), d.status().Message)
			})
		})
	}
}
