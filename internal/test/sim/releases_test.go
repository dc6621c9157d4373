package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/test/needs"
)

// TestReleases releases images, moved tags and ConfigMap values for one application, under reboots, agent kills, failing calls
// and lost events. What served before a bad release must serve again, and a good release must end up running.
func TestReleases(t *testing.T) {
	needs.Long(t)
	runSeeds(t, defaultSeeds/2, withReleases(t))
	runSeed(t, t.Name(), 9049, withReleases(t))
	runSeed(t, t.Name(), 9185, withReleases(t))
}

// TestReleasesThatChangeSidecarSets also adds, deletes and renames a SidecarSet with each release.
func TestReleasesThatChangeSidecarSets(t *testing.T) {
	needs.Long(t)
	with := func(w *simulation, seed uint64) {
		app := releaseWorkload(t, w, seed)
		app.forcesRollback, app.changesSets = app.hasData(), true
	}
	runSeeds(t, defaultSeeds/4, with)
	runSeed(t, t.Name(), 34, with)
	// A cancelled call creates its sandbox late, and the next pod adopts that sandbox.
	runSeed(t, t.Name(), 712653409, with)
	runSeed(t, t.Name(), 495611835, with) // the start of the first install hangs
}

// TestReleasesThatConfigureSidecar also gives an injected proxy a new value with each release. Only that release may have it.
func TestReleasesThatConfigureSidecar(t *testing.T) {
	needs.Long(t)
	with := withConfiguredSidecar(t)
	runSeeds(t, defaultSeeds/8, with)
	runSeed(t, t.Name(), 4, with) // the restored application exits after a reboot, and is then reverted
	runSeed(t, t.Name(), 43, with)
	runSeed(t, t.Name(), 50, with)
	runSeed(t, t.Name(), 589465440, with) // a restart of the old sidecar is interrupted, and its container is removed
	runSeed(t, t.Name(), 589465476, with) // the runtime loses the new sidecar before its start
	runSeed(t, t.Name(), 589465577, with) // the new sidecar's start is blocked for a moment
	runSeed(t, t.Name(), 495611847, with) // the limit "late release"
}

func withConfiguredSidecar(t *testing.T) func(*simulation, uint64) {
	t.Helper()
	return func(w *simulation, seed uint64) {
		app := releaseWorkload(t, w, seed)
		app.injectsProxy, app.reader = true, otherContainer
		app.mounted, app.restartOnChange = false, app.kind != recreateDeployment // which restarts all containers anyway
	}
}

// releaseWorkload sets up releases whose new builds are the workload's own, and returns the application for further settings.
func releaseWorkload(t *testing.T, w *simulation, seed uint64) *application {
	t.Helper()
	withReleases(t)(w, seed)
	app := &w.releases.app
	if app.kind == coldSidecar {
		app.kind = surgeDeployment
	}
	return app
}

func withReleases(t *testing.T) func(*simulation, uint64) {
	t.Helper()
	return func(w *simulation, seed uint64) {
		w.objectNode = newObjectNode(w, t.TempDir())
		w.releases = &releases{w: w, app: newApplication(w, appKinds[seed%uint64(len(appKinds))]), backendImage: "good-backend", round: (*releases).releaseAny}
	}
}

// A quality is the prefix of the name of a build or a value, and determines what a process does with it.
const (
	qualityGood    = "good"
	qualityCrash   = "crash"   // exits before it is ready
	qualityUnready = "unready" // runs, but is never ready
	qualityLate    = "late"    // becomes available, and exits after lateCrashDelay
)

// failures has the qualities of bad releases, by their frequency.
var failures = []string{qualityCrash, qualityCrash, qualityLate, qualityUnready}

const (
	lateCrashDelay = 40 * time.Second
	// releaseBound covers the default progress deadline, and then the longest back-off for each of two pods.
	releaseBound = 22 * time.Minute
)

// release is everything that the user declares or publishes for the application.
type release struct {
	image       string // the name in the template
	build       string // what the registry has under that name
	value       string // in the ConfigMap
	restartedAt string // a template annotation, as `kubectl rollout restart` sets it
	helper      string // the name of a further SidecarSet and of its build, or ""
}

func (v release) sameManifests(other release) bool {
	return v.image == other.image && v.value == other.value && v.restartedAt == other.restartedAt
}

