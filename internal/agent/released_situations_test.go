package agent

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/store"
)

// releasedSituations returns, for each state file of 60de628e, a line with the stored facts of each object. A fact is a part of a
// JSON path, optionally with its value, and "!" negates it. pod-N=IMAGES describes the pod NAME-N.
func releasedSituations() map[string]string {
	return map[string]string{
		"good": `
			deployment/settled                good.0 !good.1 !evidence !failure pod-1=app:1
			statefulset/settled-stateful      good.0 !good.1 !evidence !failure
			daemonset/settled-daemon          good.0 !good.1 !evidence !failure
			deployment/scaled                 growth.firstOrdinal=1
			deployment/stopped                good.0 !failure
			deployment/paused                 withheld !failure pod-0=app:1
			statefulset/partitioned           good.1 pod-0=app:1 pod-1=app:2
			deployment/probation              good.1 probation.since !count !startingSince
			deployment/probation-unready      good.1 probation.since startingSince
			deployment/probation-one-crash    good.1 probation.since count=1
			deployment/probation-two-crashes  good.1 probation.since count=2
			deployment/killed                 good.1 probation.since next=2 !count
			deployment/predecessors           good.4 probation.since
			deployment/restarted              restart good.1
			deployment/value-edited           good.0.mounted !good.1 !onTrial
			deployment/files-edited           good.0.mounted !good.1 !onTrial
			deployment/secret-edited          history.since secretsHash !good.1 !onTrial
			deployment/value-restarted        good.0.mounted good.1 !earlier
			deployment/value-in-one-pod       good.1 earlier`,
		"trial": `
			deployment/unready            onTrial startingSince !count !failure
			daemonset/unready-daemon      onTrial startingSince !failure
			deployment/recreating         onTrial.1 !failure
			deployment/not-yet-available  onTrial !good.1 pod-0=app:2
			deployment/surging            onTrial.0=surging-surge pod-0=app:1 !failure
			deployment/halfway            good.1 pod-0=app:1 pod-2=app:2
			deployment/one-crash          onTrial count=1 !failure
			deployment/two-crashes        onTrial count=2 !failure
			deployment/excused            onTrial excuse !count
			deployment/reloading          onTrial good.0.mounted startingSince
			deployment/blocked            blockedSince !failure
			deployment/postponed          withheld incomplete !onTrial !failure
			statefulset/migrating         held migratedIn !failure
			deployment/first-install      !good started`,
		"failed": `
			deployment/crashes            failure.cause=exited failure.log !held pod-0=app:1
			statefulset/crashes-stateful  failure.cause=exited !held pod-1=app:1
			daemonset/crashes-daemon      failure.cause=exited !held pod-0=app:1
			deployment/deadline           overdue pod-0=app:1
			deployment/create-error       failure.cause=cannot !failure.waiting
			deployment/late               late !good.1 pod-0=app:1
			deployment/surge              failure.pod=surge-surge !pod-surge
			deployment/value              changes.0=ConfigMap !overdue
			deployment/files              changes.0=ConfigMap overdue
			deployment/secret-key         failure wasAvailable
			deployment/removed-objects    failure priorityClassName
			deployment/empty-dir          failure tainted
			deployment/suspect            failure.suspects
			deployment/suspects           failure.suspects
			deployment/waiting            failure.waiting
			deployment/rolling-back       overdue !wasAvailable pod-0=app:2
			deployment/replacing          overdue outdated
			deployment/both-fail          failure retries=4 count pod-0=app:1
			deployment/secret-value       failure retries=1 count
			deployment/retrying           !failure retries=1 onTrial
			deployment/first-install      !good !failure recorded.1=ProgressDeadlineExceeded`,
		"held": `
			deployment/hold             failure held !migratedIn pod-0=app:1 pod-1=app:bad
			daemonset/hold-daemon       failure held !migratedIn
			deployment/hold-deadline    overdue held !migratedIn
			deployment/hold-surge       failure held.0=hold-surge-surge pod-0=app:1 pod-surge=app:bad
			deployment/data             failure held migratedIn !hadSuccessor startingSince
			statefulset/data-stateful   failure held migratedIn pod-0=app:1 pod-1=app:migrates
			deployment/data-late        late held migratedIn hadSuccessor
			deployment/data-value       late held migratedIn changes.0=ConfigMap
			deployment/data-hold-ended  overdue !held pod-0=app:1
			deployment/data-untouched   failure !held pod-0=app:1
			statefulset/data-rollback   failure !held pod-0=app:1`,
		"sidecars": `
			sidecarset/settled       good.0 !good.1 !evidence
			sidecarset/probation     good.1 probation.since
			sidecarset/trial         onTrial !failure
			sidecarset/paused        withheld !failure pod-0=side:1
			sidecarset/partitioned   good.1 pod-0=side:2 pod-1=side:1
			sidecarset/failed        failure !held pod-0=side:1
			sidecarset/bare          failure.pod=bare !held
			sidecarset/value         changes.0=ConfigMap configHash
			sidecarset/hold          failure held pod-0=side:bad
			deployment/added         failure.sidecarSet=added pod-0=app:1
			deployment/with-release  failure.suspects
			sidecarset/with-release  withheld !failure
			sidecarset/urgent        urgent=true
			sidecarset/hot-stable    !evidence pod-0=empty:1,side:2
			sidecarset/hot-failed    failure pod-0=side:1,empty:1`,
		"hooks": `
			job/installed-hook         result.complete=true
			job/installed-post         result.complete=true
			deployment/installed       released.0 !released.1 !awaitsHook
			job/upgraded-hook          result.complete=true pod-1=task:2
			job/upgraded-post          result.complete=true
			deployment/upgraded        released.1 !awaitsHook pod-0=app:2
			job/unchanged-hook         result.complete=true pod-0=task:1 !pod-1
			deployment/unchanged       released.1 !awaitsHook pod-0=app:2
			job/rolled-back-hook       result.complete=true pod-1=task:2
			deployment/rolled-back     failure !awaitsHook pod-0=app:1
			job/failed-hook            result.complete=false waiting
			deployment/failed          awaitsHook pod-0=app:1
			job/install-failed-hook    result.complete=false waiting
			deployment/install-failed  awaitsHook !pod-0
			job/running-hook           !result waiting pod-1=task:slow
			job/running-second         pod-0=task:1 !pod-1
			job/running-job            pod-0=task:1 !pod-1
			cronjob/running-cron       jobTemplate image=task:1
			deployment/running         awaitsHook good.0.mounted pod-0=app:1
			job/installing-hook        !result waiting
			deployment/installing      awaitsHook !pod-0`,
		"tags": `
			deployment/unmoved            followsTags !followed
			deployment/registry-away      followsTags !followed
			deployment/moved              followed.builds !followed.failed good.1
			deployment/build-failed       followed.failed failure.imageID
			sidecarset/build-failed-side  failure.imageID`,
		"adopted": `
			deployment/configured   adopted !failure
			deployment/rolled-back  adopted overdue
			deployment/surging      adopted failure
			statefulset/stuck       adopted failure`,
	}
}

