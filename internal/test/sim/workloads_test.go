package sim

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/agent/executor"
	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

// availableAfter is the uptime after which the agent certainly considers a pod available, even with a stale status.
const availableAfter = 90 * time.Second

// workloads models a user who edits a Deployment, a Job and a CronJob at random times. It has its own random source, so
// that it does not affect other simulations.
type workloads struct {
	w   *simulation
	rng *rand.Rand

	web       *appsv1.Deployment
	oneOffJob *batchv1.Job
	nightly   *batchv1.CronJob
	removed   bool
	jobImage  string // the Job's last delivered image

	// down holds the names of the Deployment's pods that an update stopped and that have not restarted.
	down map[string]bool
	// updatedWhileUnready holds the IDs of the containers that were not ready when the update of their pod began.
	updatedWhileUnready []string
	// runsBadVersion has an entry for each pod that was once available: true if it last started a bad version.
	runsBadVersion map[string]bool
	// surgePodHealthy is set if the surge pod last started a good version, so it can stand in for another pod.
	surgePodHealthy bool
	// rolledBack is set if the Deployment's status reports a rollback.
	rolledBack bool
	// complete holds the Jobs whose completion is in the state file, by image.
	complete map[string]bool
	// stateLostAt is when the state file was last lost. Running pods are then updated to the newest version on adoption.
	stateLostAt simTime
	edits       int
}

// TestWorkloads rolls out a Deployment and runs Jobs, with random edits, kills and reboots. An update never exceeds
// maxUnavailable, and a completed Job never runs again. See TestSimulator.
func TestWorkloads(t *testing.T) {
	runSeeds(t, defaultSeeds/2, withWorkloads)
	runSeed(t, t.Name(), 31045, withWorkloads) // a restart fails to start, and is repeated after a reboot
}

func withWorkloads(w *simulation, seed uint64) { w.workloads = newWorkloads(w, seed) }

func newWorkloads(w *simulation, seed uint64) *workloads {
	u := &workloads{
		w: w, rng: rand.New(rand.NewPCG(seed, 0x2026)),
		down: map[string]bool{}, runsBadVersion: map[string]bool{}, complete: map[string]bool{},
	}
	unavailable := intstr.FromInt32(u.rng.Int32N(3))
	u.web = &appsv1.Deployment{ObjectMeta: fileMeta("web"), Spec: appsv1.DeploymentSpec{
		Replicas: new(2 + u.rng.Int32N(3)), Template: u.template("good-1", "forever"), MinReadySeconds: u.rng.Int32N(2) * 5,
		Strategy: appsv1.DeploymentStrategy{Type: appsv1.RollingUpdateDeploymentStrategyType, RollingUpdate: &appsv1.RollingUpdateDeployment{MaxUnavailable: &unavailable}},
	}}
	u.web.Spec.ProgressDeadlineSeconds = new(int32(60))
	u.web.Spec.Template.Spec.HostNetwork = u.rng.IntN(3) == 0 // no surge pod
	u.web.Spec.Template.Spec.Containers[0].ReadinessProbe = &corev1.Probe{
		TCPSocket: &corev1.TCPSocketAction{Port: intstr.FromInt32(80)}, FailureThreshold: 2,
	}
	u.oneOffJob = &batchv1.Job{ObjectMeta: fileMeta("export")}
	u.nightly = &batchv1.CronJob{ObjectMeta: fileMeta("nightly"), Spec: batchv1.CronJobSpec{
		Schedule: "*/7 * * * *", ConcurrencyPolicy: batchv1.ForbidConcurrent, JobTemplate: batchv1.JobTemplateSpec{Spec: u.job("nightly")},
	}}
	u.oneOffJob.Spec = u.job("export-0")
	return u
}

func (u *workloads) template(image string, script ...string) corev1.PodTemplateSpec {
	return corev1.PodTemplateSpec{Spec: corev1.PodSpec{
		TerminationGracePeriodSeconds: new(int64(5)), Containers: []corev1.Container{{Name: "main", Image: image, Args: script}},
	}}
}

// job returns a Job whose pods may fail first. Its image identifies it.
func (u *workloads) job(name string) batchv1.JobSpec {
	script := [][]string{{"5s:0"}, {"40s:0"}, {"2s:1", "3s:0"}}[u.rng.IntN(3)]
	t := u.template("good-"+name, script...)
	t.Spec.RestartPolicy = []corev1.RestartPolicy{corev1.RestartPolicyNever, corev1.RestartPolicyOnFailure}[u.rng.IntN(2)]
	return batchv1.JobSpec{Template: t, Completions: new(1 + u.rng.Int32N(3)), Parallelism: new(1 + u.rng.Int32N(2)), BackoffLimit: new(int32(2))}
}

