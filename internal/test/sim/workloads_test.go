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
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager/workload"
)

// longUp is for how long a container has to be up before its pod surely counts as available to the
// agent, whose news of it may be late.
const longUp = 90 * time.Second

// workloads are a Deployment, a Job and a CronJob whose author edits them at any moment. They draw
// from a source of their own, and only some histories have them, so that the others are what they
// were.
type workloads struct {
	w   *world
	rng *rand.Rand

	web     *appsv1.Deployment
	fill    *batchv1.Job
	nightly *batchv1.CronJob
	gone    bool
	known   string // the image of the Job as the agent knows it

	// down are the pods of the Deployment that an update took down and that are not back, by name.
	down map[string]bool
	// spoiled has the pods that were once available, and says whether a bad version started in them last.
	spoiled map[string]bool
	// goodSurge says that the surge pod last started a good version, so it can stand in for another pod.
	goodSurge bool
	// rolledBack says that the status of the Deployment shows a rollback.
	rolledBack bool
	// complete are the Jobs whose end is in the state file, by the program of their pods.
	complete map[string]bool
	// lost is when the state file was lost last. The pods that run then come to the newest version as
	// they are adopted.
	lost  moment
	edits int
}

// TestWorkloads runs histories in which a Deployment is rolled out and Jobs run, with edits, kills and
// reboots at any moment. An update never takes down more pods than may be unavailable, and a
// Job that is complete never runs again. See TestSimulator.
func TestWorkloads(t *testing.T) {
	playHistories(t, defaultSeeds/2, withWorkloads)
}

func withWorkloads(w *world, seed uint64) { w.workloads = newWorkloads(w, seed) }

func newWorkloads(w *world, seed uint64) *workloads {
	u := &workloads{
		w: w, rng: rand.New(rand.NewPCG(seed, 0x2026)), //nolint:gosec // a history has to be repeatable
		down: map[string]bool{}, spoiled: map[string]bool{}, complete: map[string]bool{},
	}
	unavailable := intstr.FromInt32(u.rng.Int32N(3))
	u.web = &appsv1.Deployment{ObjectMeta: fileMeta("web"), Spec: appsv1.DeploymentSpec{
		Replicas: new(2 + u.rng.Int32N(3)), Template: u.template("good-1", "forever"), MinReadySeconds: u.rng.Int32N(2) * 5,
		Strategy: appsv1.DeploymentStrategy{Type: appsv1.RollingUpdateDeploymentStrategyType, RollingUpdate: &appsv1.RollingUpdateDeployment{MaxUnavailable: &unavailable}},
	}}
	u.web.Spec.ProgressDeadlineSeconds = new(int32(60))
	u.web.Spec.Template.Spec.HostNetwork = u.rng.IntN(3) == 0 // no surge pod
	u.web.Spec.Template.Spec.Containers[0].ReadinessProbe = &corev1.Probe{
		ProbeHandler: corev1.ProbeHandler{TCPSocket: &corev1.TCPSocketAction{Port: intstr.FromInt32(80)}}, FailureThreshold: 2,
	}
	u.fill = &batchv1.Job{ObjectMeta: fileMeta("fill")}
	u.nightly = &batchv1.CronJob{ObjectMeta: fileMeta("nightly"), Spec: batchv1.CronJobSpec{
		Schedule: "*/7 * * * *", ConcurrencyPolicy: batchv1.ForbidConcurrent, JobTemplate: batchv1.JobTemplateSpec{Spec: u.job("nightly")},
	}}
	u.fill.Spec = u.job("fill-0")
	return u
}

func (u *workloads) template(image string, program ...string) corev1.PodTemplateSpec {
	return corev1.PodTemplateSpec{Spec: corev1.PodSpec{
		TerminationGracePeriodSeconds: new(int64(5)), Containers: []corev1.Container{{Name: "main", Image: image, Args: program}},
	}}
}

