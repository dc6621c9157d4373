package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
)

// TestUpdates updates a Deployment and a StatefulSet on a small node. Each round starts with all pods serving, mixes
// edits with faults, waits with the last edit still applied, and then reverts or fixes it. See TestSimulator.
func TestUpdates(t *testing.T) {
	needs.Long(t)
	runSeeds(t, defaultSeeds/2, withUpdates(t))
	runSeed(t, t.Name(), 1065, withUpdates(t))
	// Node pressure refuses a replacement while another pod waits for resources.
	runSeed(t, t.Name(), 128, withUpdates(t))
	runSeed(t, t.Name(), 712653243, withUpdates(t))
	// A reboot interrupts an image that may have migrated data, and the next version cannot start.
	runSeed(t, t.Name(), 712653447, withUpdates(t))
	// A scale-down deletes a pod before the agent has seen its third crash.
	runSeed(t, t.Name(), 17916480, withUpdates(t))
	// The third crash comes while a scale-down is deleting the pod.
	runSeed(t, t.Name(), 109380191, withUpdates(t))
	// A revert needs an image that was pulled for an earlier update, and has been collected since.
	runSeed(t, t.Name(), 17916543, withUpdates(t))
	runSeed(t, t.Name(), 17916438, withUpdates(t))
	// The crashes in a retry do not count while the database is starting, so the retry lasts until its progress deadline.
	runSeed(t, t.Name(), 17916511, withUpdates(t))
	// Two pods have an image when it fails, and the second pod is stored again for the check.
	runSeed(t, t.Name(), 978769322, withUpdates(t))
}

func withUpdates(t *testing.T) func(*simulation, uint64) {
	t.Helper()
	return func(w *simulation, _ uint64) { w.updates = newUpdates(w, t.TempDir()) }
}

const (
	rounds = 4
	// recoveryBound covers a call that hangs, and then the longest back-off or the delay before an evicted pod resumes.
	recoveryBound = 12 * time.Minute
	// revertBound covers stopping and starting pods, but no long back-off.
	revertBound = 45 * time.Second
	// retryBound covers a retry that misses its deadline of one minute, and the return to the good version.
	retryBound = time.Minute + revertBound
	// progressDeadline is the Deployment's. It ends a retry whose crashes do not count.
	progressDeadline = 150 * time.Second
	// The node has room for the largest good versions of all pods, but not also for "neighbor", a pod that competes for
	// CPU.
	nodeMilliCPU, baseMilliCPU, maxMilliCPU, maxReplicas = 4000, 300, 600, 4
)

// version holds the fields of a pod template that the user edits.
type version struct {
	image, label string
	milliCPU     int64
	// config and claim are declared beside the workload, unless they are named "missing".
	config, claim string
}

// neverServes reports whether an image never becomes available. A "delayed-crash" image becomes ready, but crashes
// within minReadySeconds.
func neverServes(image string) bool {
	return neverReady(image) || strings.HasPrefix(image, "delayed-crash")
}

// testWorkload is a workload of TestUpdates.
type testWorkload struct {
	name                             string
	stateful, probed, writesToVolume bool
	maxUnavailable                   int
	minReady                         time.Duration

	replicas int
	declared version
	// lastGood is the version that served when the round began. onlyBadVersions is set if no usable one was declared since.
	lastGood        version
	onlyBadVersions bool
	// startable is set if this round declared a version whose pods can start.
	startable bool
	// observed is the version that the agent read last, and releasedAt is when it first did.
	observed   version
	releasedAt simTime
	// minReplicas is the lowest number of replicas in this round, and observedReplicas the number that the agent read last.
	minReplicas, observedReplicas int
	observedImage                 string // likewise
	surgeSkipped                  bool
	// retryStartedAt is when the last retry of a bad version began, and retryEndsBy is when that retry must be over.
	retryStartedAt, retryEndsBy simTime
}

// updates models the user who edits the manifests of TestUpdates.
type updates struct {
	w                    *simulation
	node                 *objectNode
	checks               *updateChecks
	app, db              *testWorkload
	competingPodMilliCPU int64 // 0 for no neighbor
	// nodeMayBeFull is set if this round had a neighbor or a larger version, so that a surge pod may not fit.
	nodeMayBeFull bool
	edits         int
	removed       bool
}

func newUpdates(w *simulation, root string) *updates {
	w.objectNode = newObjectNode(w, root)
	u := &updates{w: w, node: w.objectNode}
	u.app, u.db, u.checks = u.newWorkload("app"), u.newWorkload("db"), newUpdateChecks(u)
	u.db.stateful, u.db.writesToVolume, u.db.maxUnavailable, u.db.replicas = true, true, 1, 1+w.rng.IntN(2)
	return u
}