// start schedules random edits until fault injection stops.
func (u *workloads) start() {
	if u == nil {
		return
	}
	u.w.after(time.Duration(u.rng.Int64N(int64(3*time.Minute))), func() {
		if u.w.chaos.on {
			u.edit()
			u.start()
		}
	})
}

func (u *workloads) edit() {
	u.edits++
	u.web, u.oneOffJob = u.web.DeepCopy(), u.oneOffJob.DeepCopy()
	c := &u.web.Spec.Template.Spec.Containers[0]
	switch u.rng.IntN(11) {
	case 8, 9, 10:
		u.applyBadVersion()
	case 0, 1, 2:
		c.Image = []string{"good-1", "good-2", "good-3", "slow-4", "bad-5"}[u.rng.IntN(5)]
	case 3:
		c.Args = [][]string{{"forever"}, {"forever~3s"}, {"forever~1s=0"}}[u.rng.IntN(3)]
	case 4:
		u.web.Spec.Replicas = new(u.rng.Int32N(6))
	case 5:
		u.oneOffJob.Spec = u.job(fmt.Sprintf("export-%d", u.edits))
	case 6:
		u.web.Spec.Paused = !u.web.Spec.Paused
	default:
		u.web.Spec.Template.Labels = map[string]string{"edit": strconv.Itoa(u.edits)}
	}
	u.apply()
}

func (u *workloads) apply() {
	c := &u.web.Spec.Template.Spec.Containers[0]
	u.w.logf("Deployment web is applied: %d of %s %v paused=%t; Job %s", *u.web.Spec.Replicas, c.Image, c.Args, u.web.Spec.Paused, imageOf(&u.oneOffJob.Spec.Template.Spec))
	u.w.user.notifyAgent()
}

// fixManifests unpauses the Deployment and gives it a working image, so that it can converge.
func (u *workloads) fixManifests() {
	if u == nil {
		return
	}
	u.web = u.web.DeepCopy()
	u.web.Spec.Paused, u.web.Spec.Template.Spec.Containers[0].Image = false, "good-9"
	u.apply()
	// A fault that outlasts the edit, such as a call that an outage cut off, can make this rollout miss its deadline.
	// The rollback is then correct, and the user applies another version.
	hasActiveFault := func(uid types.UID) bool {
		p := u.w.oracle.pod(uid)
		return strings.HasPrefix(p.key.Name, "web-") && p.faultsUntil > u.w.now
	}
	if slices.ContainsFunc(u.w.oracle.order, hasActiveFault) {
		u.w.after(convergenceBound/3, func() {
			if u.rolledBack {
				u.web = u.web.DeepCopy()
				u.web.Spec.Template.Spec.Containers[0].Image = "good-10"
				u.apply()
			}
		})
	}
}

// remove deletes all workload manifests.
func (u *workloads) remove() {
	if u != nil {
		u.removed = true
		u.w.user.notifyAgent()
	}
}

// deliverManifests returns the defaulted workloads, as the source does.
func (u *workloads) deliverManifests() []apps.Object {
	if u == nil || u.removed {
		return nil
	}
	u.jobImage = imageOf(&u.oneOffJob.Spec.Template.Spec)
	return []apps.Object{
		apis.DefaultWorkload[apps.Object](u.nightly), apis.DefaultWorkload[apps.Object](u.web), apis.DefaultWorkload[apps.Object](u.oneOffJob),
	}
}

// onStatus records the Deployment's status, and the Jobs whose completion is stored.
func (u *workloads) onStatus(list []workload.Progress) {
	if u == nil {
		return
	}
	for _, v := range list {
		u.w.logf("%s: %s: %s", v.Key, v.Status.Reason, v.Status.Message)
		if v.Key.Kind == "Deployment" {
			u.recordGoodPods(&v.Status)
			u.rolledBack = v.Status.Reason == apps.ReasonRolledBack
		}
		state := string(u.w.disk.entries[executor.WorkloadCollection][v.Key.String()]) // on a full disk, that of an earlier run
		stored := strings.Contains(state, "Completed") && strings.Contains(state, strconv.Quote(u.jobImage))
		if v.Key.Kind == "Job" && v.Status.Reason == "Completed" && stored {
			u.complete[u.jobImage] = true
		}
	}
}

func (u *workloads) stateLost() {
	if u != nil {
		u.complete, u.stateLostAt = map[string]bool{}, u.w.now
		clear(u.runsBadVersion)
	}
}

func imageOf(spec *corev1.PodSpec) string { return spec.Containers[0].Image }

