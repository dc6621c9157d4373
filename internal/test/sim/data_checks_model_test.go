package sim

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

const (
	// outsideDatabase is the place of the data that programs change through a TCP connection. Every other place is a claim.
	outsideDatabase = "the database"
	// kernelTick is how far the time of a file can lag behind the wall clock.
	kernelTick = 10 * time.Millisecond
	// maxCheckTime is when the volume manager gives up a check.
	maxCheckTime = time.Minute
)

var errNoCounters = errors.New("cannot read the counters of the sandbox")

// changeModel models the data that programs change, and the events that keep an agent from ruling out a change. It has its own random
// source, so that it does not affect the other models.
type changeModel struct {
	w   *simulation
	rng *rand.Rand
	// changes has the changes by place. The claim of TestDataRollbacks is in claimModel instead.
	changes map[string][]*write
	// readingBuilds has the builds that leave that claim as it is, although claimModel lists each start as a write.
	readingBuilds map[string]bool
	// exposures has an entry for each container that was created, and for each image that a pod was given.
	exposures []*exposure
	// checkedAt is when the last check began that has found nothing.
	checkedAt map[podContainer]simTime
	// isSlow makes checks and readings of the counters take long, and failureRate makes them fail.
	isSlow      bool
	failureRate float64
	// onCheck is called when a check begins. It may be nil.
	onCheck func()
}

type podContainer struct {
	uid  types.UID
	name string
}

// exposure is a time in which an image may have had access to the data of a pod. It ends when another build starts in its place.
type exposure struct {
	podContainer
	podName, image     string
	build              string // "" for an image that a pod was given
	createdAt, endedAt simTime
	clockOffset        time.Duration // at createdAt
	// blindSpot names an event after which an agent cannot know that the image has changed nothing, or is "".
	blindSpot string
}

func newChangeModel(w *simulation, seed uint64) *changeModel {
	return &changeModel{
		w: w, rng: rand.New(rand.NewPCG(seed, 48)), changes: map[string][]*write{}, checkedAt: map[podContainer]simTime{},
		readingBuilds: map[string]bool{},
	}
}

// claimOf returns the place of a pod's data volume.
func (m *changeModel) claimOf(podName string) string {
	if r := m.w.releases; r != nil && r.app.kind == statefulSet {
		return dataVolume + "-" + podName
	}
	return dataVolume
}

// changesIn returns the changes that a place has now. A restore takes changes away.
func (m *changeModel) changesIn(place string) []*write {
	if m.w.claim != nil && place != outsideDatabase {
		onlyReads := func(x *write) bool { return x.c != nil && m.readingBuilds[x.c.build()] } // in a Job too
		return slices.DeleteFunc(slices.Clone(m.w.claim.dir.writes), onlyReads)
	}
	return m.changes[place]
}

// newWrite returns a change that happens now.
func (m *changeModel) newWrite(c *container) *write {
	return &write{c: c, at: m.w.now, fileTime: m.w.wall().Truncate(kernelTick)}
}

// change makes a running container change the data in a place. The database is out of reach once the sandbox has ended.
func (m *changeModel) change(c *container, place string) {
	if place == outsideDatabase {
		sb := m.w.node.sandbox(c.SandboxID)
		if sb == nil || !sb.Ready {
			return
		}
		sb.connections.Opened++
		sb.connections.Segments += 3
	}
	x := m.newWrite(c)
	m.w.logf("  %s changes %s", x, place)
	m.changes[place] = append(m.changes[place], x)
	for _, e := range m.exposures {
		if e.endedAt == 0 && e.build != "" && e.podName != c.key.Name && m.claimOf(e.podName) == place {
			e.blindSpot = cmp.Or(e.blindSpot, "another pod has written to the claim")
		}
	}
}

// hide records a blind spot for the containers that were created in a pod. An empty UID means all pods.
func (m *changeModel) hide(uid types.UID, blindSpot string) {
	for _, e := range m.exposures {
		if e.endedAt == 0 && e.build != "" && (uid == "" || e.uid == uid) {
			e.blindSpot = cmp.Or(e.blindSpot, blindSpot)
		}
	}
}

// findBlindSpot returns why an agent cannot know that a build has changed nothing, or "".
func (m *changeModel) findBlindSpot(image, build string) string {
	for _, e := range m.exposures {
		if e.endedAt == 0 && e.blindSpot != "" && (e.build == build || e.build == "" && e.image == image) {
			return e.podName + ": " + e.blindSpot
		}
	}
	return ""
}

func (m *changeModel) onCreate(c *container) {
	e := &exposure{
		podContainer: podContainer{c.uid, c.Name}, podName: c.key.Name, image: c.Image, build: c.build(),
		createdAt: m.w.now, clockOffset: m.w.clockOffset,
	}
	isFromFuture := func(x *write) bool { return x.fileTime.After(m.w.wall().Add(-kernelTick)) }
	if slices.ContainsFunc(m.changesIn(m.claimOf(c.key.Name)), isFromFuture) {
		e.blindSpot = "an earlier change has a later time"
	}
	m.exposures = append(m.exposures, e)
}

func (m *changeModel) onStart(c *container) {
	for _, e := range m.exposures {
		isSame := e.build == c.build() || e.build == "" && e.image == c.Image
		if e.endedAt == 0 && e.podName == c.key.Name && e.name == c.Name && !isSame {
			e.endedAt = m.w.now
		}
	}
}