func (u *updates) newWorkload(name string) *testWorkload {
	w := u.w
	return &testWorkload{
		name: name, probed: w.chance(0.6), writesToVolume: w.chance(0.3), maxUnavailable: pick(w, []int{0, 0, 1, 1, 2}),
		minReady: pick(w, []time.Duration{0, 12 * time.Second}), replicas: 1 + w.rng.IntN(maxReplicas),
		declared: version{image: "good-" + name, label: "first", milliCPU: baseMilliCPU, config: name, claim: name},
	}
}

func (u *updates) allWorkloads() []*testWorkload { return []*testWorkload{u.app, u.db} }

// awaitsListeners reports whether an open port takes the place of a workload's readiness probe.
func (u *updates) awaitsListeners(s *testWorkload) bool {
	return !s.probed && u.w.sockets == visibleSockets
}

// workloadOf returns the owner of a pod, or nil.
func (u *updates) workloadOf(podName string) *testWorkload {
	for _, s := range u.allWorkloads() {
		if strings.HasPrefix(podName, s.name+"-") {
			return s
		}
	}
	return nil
}

func (u *updates) runScenario() {
	w := u.w
	defer u.node.close()
	w.node.presentImages["good-cron"], w.node.presentImages["good-idle"] = true, true
	w.startAgent()
	w.run(3 * time.Minute)
	for range rounds {
		u.runRound()
	}
	u.removed = true
	w.user.notifyAgent()
	w.run(w.now + cleanupBound)
	w.checkNoLeaks()
}

func (u *updates) runRound() {
	w := u.w
	u.checks.checkAllServing()
	u.node.backupRestored = false
	u.nodeMayBeFull = u.app.declared.milliCPU > baseMilliCPU
	for _, s := range u.allWorkloads() {
		s.lastGood, s.onlyBadVersions, s.minReplicas, s.startable, s.surgeSkipped = s.declared, true, s.replicas, false, false
	}
	if w.chance(0.5) {
		u.node.backUp()
	}
	u.editUnderFaults()
	w.run(w.now + recoveryBound)
	u.checks.checkAvailability()
	u.repair()
	w.run(w.now + recoveryBound)
	u.checks.checkAllServing()
	if w.chance(0.3) && !u.node.backupStopsPods() {
		u.checks.checkUndisturbed(u.node.restoreBackup)
	}
}

// editUnderFaults interleaves edits and faults.
func (u *updates) editUnderFaults() {
	w, c := u.w, u.w.chaos
	c.on, c.callRate, c.eventRate = true, pick(w, []float64{0, 0, 0, 0.03}), pick(w, []float64{0, 0, 0.5, 1})
	edits := []func(*testWorkload){u.declareBadVersion, u.declareBadVersion, u.scale}
	if w.chance(0.5) {
		edits = append(edits, u.declareGoodVersion, u.declareGoodVersion)
	}
	faults := []func(){
		c.outage, c.outage, c.reboot, c.killRandomContainer, c.failProbes, c.crashKeepingState,
		u.node.evictSomePod, u.node.startRegistryOutage, u.garbageCollectImages, u.toggleCompetingPod, u.toggleCompetingPod,
	}
	if w.chance(0.2) {
		faults = append(faults, u.node.restoreBackup, u.node.backUp)
	}
	for range 3 + w.rng.IntN(12) {
		s := pick(w, []*testWorkload{u.app, u.app, u.db})
		if w.chance(0.45) {
			pick(w, edits)(s)
			u.apply(s)
		} else {
			pick(w, faults)()
		}
		w.run(w.now + w.between(0, pick(w, []time.Duration{8 * time.Second, time.Minute})))
	}
	c.on = false
	w.logf("fault injection has stopped")
}

func (u *updates) apply(s *testWorkload) {
	u.w.logf("%s is declared: %d of %+v, maxUnavailable %d", s.name, s.replicas, s.declared, s.maxUnavailable)
	u.w.user.notifyAgent()
}

func (u *updates) unique(prefix string) string {
	u.edits++
	return fmt.Sprintf("%s-%d", prefix, u.edits)
}