// job returns a Job whose pods may fail first. Its image names it.
func (u *workloads) job(name string) batchv1.JobSpec {
	program := [][]string{{"5s:0"}, {"40s:0"}, {"2s:1", "3s:0"}}[u.rng.IntN(3)]
	t := u.template("good-"+name, program...)
	t.Spec.RestartPolicy = []corev1.RestartPolicy{corev1.RestartPolicyNever, corev1.RestartPolicyOnFailure}[u.rng.IntN(2)]
	return batchv1.JobSpec{Template: t, Completions: new(1 + u.rng.Int32N(3)), Parallelism: new(1 + u.rng.Int32N(2)), BackoffLimit: new(int32(2))}
}

// start lets the author edit until the last fault.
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
	u.web, u.fill = u.web.DeepCopy(), u.fill.DeepCopy()
	c := &u.web.Spec.Template.Spec.Containers[0]
	switch u.rng.IntN(11) {
	case 8, 9, 10:
		u.badDay()
	case 0, 1, 2:
		c.Image = []string{"good-1", "good-2", "good-3", "slow-4", "bad-5"}[u.rng.IntN(5)]
	case 3:
		c.Args = [][]string{{"forever"}, {"forever~3s"}, {"forever~1s=0"}}[u.rng.IntN(3)]
	case 4:
		u.web.Spec.Replicas = new(u.rng.Int32N(6))
	case 5:
		u.fill.Spec = u.job(fmt.Sprintf("fill-%d", u.edits))
	case 6:
		u.web.Spec.Paused = !u.web.Spec.Paused
	default:
		u.web.Spec.Template.Labels = map[string]string{"edit": strconv.Itoa(u.edits)}
	}
	u.tell()
}

func (u *workloads) tell() {
	c := &u.web.Spec.Template.Spec.Containers[0]
	u.w.logf("Deployment web is wanted: %d of %s %v paused=%t; Job %s", *u.web.Spec.Replicas, c.Image, c.Args, u.web.Spec.Paused, programOf(&u.fill.Spec.Template.Spec))
	u.w.user.tell()
}

// heal makes them ones that can come to rest.
func (u *workloads) heal() {
	if u == nil {
		return
	}
	u.web = u.web.DeepCopy()
	u.web.Spec.Paused, u.web.Spec.Template.Spec.Containers[0].Image = false, "good-9"
	u.tell()
	// A fault that outlasts the edit, such as a call that an outage cut off, can make this rollout miss its deadline.
	// The rollback is then correct, and the author applies another version.
	troubled := func(uid types.UID) bool {
		p := u.w.truth.of(uid)
		return strings.HasPrefix(p.key.Name, "web-") && p.trouble > u.w.now
	}
	if slices.ContainsFunc(u.w.truth.order, troubled) {
		u.w.after(calmBound/3, func() {
			if u.rolledBack {
				u.web = u.web.DeepCopy()
				u.web.Spec.Template.Spec.Containers[0].Image = "good-10"
				u.tell()
			}
		})
	}
}

// remove takes them away.
func (u *workloads) remove() {
	if u != nil {
		u.gone = true
		u.w.user.tell()
	}
}

// deliver are the workloads as they are read.
func (u *workloads) deliver() []apps.Object {
	if u == nil || u.gone {
		return nil
	}
	u.known = programOf(&u.fill.Spec.Template.Spec)
	return []apps.Object{
		apis.DefaultWorkload[apps.Object](u.nightly), apis.DefaultWorkload[apps.Object](u.web), apis.DefaultWorkload[apps.Object](u.fill),
	}
}

// shown notes which Jobs are complete, if that is stored.
func (u *workloads) shown(list []workload.Progress) {
	if u == nil {
		return
	}
	for _, v := range list {
		u.w.logf("%s: %s: %s", v.Key, v.Status.Reason, v.Status.Message)
		if v.Key.Kind == "Deployment" {
			u.noteGoodPods(&v.Status)
			u.rolledBack = v.Status.Reason == apps.ReasonRolledBack
		}
		state := string(u.w.disk.notes[executor.NoteWorkload][v.Key.String()]) // on a full disk, that of an earlier run
		stored := strings.Contains(state, "Completed") && strings.Contains(state, strconv.Quote(u.known))
		if v.Key.Kind == "Job" && v.Status.Reason == "Completed" && stored {
			u.complete[u.known] = true
		}
	}
}

