package agent

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// dataFixture runs web as a database on the claim data, which the annotation rollback-volume names. The file "schema" has the tag
// of the last image that has migrated the claim.
//
//	db:1             serves only its own schema
//	db:2             migrates for 12 seconds, and then serves
//	db:half, db:fix  migrate for 20 seconds, and then crash
//	db:3             the same as db:2
//	db:slow          migrates for ever
//
// Any image only waits if its command is sleep infinity. Every other container crashes during an outage.
// A serving image creates the file that the readiness probe tests.
type dataFixture struct {
	*rolloutFixture
	claim string // the name of the claim
}

// migrateOnly is an argument with which an image of the fixture migrates at once, and exits.
const migrateOnly = "--migrate-only"

// halfBuild is a build of db:1 that behaves like db:half.
var halfBuild = "db:1@sha256:" + strings.Repeat("2", 64)

func withData(t *testing.T, test func(d *dataFixture)) {
	t.Helper()
	d := &dataFixture{claim: "data"}
	programs := map[string]fakecri.Program{
		"db:1": d.database("1", 0), "db:2": d.database("2", 12*time.Second), "db:3": d.database("3", 12*time.Second),
		"db:slow": d.database("slow", 24*time.Hour),
		"db:half": d.database("half", 20*time.Second), "db:fix": d.database("fix", 20*time.Second), halfBuild: d.database("half", 20*time.Second),
	}
	withRolloutsOf(t, 1, programs, func(r *rolloutFixture) {
		d.rolloutFixture = r
		r.mountClaim("data")
		metav1.SetMetaDataAnnotation(&r.web.ObjectMeta, pod.RollbackVolumeAnnotation, "data")
		r.web.Spec.Template.Spec.TerminationGracePeriodSeconds = new(int64(1))
		r.mainContainer().ReadinessProbe = dataProbe()
		d.release("1", 15*time.Second)
		d.expectData(apps.ReasonAvailable, "Bound=1")
		test(d)
	})
}

func dataProbe() *corev1.Probe {
	isReady := &corev1.ExecAction{Command: []string{"test", "-e", "/data/ready"}}
	return &corev1.Probe{Exec: isReady, PeriodSeconds: 5}
}

// idle is a program that waits until it is stopped.
func idle(ctx context.Context, p *fakecri.Process) int {
	select {
	case <-ctx.Done():
	case <-p.Terminated():
	}
	return 0
}

func (d *dataFixture) path(elements ...string) string {
	return filepath.Join(d.cfg.RootDirectory, "claims", d.web.Namespace, filepath.Join(elements...))
}

func (d *dataFixture) database(tag string, migration time.Duration) fakecri.Program {
	return func(ctx context.Context, p *fakecri.Process) int {
		if slices.Contains(p.Command, "infinity") {
			return idle(ctx, p)
		}
		defer time.Sleep(time.Millisecond) // no exit in the virtual instant of the start; see succeedSoon
		schema, ready := d.path(d.claim, "schema"), d.path(d.claim, "ready")
		found, err := os.ReadFile(schema)
		if tag == "1" && err == nil && string(found) != tag || d.hasOutage() || d.storeSchema(tag) != nil {
			return 1
		}
		if slices.Contains(p.Command, migrateOnly) {
			return 0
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

// storeSchema writes the schema, and so changes data.
func (d *dataFixture) storeSchema(schema string) error {
	d.dataChecker.changeFile()
	return os.WriteFile(d.path(d.claim, "schema"), []byte(schema), 0o600)
}

func (d *dataFixture) hasOutage() bool {
	_, err := os.Stat(filepath.Join(d.cfg.RootDirectory, "outage"))
	return err == nil
}

func (d *dataFixture) beginOutage() {
	require.NoError(d, os.WriteFile(filepath.Join(d.cfg.RootDirectory, "outage"), nil, 0o600))
}

func (d *dataFixture) endOutage() {
	require.NoError(d, os.Remove(filepath.Join(d.cfg.RootDirectory, "outage")))
}

// failAfterServing releases db:2, which serves and then crashes until it has failed.
func (d *dataFixture) failAfterServing() {
	d.release("2", 30*time.Second)
	require.Equal(d, 1, d.status().Ready)
	d.beginOutage()
	d.advance(failureTime)
	d.expectData(isHeld, "Bound=2, Copy=1")
	d.endOutage()
}

// passTrial releases an image, and waits until its trial is over.
func (d *dataFixture) passTrial(tag string) {
	d.release(tag, 11*time.Minute)
	require.Equal(d, "Settled", d.status().Rollback.State)
}

func (d *dataFixture) writeSchema(schema string) {
	require.NoError(d, d.storeSchema(schema))
}

func (d *dataFixture) restartWorkload(wait time.Duration) {
	_, err := d.a.RestartWorkload(d.Context(), "Deployment", d.web.Namespace, d.web.Name)
	require.NoError(d, err)
	d.advance(wait)
}

func (d *dataFixture) release(tag string, wait time.Duration) {
	d.mainContainer().Image = "db:" + tag
	d.applyFor(wait)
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

// addHook declares a pre-upgrade hook that mounts the claim.
func (d *dataFixture) addHook(readOnly bool) {
	d.addJob("tool:1", "1", readOnly, map[string]string{"helm.sh/hook": "pre-install,pre-upgrade", pod.OriginAnnotation: pod.Origin(d.web)})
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