// randomGoodVersion returns the base version with harmless changes, of which some replace the pod.
func (u *updates) randomGoodVersion(s *testWorkload) version {
	w, v := u.w, s.lastGood
	if w.chance(0.7) {
		v.image = u.unique(pick(w, []string{"good", "good", "slow"}))
	}
	if w.chance(0.2) {
		v.label = u.unique("label")
	}
	if w.chance(0.3) {
		v.milliCPU = pick(w, []int64{baseMilliCPU, maxMilliCPU})
	}
	if w.chance(0.3) {
		v.config = u.unique("config")
	}
	if w.chance(0.2) && !s.stateful {
		v.claim = u.unique("claim")
	}
	return v
}

func (u *updates) declareGoodVersion(s *testWorkload) {
	s.declared, s.onlyBadVersions, s.startable = u.randomGoodVersion(s), false, true
}

// declareBadVersion declares a version that cannot start, cannot serve, or must be refused.
func (u *updates) declareBadVersion(s *testWorkload) {
	v := u.randomGoodVersion(s)
	switch n := u.w.rng.IntN(9); {
	case n == 0:
		v.image = u.unique("bad")
	case n == 1:
		v.milliCPU = nodeMilliCPU // only an empty node has room
	case n == 2:
		v.config = "missing"
	case n == 3:
		v.claim = "missing" // for the StatefulSet, a renamed template
	case n < 7 && (s.probed || u.awaitsListeners(s)):
		v.image = u.unique(pick(u.w, []string{"crash", "unready"}))
	default:
		v.image = u.unique("delayed-crash")
	}
	s.declared, s.startable = v, s.startable || neverServes(v.image)
}

func (u *updates) scale(s *testWorkload) {
	s.replicas = 1 + u.w.rng.IntN(maxReplicas)
	if s.stateful {
		s.replicas = min(s.replicas, 2)
	}
	s.minReplicas = min(s.minReplicas, s.replicas)
}

// toggleCompetingPod removes the neighbor, or adds one that takes most of the free CPU.
func (u *updates) toggleCompetingPod() {
	if u.competingPodMilliCPU > 0 {
		u.competingPodMilliCPU = 0
	} else {
		u.competingPodMilliCPU = max(0, nodeMilliCPU-u.checks.milliCPUExcept("neighbor")-pick(u.w, []int64{0, 100, baseMilliCPU}))
	}
	u.w.logf("the neighbor requests %dm", u.competingPodMilliCPU)
	u.w.user.notifyAgent()
}

func (u *updates) garbageCollectImages() {
	for _, image := range u.node.garbageCollectImages() {
		u.checks.checkImageUnneeded(image)
	}
}

// repair reverts the edits of the round, or declares a new good version.
func (u *updates) repair() {
	w := u.w
	u.garbageCollectImages()
	u.competingPodMilliCPU = 0
	for _, s := range u.allWorkloads() {
		if w.chance(0.4) {
			u.declareGoodVersion(s)
			s.declared.image = u.unique("good")
		} else {
			s.declared = s.lastGood
			if s.onlyBadVersions && !u.node.backupRestored {
				u.node.evictFailing(s)
				w.after(revertBound, func() { u.checks.checkReverted(s) })
			}
		}
		u.apply(s)
	}
}

func fileMeta(name string) metav1.ObjectMeta {
	return metav1.ObjectMeta{Namespace: "default", Name: name, Annotations: map[string]string{pod.SourceAnnotation: objects.FileSource}}
}

func plainTemplate(image string, milliCPU int64) corev1.PodTemplateSpec {
	requests := corev1.ResourceList{corev1.ResourceCPU: *resource.NewMilliQuantity(milliCPU, resource.DecimalSI)}
	return corev1.PodTemplateSpec{Spec: corev1.PodSpec{TerminationGracePeriodSeconds: new(int64(5)), Containers: []corev1.Container{{
		Name: "main", Image: image, ImagePullPolicy: corev1.PullIfNotPresent, Args: []string{"forever~3s"},
		Resources: corev1.ResourceRequirements{Requests: requests},
	}}}}
}