func (v release) containers() []string {
	if v.helper != "" {
		return []string{releasedContainer, otherContainer, helperContainer}
	}
	return []string{releasedContainer, otherContainer}
}

// releases models the user and the programs of TestReleases.
type releases struct {
	w   *simulation
	app application
	// served is the last good release.
	declared, served release
	backendImage     string
	// failed is set if the declared manifests have been part of a bad release.
	failed  bool
	edits   int
	removed bool
	// releasesInHaste means that the user also releases while the previous release is on its way to the agent or to a pod.
	releasesInHaste bool
	// round plays one release.
	round    func(*releases)
	outage   dependencyOutage
	trials   trialCheck
	programs programs
	order    buildOrder
	// started has the containers of the application in the order of their starts.
	started []*container
	// startWasPostponed is set if the last release has kept the template, and has been postponed.
	startWasPostponed bool
	// crashesWithoutBackend counts by pod name how often a release of qualityLate has crashed because the backend was not ready.
	crashesWithoutBackend map[string]int
	// unstartedValue is a bad value that was mounted in running containers until the next release, and has not failed. It may be "".
	unstartedValue string
	// disturbedUntil is when the faults of the runtime end that came with the last release.
	disturbedUntil simTime
}

func (r *releases) runScenario() {
	w := r.w
	defer w.objectNode.close()
	r.install()
	for range rounds {
		r.round(r)
	}
	if r.app.protectsData() {
		r.releaseMigration()
	}
	w.run(max(w.now, r.disturbedUntil))
	r.removed = true
	w.user.notifyAgent()
	w.run(w.now + cleanupBound)
	w.checkNoLeaks()
}

func (r *releases) install() {
	r.trials.provenAt, r.programs.migrations = map[string]simTime{}, map[string]migration{}
	r.w.logf("the application is %+v", r.app)
	r.served = release{image: "app:0", build: "good-0", value: "good-0"}
	r.publish(r.served)
	r.w.startAgent()
	r.expectServing("first install")
	// A program may serve while the call that starts it hangs. There is no good revision until the agent has seen it available.
	r.w.await("INV-44", "the first install becomes the good revision", releaseBound, func() bool {
		lacksGood := func(p workload.Progress) bool { return len(p.State.Rollout.ReleaseState.Good) == 0 }
		return !slices.ContainsFunc(r.w.stalls.published.Workloads, lacksGood)
	})
}

func (r *releases) releaseAny() {
	if r.w.chance(0.4) {
		r.releaseGood()
	} else {
		r.releaseBad()
	}
}

func (r *releases) releaseGood() {
	next := r.edit(qualityGood)
	for r.failed && next.sameManifests(r.declared) {
		next = r.edit(qualityGood) // a node that has rolled back does not ask the registry, so only an edit announces the fix
	}
	rollsOut := r.app.rollsOut(r.served, next)
	r.served = next
	r.publishUnderFaults(next)
	if rollsOut {
		r.expectServing("good release")
	}
	if !rollsOut || r.w.chance(0.3) {
		r.w.chaos.reboot()
		r.expectServing("good release after a reboot")
	}
	r.awaitEndOfRetry()
}

// awaitEndOfRetry keeps the next release out of the limit "interrupted retry" in INVARIANTS.md.
func (r *releases) awaitEndOfRetry() {
	if r.w.exempts(limitInterruptedRetry, r.trials.mustPass) {
		r.w.run(r.w.now + trialPeriod)
		r.expectServing("good release after its retry")
	}
}

func (r *releases) releaseBad() {
	quality := pick(r.w, failures)
	r.publishUnderFaults(r.edit(quality))
	r.expectServing("bad release")
	r.w.objectNode.garbageCollectImages()
	r.w.chaos.reboot()
	r.expectServing("bad release after a reboot")
	if quality == qualityLate { // it would become good if the next release interrupted a retry
		r.w.run(r.w.now + 15*time.Minute)
		r.expectServing("bad release after its retries")
	}
	if r.w.chance(0.3) {
		r.publish(r.served)
		r.expectServing("revert")
	}
}