// The facts are read without today's types, so that they describe the files whatever becomes of those.
func TestReleasedStateHoldsItsSituations(t *testing.T) {
	for file, situations := range releasedSituations() {
		t.Run(file, func(t *testing.T) {
			db, _, _ := openReleaseFixture(t, "60de628e", file)
			for line := range strings.Lines(strings.TrimSpace(situations)) {
				fields := strings.Fields(line)
				stored := storedFacts(t, db, fields[0])
				for _, fact := range fields[1:] {
					text, negated := strings.CutPrefix(fact, "!")
					if regexp.MustCompile(`\.`+regexp.QuoteMeta(text)+`\b`).MatchString(stored) == negated {
						t.Errorf("%s: %s does not hold in\n%s", fields[0], fact, stored)
					}
				}
			}
		})
	}
}

// storedFacts returns the state of a workload, or the histories of a SidecarSet, and the images of the pods of that name.
func storedFacts(t *testing.T, db *store.Store, object string) string {
	t.Helper()
	kind, name, _ := strings.Cut(object, "/")
	collection := store.Collection[map[string]any]("WorkloadState")
	if kind == "sidecarset" {
		collection = "SidecarSetRevision"
	}
	entries, err := collection.Load(db)
	require.NoError(t, err)
	var facts []string
	for key, entry := range entries {
		if strings.TrimPrefix(key, "shop/") == object {
			facts = appendPaths(facts, "", entry)
		} else if entry["groups"] != nil && key[:strings.LastIndex(key, "-")] == name {
			facts = appendPaths(facts, "", entry["groups"])
		}
	}
	require.NotEmpty(t, facts, object)
	instances, err := db.All()
	require.NoError(t, err)
	for _, in := range instances {
		if suffix, found := strings.CutPrefix(in.Pod.Name, name+"-"); found && !strings.Contains(suffix, "-") {
			var images []string
			for _, c := range in.Pod.Spec.Containers {
				images = append(images, c.Image)
			}
			facts = append(facts, ".pod-"+suffix+"="+strings.Join(images, ","))
		}
	}
	return strings.Join(facts, "\n")
}

// appendPaths appends PATH=VALUE for each scalar of a decoded JSON value.
func appendPaths(facts []string, path string, value any) []string {
	switch value := value.(type) {
	case map[string]any:
		for name, field := range value {
			facts = appendPaths(facts, path+"."+name, field)
		}
	case []any:
		for i, item := range value {
			facts = appendPaths(facts, fmt.Sprint(path, ".", i), item)
		}
	default:
		facts = append(facts, fmt.Sprint(path, "=", value))
	}
	return facts
}