func (u *workloads) stateLost() {
	if u != nil {
		u.complete, u.lost = map[string]bool{}, u.w.now
		clear(u.spoiled)
	}
}

func programOf(spec *corev1.PodSpec) string { return spec.Containers[0].Image }

// begins notes that a container runs.
func (u *workloads) begins(c *container) {
	if u == nil {
		return
	}
	if u.complete[c.spec.Image] && !c.intruder {
		u.w.violate("INV-3", "%s of the Job with %s runs, which is complete", c.uid, c.spec.Image)
	}
	delete(u.down, c.key.Name)
	u.w.failIfHopeless(c)
	u.checkSpread(c)
}

// stops notes that the agent ends a container. Where that is for an update, no more pods may be down
// for one than may be unavailable.
func (u *workloads) stops(c *container) {
	if u == nil || !c.alive || c.intruder || !strings.HasPrefix(c.key.Name, "web-") || u.gone || hopeless(c.spec.Image) {
		return
	}
	if box := u.w.machine.sandbox(c.SandboxID); box == nil || !box.Ready || c.run.judged.Readiness != pod.Passed {
		return // it is down already
	}
	if a := u.w.agent; a != nil {
		if k := a.workers[c.uid]; k != nil && !k.deleting && programOf(&k.pod().Spec) == c.spec.Image {
			return // no update: a duplicate container or sandbox is removed
		}
	}
	next := &u.web.Spec.Template.Spec.Containers[0]
	if c.spec.Image == next.Image && slices.Equal(c.spec.Args, next.Args) || u.w.now-c.run.began < longUp {
		return
	}
	tooMany := func(name string, _ bool) bool { return int32(name[len("web-")]-'0') >= *u.web.Spec.Replicas }
	if maps.DeleteFunc(u.down, tooMany); tooMany(c.key.Name, true) {
		return
	}
	if u.lost > 0 && u.w.now-u.lost < 10*time.Minute {
		return
	}
	u.down[c.key.Name] = true
	if limit := max(1, u.web.Spec.Strategy.RollingUpdate.MaxUnavailable.IntValue()); len(u.down) > limit {
		u.w.violate("maxUnavailable", "an update took down %v, and %d may be unavailable", slices.Sorted(maps.Keys(u.down)), limit)
	}
}

// owns reports whether a pod is one that a workload has.
func (u *workloads) owns(key types.NamespacedName) bool {
	return u != nil && !u.gone && (strings.HasPrefix(key.Name, "web-") || strings.HasPrefix(key.Name, "fill-") || strings.HasPrefix(key.Name, "nightly-"))
}

// goals checks that the newest versions are at work, and that Jobs have ended.
func (u *workloads) goals() {
	if u == nil {
		return
	}
	running := 0
	for _, k := range u.w.agent.currents() {
		if strings.HasPrefix(k.pod().Name, "web-") {
			running++
			if image := programOf(&k.pod().Spec); image != programOf(&u.web.Spec.Template.Spec) {
				u.w.violate("INV-22", "%s has %s after everything has settled", k.pod().Name, image)
			}
			u.w.goal(k)
		}
	}
	if running != int(*u.web.Spec.Replicas) {
		u.w.violate("INV-22", "there are %d pods of the Deployment, which wants %d", running, *u.web.Spec.Replicas)
	}
	if state := string(u.w.disk.notes[executor.NoteWorkload]["job/fill"]); !strings.Contains(state, "result") {
		u.w.violate("INV-22", "the Job has not ended: %s", state)
	}
	if state := string(u.w.disk.notes[executor.NoteWorkload]["cronjob/nightly"]); !strings.Contains(state, "scheduled") && len(u.w.jumps) == 0 {
		u.w.violate("INV-22", "the CronJob has never run: %s", state)
	}
}