// releaseMigration releases a build that migrates its data, and fails after it was available. checkStartOnData protects that data.
func (r *releases) releaseMigration() {
	w, next := r.w, r.served
	next.image, next.build = "app:migrates", qualityLate+"-migrates"
	if w.claim == nil { // there, every start writes
		r.programs.migrations[next.build] = migration{moment: atStart}
	}
	r.publish(next)
	w.run(w.now + 5*time.Minute)
	// A release also fails if the runtime does not create its container.
	hadFault := slices.ContainsFunc(w.oracle.order, func(uid types.UID) bool { return w.oracle.pod(uid).faultsUntil > r.trials.releasedAt })
	w.chaos.reboot()
	w.run(w.now + 3*time.Minute)
	if !hadFault && !slices.ContainsFunc(r.started, func(c *container) bool { return c.build() == next.build }) {
		w.violate("INV-44", "no pod has started %s", next.build)
	}
}

// edit returns the last good release with a new build or value of the given quality.
func (r *releases) edit(quality string) release {
	r.edits++
	numbered := func(prefix string) string { return fmt.Sprint(prefix, r.edits) }
	next, changed := r.served, numbered(quality+"-")
	if r.app.changesSets {
		next.image, next.build = numbered("app:"), changed
		next.helper = pick(r.w, []string{"", next.helper, numbered("good-helper-")})
		if r.w.chance(0.5) {
			next.build, next.helper = numbered("good-"), numbered(quality+"-helper-")
		}
		return next
	}
	if r.app.injectsProxy {
		next.image, next.build, next.value = numbered("app:"), changed, numbered("good-")
		return next
	}
	switch r.w.rng.IntN(5) {
	case 0:
		next.image, next.build = numbered("app:"), changed
	case 1:
		next.build = changed
	case 2:
		next.build = changed
		if r.app.kind != coldSidecar { // a SidecarSet has no such annotation
			next.restartedAt = numbered("edit-")
		}
	case 3:
		next.value = changed
	default:
		next.value = changed
		next.image, next.build = numbered("app:"), numbered("good-")
	}
	return next
}

// newBuild returns the last good release with a new image.
func (r *releases) newBuild(quality string) release {
	r.edits++
	next := r.served
	next.image, next.build = fmt.Sprint("app:", r.edits), fmt.Sprint(quality, "-", r.edits)
	return next
}

func (r *releases) publish(next release) {
	r.w.logf("the user releases %+v with backend %s", next, r.backendImage)
	if r.app.mounted && !strings.HasPrefix(r.declared.value, qualityGood) && !r.trials.hasFailure {
		r.unstartedValue = r.declared.value
	}
	r.failed = r.failed && next.sameManifests(r.declared) || next != r.served
	r.declared, r.trials.releasedAt, r.startWasPostponed = next, r.w.now, false
	r.crashesWithoutBackend = map[string]int{}
	r.w.node.tags[next.image] = next.build
	r.order.release(next.build)
	r.w.user.notifyAgent()
	r.disturbRuntime()
}

// publishWithoutFaults releases without faults of the runtime, which could postpone the release.
func (r *releases) publishWithoutFaults(next release) {
	r.publish(next)
	r.w.chaos.on, r.disturbedUntil = false, r.w.now
}

// disturbRuntime makes runtime calls fail and loses events, for up to the length of a trial.
func (r *releases) disturbRuntime() {
	w, c := r.w, r.w.chaos
	c.on, c.callRate, c.eventRate = true, pick(w, []float64{0, 0.03, 0.1}), pick(w, []float64{0, 0.5, 1})
	r.disturbedUntil = w.now + w.between(0, pick(w, []time.Duration{2 * time.Minute, trialPeriod}))
	w.logf("until %v, calls fail at the rate %v, and events are lost at the rate %v", r.disturbedUntil, c.callRate, c.eventRate)
	w.at(r.disturbedUntil, func() { c.on = c.on && w.now < r.disturbedUntil })
}

// publishUnderFaults publishes a release, sometimes with a new backend, and disturbs its first minutes.
func (r *releases) publishUnderFaults(next release) {
	w := r.w
	w.run(w.now + pick(w, []time.Duration{0, 11 * time.Minute})) // during or after the trial of the last release
	if r.app.backendStartup > 0 && w.chance(0.5) {
		r.backendImage = fmt.Sprint("good-backend-", r.edits)
	}
	r.publish(next)
	for range w.rng.IntN(3) {
		w.run(w.now + w.between(0, pick(w, []time.Duration{10 * time.Second, time.Minute})))
		pick(w, []func(){w.chaos.reboot, w.chaos.crashKeepingState, w.chaos.crashKeepingState, w.chaos.outage})()
	}
	w.run(w.now + 2*time.Minute)
}

