package sim

import (
	"slices"
	"strings"
	"testing"
	"time"

	"nodelet.dev/nodelet/internal/test/needs"
)

// TestDataChecks releases failing builds of checked containers, which change their data at some moment or never. The good build must not
// start on changed data (INV-48). It must serve again if nothing was changed, and nothing could have hidden a change.
func TestDataChecks(t *testing.T) {
	needs.Long(t)
	runSeeds(t, defaultSeeds/5, withDataChecks(t))
	runSeed(t, t.Name(), 1173, withDataChecks(t)) // the plan that first starts the new image is dropped, because an inspection hangs
	// Evictions start the deadline again, once and twice.
	runSeed(t, t.Name(), 495611864, withDataChecks(t))
	runSeed(t, t.Name(), 495611853, withDataChecks(t))
}

func withDataChecks(t *testing.T) func(*simulation, uint64) {
	t.Helper()
	return func(w *simulation, seed uint64) {
		withReleases(t)(w, seed)
		kinds := []appKind{claimDeployment, statefulSet, recreateDeployment, coldSidecar}
		r := w.releases
		r.app = newApplication(w, kinds[seed%uint64(len(kinds))])
		r.app.backendStartup, r.app.forcesRollback, r.app.sidecarHasData = 0, false, r.app.kind == coldSidecar
		r.app.migratesInInit = r.app.hasData() && !r.app.sidecarHasData && w.chance(0.3)
		r.programs.writesWhileServing, r.releasesInHaste = true, true
		r.round = (*releases).releaseChecked
	}
}

// A moment is when a build migrates its data. It does so once, in the first run that gets that far.
type moment string

const (
	atStart   moment = "at its start"
	late      moment = "late"
	atRestart moment = "at a restart"
	atStop    moment = "in the handler of the stop signal"
	atCheck   moment = "during a check"
)

// migration is how a build changes data.
type migration struct {
	moment     moment
	inDatabase bool
}

// programs models what the builds of an application do to its data.
type programs struct {
	migrations map[string]migration // by build; the other builds migrate nothing
	// writesWhileServing makes good builds change their data when they start and when they stop.
	writesWhileServing bool
	// onNewBuild is called when a build starts that is not good. It may be nil.
	onNewBuild func()
}

func (r *releases) changeDataAtStart(c *container) {
	w := r.w
	if r.programs.onNewBuild != nil && !strings.HasPrefix(c.build(), qualityGood) {
		r.programs.onNewBuild()
	}
	r.writeWhileServing(c)
	r.migrate(c, atStart)
	isEarlierRun := func(other *container) bool { return other != c && other.key == c.key && other.build() == c.build() }
	if slices.ContainsFunc(r.started, isEarlierRun) && w.dataChanges.rng.IntN(2) == 0 {
		r.migrate(c, atRestart)
	}
	if r.programs.migrations[c.build()].moment == late {
		w.after(w.between(0, pick(w, []time.Duration{2 * time.Second, time.Minute, 11 * time.Minute})), func() { r.migrate(c, late) })
	}
}

// onSignal runs the handler of the stop signal.
func (r *releases) onSignal(c *container) {
	if r == nil {
		return
	}
	r.writeWhileServing(c)
	if r.programs.migrations[c.build()].moment == atStop {
		r.w.after(r.w.between(0, c.script.stopDelay), func() { r.migrate(c, atStop) })
	}
}

func (r *releases) writeWhileServing(c *container) {
	if r.programs.writesWhileServing && c.Name == releasedContainer && strings.HasPrefix(c.build(), qualityGood) {
		for _, place := range r.checkedPlaces(c) {
			r.w.dataChanges.change(c, place)
		}
	}
}

// migrate makes a container migrate its data, if this is the moment of its build.
func (r *releases) migrate(c *container, now moment) {
	m, how := r.w.dataChanges, r.programs.migrations[c.build()]
	place := m.claimOf(c.key.Name)
	if how.inDatabase {
		place = outsideDatabase
	}
	isDone := slices.ContainsFunc(m.changesIn(place), func(x *write) bool { return x.c != nil && x.c.build() == c.build() })
	if how.moment == now && c.alive && !isDone {
		m.change(c, place)
	}
}

// newMigratingBuild returns a release that fails, with a new image or a moved tag. Most such builds migrate data.
func (r *releases) newMigratingBuild() release {
	w := r.w
	next := r.newBuild(pick(w, []string{qualityCrash, qualityUnready, qualityUnready, qualityLate}))
	if w.chance(0.2) && r.app.kind != coldSidecar {
		next.image, next.restartedAt = r.served.image, next.build
	}
	if w.chance(0.6) {
		r.programs.migrations[next.build] = migration{
			moment:     pick(w, []moment{atStart, atStart, late, atRestart, atStop, atStop, atCheck}),
			inDatabase: !r.app.hasData() || !r.app.sidecarHasData && w.chance(0.3),
		}
	}
	w.logf("%s migrates: %+v", next.build, r.programs.migrations[next.build])
	return next
}

// releaseChecked plays a failing release. Its disturbances come at random times, after the start of the new build, or with a check.
func (r *releases) releaseChecked() {
	w, m := r.w, r.w.dataChanges
	w.run(w.now + pick(w, []time.Duration{0, 11 * time.Minute})) // during or after the trial of the last release
	m.isSlow, m.failureRate = w.chance(0.5), pick(w, []float64{0, 0, 0, 0.1})
	steps, remaining := r.disturbances(), w.rng.IntN(4)
	disturbSoon := func() {
		if remaining > 0 && w.chance(0.5) {
			remaining--
			w.after(w.between(0, pick(w, []time.Duration{50 * time.Millisecond, 3 * time.Second, 30 * time.Second})), pick(w, steps))
		}
	}
	r.programs.onNewBuild = disturbSoon
	m.onCheck = func() {
		disturbSoon()
		for _, c := range w.chaos.runningContainers() {
			w.after(time.Microsecond, func() { r.migrate(c, atCheck) })
		}
	}
	next := r.newMigratingBuild()
	if w.chance(0.5) {
		r.publish(next)
	} else {
		r.publishWithoutFaults(next)
	}
	for range 4 {
		disturbSoon()
		w.run(w.now + w.between(0, pick(w, []time.Duration{10 * time.Second, 7 * time.Minute})))
	}
	remaining = 0
	w.run(w.now + 2*time.Minute)
	r.expectServing("INV-48")
	m.failureRate = 0
	r.served = r.newBuild(qualityGood)
	r.publishWithoutFaults(r.served)
	r.expectServing("good release")
}

// disturbances returns a random selection of faults and commands.
func (r *releases) disturbances() []func() {
	w, c := r.w, r.w.chaos
	steps := []func(){c.crashKeepingState}
	for _, step := range []func(){
		c.reboot, c.stepClock, c.fillDisk, c.outage, c.killSandbox, w.objectNode.evictSomePod, r.deletePods,
		func() { r.publish(r.newMigratingBuild()) },
	} {
		if w.chance(0.3) {
			steps = append(steps, step)
		}
	}
	return steps
}

// deletePods scales the workload to zero for a moment.
func (r *releases) deletePods() {
	w, replicas := r.w, r.app.replicas
	if replicas == 0 {
		return
	}
	scale := func(to int) {
		w.logf("the user scales to %d", to)
		r.app.replicas = to
		w.user.notifyAgent()
	}
	scale(0)
	w.after(w.between(0, 30*time.Second), func() { scale(replicas) })
}