// onPodAssigned records the images that a worker gets. It may start them at any time.
func (m *changeModel) onPodAssigned(p *corev1.Pod) {
	for _, c := range p.Spec.Containers {
		key := podContainer{p.UID, c.Name}
		isKnown := func(e *exposure) bool { return e.endedAt == 0 && e.podContainer == key && e.image == c.Image }
		if !slices.ContainsFunc(m.exposures, isKnown) {
			m.exposures = append(m.exposures, &exposure{podContainer: key, podName: p.Name, image: c.Image, createdAt: m.w.now})
		}
	}
}

// onPodDeleted records that the record of a pod is about to vanish. That also hides that an image has never started.
func (m *changeModel) onPodDeleted(p *corev1.Pod) {
	m.onPodAssigned(p)
	for _, e := range m.exposures {
		if e.endedAt == 0 && e.uid == p.UID {
			e.blindSpot = "the pod was deleted"
		}
	}
}

// onAgentKilled records the pods for which the agent may lose a reading of the counters.
func (m *changeModel) onAgentKilled(a *agent) {
	for uid, k := range a.workers {
		isStored := bytes.Equal(m.w.disk.pods[string(uid)].record, m.w.disk.durable[string(uid)].record)
		if k.hasReadCounters && (k.operationsInFlight > 0 || !isStored) {
			m.hide(uid, "a reading of the counters was lost")
		}
	}
}

// onClockStep also marks the changes of the limit "clock set back and forth" in INVARIANTS.md.
func (m *changeModel) onClockStep(by time.Duration) {
	if by < 0 {
		m.hide("", "the clock was set back")
		return
	}
	for _, e := range m.exposures {
		isClockBehind := m.w.clockOffset <= e.clockOffset-pod.MinClockStep
		for _, x := range m.changesIn(m.claimOf(e.podName)) {
			isOfExposure := x.c != nil && x.c.uid == e.uid && x.c.build() == e.build && x.at >= e.createdAt
			if isOfExposure && !isClockBehind && x.fileTime.Before(epoch.Add(x.at+e.clockOffset-kernelTick)) {
				x.isBackdated = true
			}
		}
	}
}

func (m *changeModel) fails() bool { return m.rng.Float64() < m.failureRate }

func (m *changeModel) upTo(limit time.Duration) time.Duration {
	return time.Duration(m.rng.Int64N(int64(limit))).Truncate(time.Microsecond)
}

// workerDataChecker implements podworkers.DataChecker.
type workerDataChecker struct {
	a *agent
	m *changeModel
}

// sleep blocks a task until the time has passed or ctx is done.
func (t workerDataChecker) sleep(ctx context.Context, d time.Duration) {
	s := t.a.scheduler
	sleeper, isAwake := s.current, false
	wake := func() {
		if !isAwake {
			isAwake = true
			s.resume(sleeper, 0)
		}
	}
	t.a.after(d, wake)
	s.block(ctx, wake)
}

func (t workerDataChecker) CountConnections(ctx context.Context, sandboxID string) (pod.Connections, error) {
	m, node := t.m, t.m.w.node
	if m.isSlow {
		t.sleep(ctx, m.upTo(300*time.Millisecond))
	}
	sb := node.sandbox(sandboxID)
	if sb == nil || !sb.Ready || ctx.Err() != nil {
		return pod.Connections{}, errNoCounters
	}
	if node.down || m.fails() {
		m.w.logf("  the counters of %s cannot be read", sandboxID)
		m.hide(sb.UID, "the counters could not be read")
		return pod.Connections{}, errNoCounters
	}
	// A lost baseline counts as zero, which is right for a sandbox without connections.
	isLastReading := t.a.scheduler.current.call.action.Op == plan.OpStopSandbox
	if k := t.a.workers[sb.UID]; k != nil && (sb.connections.Opened > 0 || isLastReading) {
		k.hasReadCounters = true
	}
	return sb.connections, nil
}

// ListVolumes lists nothing, because the model has no directories.
func (workerDataChecker) ListVolumes(context.Context, *corev1.Pod, string) string { return "" }

// FindChange reads the times of the files when it begins, and so misses every change during the check.
func (t workerDataChecker) FindChange(ctx context.Context, p *corev1.Pod, container string, since time.Time, _ pod.Listing) (change pod.DataChange) {
	m, began, duration := t.m, t.m.w.now, t.m.upTo(50*time.Millisecond)
	m.w.logf("%s: a check for changes of %s begins", p.UID, container)
	if m.onCheck != nil {
		m.onCheck()
	}
	if m.isSlow {
		duration = m.upTo(maxCheckTime / 2)
	}
	c, _ := pod.Find(&p.Spec, container)
	isChanged := func(x *write) bool { return !x.fileTime.Before(since) }
	switch {
	case !slices.ContainsFunc(c.VolumeMounts, isWritableClaim):
		duration = 0
	case slices.ContainsFunc(m.changesIn(m.claimOf(p.Name)), isChanged):
		change = pod.DataChange{Kind: pod.ChangeInFile, Name: dataVolume}
	case m.fails():
		change = pod.DataChange{Kind: pod.HiddenByReadError, Name: dataVolume}
		if m.rng.IntN(2) == 0 {
			change.Kind, duration = pod.HiddenByTimeout, maxCheckTime
		}
	}
	t.sleep(ctx, duration)
	if ctx.Err() != nil {
		return pod.DataChange{Kind: pod.HiddenByTimeout}
	}
	m.w.logf("%s: the check for changes of %s finds %q", p.UID, container, change.Kind)
	if !change.Exists() {
		m.checkedAt[podContainer{p.UID, container}] = began
	} else if change.Kind != pod.ChangeInFile {
		m.hide(p.UID, "a check has failed")
	}
	return change
}

func isWritableClaim(mount corev1.VolumeMount) bool {
	return !mount.ReadOnly && mount.Name != settingsName
}