// delaySource returns how long a new agent waits for its manifests. It falls back to the stored workloads meanwhile.
func (r *releases) delaySource(a *agent) time.Duration {
	if r == nil || !r.w.chance(0.2) {
		return 0
	}
	a.after(15*time.Second, func() {
		if inUse := a.controllers.InUse(); inUse.RuntimeListed && inUse.UnsyncedLocalSource() != "" {
			a.handle(podmanager.SourcesTimedOut{Workloads: r.w.objectNode.objects.Workloads()})
		}
	})
	return 30 * time.Second
}

// onStart makes a process behave as its build, its value and the backend dictate.
func (r *releases) onStart(c *container) {
	if r == nil {
		return
	}
	w := r.w
	w.logf("  %s of %s has build %s and value %q", c.ID, c.key.Name, c.build(), c.value)
	c.LogPath = c.ID + ".log" // so that a failure requests its last lines
	r.checkStartOnData(c)
	r.changeDataAtStart(c)
	r.countCrashWithoutBackend(c, c.hasQuality(qualityLate))
	switch {
	case c.Name == backendName:
		c.healthyAt = w.now + r.app.backendStartup
	case c.hasQuality(qualityCrash), c.Name == releasedContainer && !r.backendReady():
		c.healthyAt = never
		w.exitAfter(c, w.between(100*time.Millisecond, 2*time.Second))
	case c.hasQuality(qualityUnready):
		c.healthyAt = never
	case c.hasQuality(qualityLate):
		w.exitAfter(c, lateCrashDelay)
	}
	if r.outage.affects(c, w.now) {
		r.failForOutage(c)
	}
}

// hasQuality reports whether the container's build or its configured value has the quality.
func (c *container) hasQuality(quality string) bool {
	return strings.HasPrefix(c.build(), quality) || strings.HasPrefix(c.value, quality)
}

func (r *releases) serves(c *container) bool { return c.alive && r.w.now >= c.healthyAt }

func (r *releases) backendReady() bool {
	return r.app.backendStartup == 0 || slices.ContainsFunc(r.w.node.containers, func(c *container) bool {
		return c.Name == backendName && r.serves(c) && c.build() == r.backendImage
	})
}

// expectServing runs until every pod has served the last good release for stablePeriod.
func (r *releases) expectServing(check string) {
	text := r.w.awaitStable(max(0, r.disturbedUntil-r.w.now)+releaseBound, r.mismatch)
	if text != "" && r.w.exempts(limitPostponedStart, r.startWasPostponed && !r.failed) {
		r.w.chaos.reboot()
		text = r.w.awaitStable(releaseBound, r.mismatch)
	}
	if text != "" && r.revertKeptRelease() {
		r.expectServing("revert of a kept release")
		return
	}
	if text != "" && r.badReleaseMayPass() {
		r.releaseGood()
		return
	}
	if text != "" {
		r.w.violate(check, "%s; want %+v, declared %+v, for %+v", text, r.served, r.declared, r.app)
	}
	r.w.logf("check passed: %s", check)
}

// mismatch returns how the running processes differ from the last good release, or "".
func (r *releases) mismatch() string {
	if !r.backendReady() {
		return "the backend does not serve " + r.backendImage
	}
	serving := map[string]int{}
	for _, c := range r.w.node.containers {
		if heldSurge := r.failed && strings.HasSuffix(c.key.Name, "-surge"); heldSurge || !r.serves(c) {
			continue
		}
		if c.Name == releasedContainer && c.build() != r.served.build {
			return fmt.Sprintf("%s serves build %s", c.key.Name, c.build())
		}
		if c.Name == r.app.reader && c.value != r.served.value {
			return fmt.Sprintf("%s serves value %s", c.key.Name, c.value)
		}
		if c.Name == helperContainer && c.build() != r.served.helper {
			return fmt.Sprintf("%s has helper %s", c.key.Name, c.build())
		}
		if !strings.HasSuffix(c.key.Name, "-surge") {
			serving[c.Name]++
		}
	}
	for _, name := range r.served.containers() {
		if serving[name] != r.app.replicas {
			return fmt.Sprintf("container %s serves in %d of %d pods", name, serving[name], r.app.replicas)
		}
	}
	return ""
}
