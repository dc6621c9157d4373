package agent

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/controller/tags"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// dataFixture runs web as a database on the claim data, which the annotation rollback-volume names. The file "schema" has the tag
// of the last image that has migrated the claim.
//
//	db:1             serves only its own schema
//	db:2             migrates for 12 seconds, and then serves
//	db:half, db:fix  migrate for 20 seconds, and then crash
//	db:slow          migrates for ever
//
// Every image crashes during an outage. A serving image creates the file that the readiness probe tests.
type dataFixture struct {
	*rolloutFixture
	claim string // the name of the claim
}

// halfBuild is a build of db:1 that behaves like db:half.
var halfBuild = "db:1@sha256:" + strings.Repeat("2", 64)

func withData(t *testing.T, test func(d *dataFixture)) {
	t.Helper()
	d := &dataFixture{claim: "data"}
	programs := map[string]fakecri.Program{
		"db:1": d.database("1", 0), "db:2": d.database("2", 12*time.Second), "db:slow": d.database("slow", 24*time.Hour),
		"db:half": d.database("half", 20*time.Second), "db:fix": d.database("fix", 20*time.Second), halfBuild: d.database("half", 20*time.Second),
	}
	withRolloutsOf(t, 1, programs, func(r *rolloutFixture) {
		d.rolloutFixture = r
		r.mountClaim("data")
		metav1.SetMetaDataAnnotation(&r.web.ObjectMeta, apps.RollbackVolumeAnnotation, "data")
		r.web.Spec.Template.Spec.TerminationGracePeriodSeconds = new(int64(1))
		isReady := &corev1.ExecAction{Command: []string{"test", "-e", "/data/ready"}}
		r.mainContainer().ReadinessProbe = &corev1.Probe{ProbeHandler: corev1.ProbeHandler{Exec: isReady}, PeriodSeconds: 5}
		d.release("1", 15*time.Second)
		d.expectData(apps.ReasonAvailable, "Bound=1")
		test(d)
	})
}

func (d *dataFixture) path(elements ...string) string {
	return filepath.Join(d.cfg.RootDirectory, "claims", d.web.Namespace, filepath.Join(elements...))
}

func (d *dataFixture) database(tag string, migration time.Duration) fakecri.Program {
	return func(ctx context.Context, p *fakecri.Process) int {
		schema, ready := d.path(d.claim, "schema"), d.path(d.claim, "ready")
		found, err := os.ReadFile(schema)
		if tag == "1" && err == nil && string(found) != tag || d.hasOutage() || os.WriteFile(schema, []byte(tag), 0o600) != nil {
			return 1
		}
		if !p.Sleep(migration) || migration == 20*time.Second || os.WriteFile(ready, nil, 0o600) != nil {
			return 1
		}
		defer func() { _ = os.Remove(ready) }()
		for !d.hasOutage() {
			select {
			case <-ctx.Done():
				return 0
			case <-p.Terminated():
				return 0
			case <-time.After(10 * time.Second):
			}
		}
		return 1
	}
}

func (d *dataFixture) hasOutage() bool {
	_, err := os.Stat(filepath.Join(d.cfg.RootDirectory, "outage"))
	return err == nil
}

func (d *dataFixture) beginOutage() {
	require.NoError(d, os.WriteFile(filepath.Join(d.cfg.RootDirectory, "outage"), nil, 0o600))
}

func (d *dataFixture) release(tag string, wait time.Duration) {
	d.mainContainer().Image = "db:" + tag
	d.applyFor(wait)
}

func (d *dataFixture) status() apps.Status {
	for _, w := range d.a.Status(d.Context()).Workloads {
		if w.Name == d.web.Name {
			return w.Status
		}
	}
	return apps.Status{}
}

// expectData checks the workload's status, and the state and the schema of each directory that nodelet claims lists.
func (d *dataFixture) expectData(reason, want string) {
	d.Helper()
	list, err := d.a.Claims(d.Context(), true)
	require.NoError(d, err)
	var got []string
	for _, c := range list.Items {
		schema, _ := os.ReadFile(filepath.Join(c.Path, "schema"))
		got = append(got, c.State+"="+string(schema))
		require.NotNil(d, c.SizeBytes)
	}
	require.Equal(d, reason+" "+want, d.status().Reason+" "+strings.Join(got, ", "), d.status().Message)
}

// delayTasks makes each task of a kind wait before it runs.
func (d *dataFixture) delayTasks(kind claims.TaskKind, delay time.Duration) {
	require.NoError(d, d.a.loop.call(d.Context(), func() error {
		d.a.loop.claimTasks.run = func(ctx context.Context, task claims.Task) claims.Result {
			if task.Kind == kind {
				select {
				case <-ctx.Done():
				case <-time.After(delay):
				}
			}
			return d.a.loop.claims.RunTask(ctx, task)
		}
		return nil
	}))
}

