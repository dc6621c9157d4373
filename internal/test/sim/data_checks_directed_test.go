package sim

import (
	"cmp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// defaultDeadline is when a release fails that runs, but is never ready.
const defaultDeadline = 10 * time.Minute

// TestDataCheckCases has one scripted case for each way in which a check could miss a change, or could find one that is not there.
func TestDataCheckCases(t *testing.T) {
	t.Parallel()
	for name, script := range map[string]func(*releases){
		"no change":                   (*releases).goBackWithoutChange,
		"no change before eviction":   (*releases).goBackAfterEviction,
		"no change on a full disk":    (*releases).goBackAfterFullDisk,
		"change at the start":         (*releases).changeAtStart,
		"change at the stop":          (*releases).changeAtStop,
		"change before a crash":       (*releases).changeBeforeCrash,
		"change before a deletion":    (*releases).changeBeforeDeletion,
		"connection before eviction":  (*releases).connectBeforeEviction,
		"change with an earlier time": func(r *releases) { r.changeBetweenClockSteps(-time.Hour, time.Hour/2) },
		"release during a check":      (*releases).releaseDuringCheck,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			failure, w := releaseCase(t, script)("")
			if failure != "" {
				t.Errorf("seed %d fails: go test ./internal/test/sim -run '%s' -v\n%s\n%s", cmp.Or(*seedFirst, firstSeed), t.Name(), failure, w.logTail())
			}
			require.Empty(t, w.usedLimits)
		})
	}
}

// startUnready installs an application, and starts a build that is never ready.
func (r *releases) startUnready(kind appKind, how migration) *container {
	r.installSettled(application{kind: kind})
	next := r.newBuild(qualityUnready)
	r.programs.migrations[next.build] = how
	r.publishWithoutFaults(next)
	return r.awaitBuild(next.build)
}

// expectKept runs beyond the failure of the release, and checks that the case has changed data. checkStartOnData does the rest.
func (r *releases) expectKept() {
	r.w.run(r.w.now + 2*defaultDeadline)
	if r.findChangeByRelease() == "" {
		r.w.violate("INV-48", "the case has changed no data")
	}
}

func (r *releases) evict() {
	r.w.run(r.w.now + 10*time.Second)
	r.w.objectNode.evictSomePod()
}

func (r *releases) goBackWithoutChange() {
	r.programs.writesWhileServing = true
	r.startUnready(claimDeployment, migration{})
	r.w.dataChanges.isSlow = true
	r.w.run(r.w.now + defaultDeadline + 2*maxCheckTime)
	r.expectServingNow("INV-48")
}

// The first plan that starts the new image does not run. The connections of the good image must not count nevertheless.
func (r *releases) goBackAfterFullDisk() {
	w := r.w
	r.programs.writesWhileServing = true
	r.installSettled(application{kind: claimDeployment})
	old := w.runningLocal(dataPod, releasedContainer)
	r.publishWithoutFaults(r.newBuild(qualityCrash))
	w.await("INV-44", "the good build stops", time.Minute, func() bool { return old.run.stopping })
	w.chaos.fillDisk()
	w.run(w.now + 4*time.Minute)
	r.expectServing("INV-48")
}

func (r *releases) goBackAfterEviction() {
	r.programs.writesWhileServing = true
	r.startUnready(recreateDeployment, migration{})
	r.evict()
	r.w.run(r.w.now + 2*defaultDeadline)
	r.expectServingNow("INV-48")
}

func (r *releases) changeAtStart() {
	c := r.startUnready(statefulSet, migration{moment: atStart})
	r.expectKept()
	if !c.alive {
		r.w.violate("INV-48", "%s was stopped, although it had changed data", c.ID)
	}
}

func (r *releases) changeAtStop() {
	r.startUnready(claimDeployment, migration{moment: atStop})
	r.expectKept()
}

// A container starts from a moved tag after a reboot, so only its baseline needs a flush. The agent crashes before the store would commit
// the record by itself.
func (r *releases) changeBeforeCrash() {
	w := r.w
	r.installSettled(application{kind: claimDeployment})
	next := r.newBuild(qualityUnready)
	next.image, r.programs.migrations[next.build] = r.served.image, migration{moment: atStart}
	r.publishWithoutFaults(next)
	w.run(w.now + time.Minute)
	w.chaos.reboot()
	r.awaitBuild(next.build)
	w.chaos.crashKeepingState()
	r.expectKept()
}

func (r *releases) changeBeforeDeletion() {
	r.startUnready(statefulSet, migration{moment: atStart})
	r.app.replicas = 0
	r.w.user.notifyAgent()
	r.w.run(r.w.now + time.Minute)
	r.app.replicas = 1
	r.w.user.notifyAgent()
	r.expectKept()
}

func (r *releases) connectBeforeEviction() {
	r.startUnready(recreateDeployment, migration{moment: atStart, inDatabase: true})
	r.evict()
	r.expectKept()
}

func (r *releases) changeBetweenClockSteps(first, second time.Duration) {
	c := r.startUnready(claimDeployment, migration{})
	r.w.chaos.stepClockBy(first)
	r.w.dataChanges.change(c, dataVolume)
	r.w.chaos.stepClockBy(second)
	r.expectKept()
}

// A release crashes after it was available, and the next release arrives before the check has ended. The first release has failed,
// so it must not become the good revision.
func (r *releases) releaseDuringCheck() {
	w := r.w
	r.installSettled(application{kind: claimDeployment})
	first, second := r.newBuild(qualityLate), r.newBuild(qualityCrash)
	w.dataChanges.isSlow = true
	w.dataChanges.onCheck = func() {
		if r.declared == first {
			r.publishWithoutFaults(second)
		}
	}
	r.publishWithoutFaults(first)
	w.run(w.now + defaultDeadline)
	for _, c := range r.started {
		if c.build() == first.build && c.run.startedAt > r.trials.releasedAt+time.Minute {
			w.violate("INV-44", "%s has failed, but is the revision that the pod goes back to", first.build)
		}
	}
}