// onStart checks a started container: a completed Job must not run, and a bad version must not spread.
func (u *workloads) onStart(c *container) {
	if u == nil {
		return
	}
	if u.complete[c.spec.Image] && !c.createdExternally {
		u.w.violate("INV-3", "pod %s runs although the Job with image %s has completed", c.uid, c.spec.Image)
	}
	delete(u.down, c.key.Name)
	u.w.failIfBroken(c)
	u.checkBadVersionLimit(c)
}

func (u *workloads) onEvent(e podmanager.RecordEvent) {
	if u == nil || e.Reason != "InPlaceUpdate" {
		return
	}
	instance := u.w.agent.manager.Pods.Instances[e.Object.UID]
	if instance == nil {
		return
	}
	for _, c := range u.w.chaos.runningContainers() {
		switch {
		case c.uid != e.Object.UID:
		case c.spec.Image == imageOf(&instance.Pod.Spec): // the update is withdrawn
			u.updatedWhileUnready = slices.DeleteFunc(u.updatedWhileUnready, func(id string) bool { return id == c.ID })
		case c.run.probeResults.Readiness == pod.Failed:
			u.updatedWhileUnready = append(u.updatedWhileUnready, c.ID)
		}
	}
}

// onStop checks that stopping a container for an update does not exceed maxUnavailable.
func (u *workloads) onStop(c *container) {
	if u == nil || !c.alive || c.createdExternally || !strings.HasPrefix(c.key.Name, "web-") || u.removed || neverReady(c.spec.Image) {
		return
	}
	if sb := u.w.node.sandbox(c.SandboxID); sb == nil || !sb.Ready || c.run.probeResults.Readiness != pod.Passed {
		return // it is down already
	}
	if u.w.exempts(limitRecoveryDuringPull, slices.Contains(u.updatedWhileUnready, c.ID)) {
		return
	}
	if a := u.w.agent; a != nil {
		if k := a.workers[c.uid]; k != nil && !k.deleting && imageOf(&k.pod().Spec) == c.spec.Image {
			return // no update: a duplicate container or sandbox is removed
		}
	}
	next := &u.web.Spec.Template.Spec.Containers[0]
	if c.spec.Image == next.Image && slices.Equal(c.spec.Args, next.Args) || u.w.now-c.run.startedAt < availableAfter {
		return
	}
	tooMany := func(name string, _ bool) bool { return int32(name[len("web-")]-'0') >= *u.web.Spec.Replicas }
	maps.DeleteFunc(u.down, tooMany)
	if tooMany(c.key.Name, true) {
		return
	}
	if u.stateLostAt > 0 && u.w.now-u.stateLostAt < 10*time.Minute {
		return
	}
	u.down[c.key.Name] = true
	if limit := max(1, u.web.Spec.Strategy.RollingUpdate.MaxUnavailable.IntValue()); len(u.down) > limit {
		u.w.violate("maxUnavailable", "an update stopped %v, but maxUnavailable is %d", slices.Sorted(maps.Keys(u.down)), limit)
	}
}

// owns reports whether a pod belongs to a workload.
func (u *workloads) owns(key types.NamespacedName) bool {
	return u != nil && !u.removed && (strings.HasPrefix(key.Name, "web-") || strings.HasPrefix(key.Name, "export-") || strings.HasPrefix(key.Name, "nightly-"))
}

// checkConverged checks that the Deployment runs its newest version, the Job has finished and the CronJob has run.
func (u *workloads) checkConverged() {
	if u == nil {
		return
	}
	running := 0
	for _, k := range u.w.agent.activeWorkers() {
		if strings.HasPrefix(k.pod().Name, "web-") {
			running++
			if text := containerMismatch(&k.pod().Spec.Containers[0], &u.web.Spec.Template.Spec.Containers[0]); text != "" {
				u.w.violate("INV-22", "%s differs from its template after everything has settled: %s", k.pod().Name, text)
			}
			u.w.checkPodConverged(k)
		}
	}
	if running != int(*u.web.Spec.Replicas) {
		u.w.violate("INV-22", "the Deployment has %d pods, want %d", running, *u.web.Spec.Replicas)
	}
	if state := string(u.w.disk.entries[executor.WorkloadCollection]["job/export"]); !strings.Contains(state, "result") {
		u.w.violate("INV-22", "the Job has not finished: %s", state)
	}
	if state := string(u.w.disk.entries[executor.WorkloadCollection]["cronjob/nightly"]); !strings.Contains(state, "scheduled") && len(u.w.clockSteps) == 0 {
		u.w.violate("INV-22", "the CronJob has never run: %s", state)
	}
}