// addJob declares a Job that mounts the claim, and completes after a while.
func (d *dataFixture) addJob(image, seconds string, readOnly bool, annotations map[string]string) {
	job := &batchv1.Job{ObjectMeta: metaOf("job")}
	job.Annotations, job.Spec.BackoffLimit = apps.Merge(job.Annotations, annotations), new(int32(0))
	job.Spec.Template.Spec = corev1.PodSpec{
		RestartPolicy: corev1.RestartPolicyNever, Volumes: d.web.Spec.Template.Spec.Volumes,
		Containers: []corev1.Container{{
			Name: "main", Image: image, Command: []string{"sleep", seconds},
			VolumeMounts: []corev1.VolumeMount{{Name: "data", MountPath: "/data", ReadOnly: readOnly}},
		}},
	}
	d.set.Workloads = []apps.Object{apis.DefaultWorkload(job)}
}

const (
	// failureTime is enough for three crashes of db:half, and for the start of the good revision.
	failureTime = 2 * time.Minute
	isHeld      = apps.ReasonProgressDeadlineExceeded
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
		require.Regexp(d, `no retry is left.*stays in /\S+/data\.failed-\d+-\d+ .*may hold work`, d.cause(agentapi.ProblemReleaseFailed))

		uid = d.uid("web-0")
		d.advance(2 * time.Minute)
		require.Equal(d, uid, d.uid("web-0"), "there is no retry")

		_, err := d.a.RestartWorkload(d.Context(), "Deployment", d.web.Namespace, "web")
		require.NoError(d, err)
		d.advance(failureTime)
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
		db.Spec.VolumeClaimTemplates = []corev1.PersistentVolumeClaim{{ObjectMeta: metav1.ObjectMeta{Name: "data"}}}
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

func TestCopyIsRemovedOnlyWhenAnotherImagePasses(t *testing.T) {
	needs.Long(t)
	withData(t, func(d *dataFixture) {
		d.release("2", time.Minute)
		d.expectData(apps.ReasonAvailable, "Bound=2, Copy=1")
		require.Contains(d, d.status().Rollback.Next, "is not restored automatically, because container main has been ready")

		// The user goes back to db:1 and repairs the data by hand. The first copy may still be needed.
		d.whileStopped(func() {
			require.NoError(d, os.WriteFile(d.path("data", "schema"), []byte("1"), 0o600))
			d.release("1", 5*time.Second)
		})
		d.advance(11 * time.Minute)
		d.expectData(apps.ReasonAvailable, "Bound=1, Copy=1")

		d.release("2", 9*time.Minute)
		d.expectData(apps.ReasonAvailable, "Bound=2, Copy=1, Copy=1")
		d.advance(2 * time.Minute)
		d.expectData(apps.ReasonAvailable, "Bound=2")
	})
}

func TestOnlyANewImageThatCanWriteIsPrecededByACopy(t *testing.T) {
	withData(t, func(d *dataFixture) {
		uid := d.uid("web-0")
		for _, volume := range []string{"typo", "data"} {
			d.web.Annotations[apps.RollbackVolumeAnnotation] = volume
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

func TestEveryWayBackRestoresTheCopy(t *testing.T) {
	needs.Long(t)
	for name, c := range map[string]struct {
		goBack         func(d *dataFixture)
		reason, schema string
	}{
		"revert": {func(d *dataFixture) { d.release("1", time.Second) }, apps.ReasonAvailable, "half"},
		"revert to a manifest without the annotation": {func(d *dataFixture) {
			delete(d.web.Annotations, apps.RollbackVolumeAnnotation)
			d.release("1", time.Second)
		}, apps.ReasonAvailable, "half"},
		"failed correction":   {func(d *dataFixture) { d.release("fix", time.Second) }, apps.ReasonRolledBack, "fix"},
		"reboot":              {func(d *dataFixture) { d.reboot() }, apps.ReasonRolledBack, "half"},
		"a reader has run":    {func(d *dataFixture) { d.addJob("tool:1", "1", true, nil); d.apply() }, apps.ReasonRolledBack, "half"},
		"a reader still runs": {func(d *dataFixture) { d.addJob("tool:1", "200", true, nil); d.applyFor(failureTime) }, apps.ReasonRolledBack, "half"},
		"end of Hold": {func(d *dataFixture) {
			d.onFailure(apps.OnFailureHold)
			d.applyFor(failureTime)
			d.expectData(isHeld, "Bound=half, Copy=1")
			delete(d.web.Annotations, apps.OnFailureAnnotation)
			d.apply()
		}, apps.ReasonRolledBack, "half"},
		"missed deadline": {func(d *dataFixture) {
			d.web.Spec.ProgressDeadlineSeconds = new(int32(60))
			d.release("slow", failureTime)
			require.Contains(d, d.status().Message, "for a long migration, set nodelet.dev/on-failure: Hold")
		}, apps.ReasonRolledBack, "slow"},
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
			d.release("2", 20*time.Second)
			require.Equal(d, 1, d.status().Ready)
			d.beginOutage()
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
		"no longer applies": func(d *dataFixture) { delete(d.web.Annotations, apps.RollbackVolumeAnnotation); d.apply() },
		"no longer the directory that was copied": func(d *dataFixture) {
			require.NoError(d, os.Rename(d.path("data"), d.path(".old")))
			require.NoError(d, os.Mkdir(d.path("data"), 0o700))
		},
		"pod job-0 mounts the claim": func(d *dataFixture) { d.addJob("tool:1", "3600", true, nil); d.applyFor(11 * time.Minute) },
		"more than 10 minutes":       func(d *dataFixture) { d.delayTasks(claims.Restore, time.Hour); d.advance(11 * time.Minute) },
	} {
		t.Run(why, func(t *testing.T) {
			withData(t, func(d *dataFixture) {
				d.release("half", 15*time.Second)
				end(d)
				d.advance(failureTime)
				tag := strings.TrimPrefix(d.mainContainer().Image, "db:")
				d.expectData(isHeld, "Bound="+tag+", Copy=1")
				require.Equal(d, d.mainContainer().Image, d.getPod("web-0").Spec.Containers[0].Image)
				require.Regexp(d, `may have migrated data.*the copy of claim data in /\S+/data\.copy-.*`+why, d.status().Message)
			})
		})
	}
}

func TestReleaseStartsWithoutAnImpossibleCopy(t *testing.T) {
	needs.Long(t)
	for why, prepare := range map[string]func(d *dataFixture){
		"pod job-0 mounts the claim": func(d *dataFixture) { d.addJob("tool:1", "3600", true, nil); d.apply() },
		"the Helm hook shop/job/job mounts the claim": func(d *dataFixture) {
			d.addJob("tool:1", "1", false, map[string]string{
				"helm.sh/hook": "pre-install,pre-upgrade", pod.OriginAnnotation: pod.Origin(d.web),
			})
		},
		"pod job-0 has already run the new image": func(d *dataFixture) {
			d.addJob("db:half", "1", false, nil)
			d.applyFor(time.Minute)
		},
		"a later image": func(d *dataFixture) {
			delete(d.web.Annotations, apps.RollbackVolumeAnnotation)
			d.release("fix", 5*time.Second)
			d.web.Annotations[apps.RollbackVolumeAnnotation] = "data"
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

func TestRevertAfterAStopNamesTheWayBack(t *testing.T) {
	withData(t, func(d *dataFixture) {
		d.release("half", 15*time.Second)
		d.whileStopped(func() { d.release("1", 5*time.Second) })
		d.advance(30 * time.Second)
		require.Regexp(d, `data\.copy-.*because the pod was stopped.*go back to it by hand`, d.status().Rollback.Next)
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

func TestReleaseThatReturnsByItselfKeepsTheGoodDataButIsHeld(t *testing.T) {
	needs.Long(t)
	withData(t, func(d *dataFixture) {
		d.release("half", failureTime)
		d.beginOutage()
		for end := time.Now().Add(time.Hour); d.status().Rollback.State == "Restored" && time.Now().Before(end); {
			d.advance(time.Second)
		}
		require.NoError(d, os.Remove(filepath.Join(d.cfg.RootDirectory, "outage")))
		d.advance(5 * time.Minute)
		d.expectData(isHeld, "Bound=half, Copy=1, Displaced=half")
		require.Contains(d, d.status().Message, "because the release has returned after an earlier restore")
	})
}

func TestCopyCanBeDeletedOnlyWhenNoRollbackRestoresIt(t *testing.T) {
	needs.Long(t)
	withData(t, func(d *dataFixture) {
		d.release("half", 15*time.Second)
		list, err := d.a.Claims(d.Context(), false)
		require.NoError(d, err)
		key := types.NamespacedName{Namespace: d.web.Namespace, Name: list.Items[1].Name}
		require.ErrorContains(d, d.a.DeleteClaim(d.Context(), key), "may still restore this copy")

		d.advance(failureTime)
		key.Name = claims.DisplacedBy(key.Name)
		require.Contains(d, d.status().Message, key.Name)
		require.NoError(d, d.a.DeleteClaim(d.Context(), key))
		d.advance(time.Second)
		d.expectData(apps.ReasonRolledBack, "Bound=1")
		require.NotContains(d, d.status().Message, key.Name)
	})
}

func TestNewBuildGetsACopyOnlyIfItsTagIsFollowed(t *testing.T) {
	needs.Long(t)
	t.Run("followed", func(t *testing.T) {
		withData(t, func(d *dataFixture) {
			d.web.Annotations[apps.FollowTagsAnnotation] = rarely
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
			_, err := d.a.RestartWorkload(d.Context(), "Deployment", d.web.Namespace, "web")
			require.NoError(d, err)
			d.advance(time.Minute)
			d.expectData(apps.ReasonAvailable, "Bound=1")
			require.Contains(d, d.status().Rollback.Next, "was not copied, because a new build of the same tag has started")
			rollouts, err := d.a.Rollouts(d.Context(), false)
			require.NoError(d, err)
			require.Contains(d, rollouts.Items[0].Warning, "was not copied")
			require.Len(d, d.eventsWithReason("web", "ClaimCopyFailed"), 1)
		})
	})
}