// manifests returns the workload and the objects of the declared version.
func (s *testWorkload) manifests() (workload apps.Object, data []objects.Object) {
	v := s.declared
	t := plainTemplate(v.image, v.milliCPU)
	t.Labels = map[string]string{"label": v.label}
	c := &t.Spec.Containers[0]
	c.EnvFrom = []corev1.EnvFromSource{{ConfigMapRef: &corev1.ConfigMapEnvSource{}}}
	c.EnvFrom[0].ConfigMapRef.Name = v.config
	c.VolumeMounts = []corev1.VolumeMount{{Name: v.claim, MountPath: "/data", ReadOnly: !s.writesToVolume}}
	if s.probed {
		c.ReadinessProbe = &corev1.Probe{PeriodSeconds: 5}
		c.ReadinessProbe.TCPSocket = &corev1.TCPSocketAction{Port: intstr.FromInt32(80)}
	}
	if v.config != "missing" {
		data = append(data, &corev1.ConfigMap{ObjectMeta: fileMeta(v.config)})
	}
	replicas, minReady := new(int32(s.replicas)), int32(s.minReady.Seconds())
	if s.stateful {
		return &appsv1.StatefulSet{ObjectMeta: fileMeta(s.name), Spec: appsv1.StatefulSetSpec{
			Replicas: replicas, Template: t, MinReadySeconds: minReady, Selector: &metav1.LabelSelector{},
			VolumeClaimTemplates: []corev1.PersistentVolumeClaim{{Name: v.claim}},
		}}, data
	}
	if v.claim != "missing" {
		data = append(data, &corev1.PersistentVolumeClaim{ObjectMeta: fileMeta(v.claim)})
	}
	t.Spec.Volumes = []corev1.Volume{{Name: v.claim}}
	t.Spec.Volumes[0].PersistentVolumeClaim = &corev1.PersistentVolumeClaimVolumeSource{ClaimName: v.claim}
	rolling := &appsv1.RollingUpdateDeployment{MaxUnavailable: new(intstr.FromInt32(int32(s.maxUnavailable)))}
	return &appsv1.Deployment{ObjectMeta: fileMeta(s.name), Spec: appsv1.DeploymentSpec{
		Replicas: replicas, Template: t, MinReadySeconds: minReady, ProgressDeadlineSeconds: new(int32(progressDeadline.Seconds())),
		Strategy: appsv1.DeploymentStrategy{RollingUpdate: rolling},
	}}, data
}

// deliverManifests adds the manifests to a set, and returns the objects that changed.
func (u *updates) deliverManifests(set *objects.Set) []objects.Ref {
	if u == nil || u.removed {
		return nil
	}
	cron, idle := &batchv1.CronJob{ObjectMeta: fileMeta("cron")}, &appsv1.Deployment{ObjectMeta: fileMeta("idle")}
	cron.Spec.Schedule, cron.Spec.JobTemplate.Spec.Template = "@yearly", plainTemplate("good-cron", 1)
	idle.Spec.Replicas, idle.Spec.Template = new(int32(0)), plainTemplate("good-idle", 1)
	set.Workloads = []apps.Object{apis.DefaultWorkload[apps.Object](cron), apis.DefaultWorkload[apps.Object](idle)}
	for _, s := range u.allWorkloads() {
		workload, data := s.manifests()
		set.Workloads, set.Objects = append(set.Workloads, apis.DefaultWorkload(workload)), append(set.Objects, data...)
		if !s.stateful || s.declared.claim == s.name {
			s.observedReplicas = s.replicas
			s.observedImage = s.declared.image
			if s.observed != s.declared {
				s.observed, s.releasedAt = s.declared, u.w.now
			}
		}
	}
	if u.competingPodMilliCPU > 0 || u.app.declared.milliCPU > baseMilliCPU || u.db.declared.milliCPU > maxMilliCPU {
		u.nodeMayBeFull = true
	}
	set.Pods = append(set.Pods, &corev1.Pod{ObjectMeta: fileMeta("resident"), Spec: plainTemplate("good-resident", 1).Spec})
	if u.competingPodMilliCPU > 0 {
		set.Pods = append(set.Pods, &corev1.Pod{ObjectMeta: fileMeta("neighbor"), Spec: plainTemplate("good-neighbor", u.competingPodMilliCPU).Spec})
	}
	return u.node.storeObjects(set)
}

func TestResizedPodStillCountsAsServing(t *testing.T) {
	failure, w := updateCase(t, (*updates).editAfterResize)("")
	require.Empty(t, failure, w.logTail())
}

// app-0 crashes just after app-1 is resized, and a new image follows within minReadySeconds.
func (u *updates) editAfterResize() {
	w, app := u.w, u.app
	app.replicas, app.probed, app.maxUnavailable, app.minReady = 2, true, 1, 12*time.Second
	w.startAgent()
	w.run(3 * time.Minute)
	app.declared.milliCPU = maxMilliCPU
	u.apply(app)
	w.run(w.now + time.Second)
	w.node.stallCalls("start container", 20*time.Second)
	w.node.exit(w.runningLocal("app-0", "main"), 1, "")
	w.run(w.now + 3*time.Second)
	app.declared.image = u.unique("good")
	u.apply(app)
	w.run(w.now + recoveryBound)
}
