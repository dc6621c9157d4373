package agent

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/store"
	"nodelet.dev/nodelet/internal/test/needs"
)

// The facts are read without today's types, so that they describe the files whatever becomes of those.
func TestReleasedStateHoldsItsSituations(t *testing.T) {
	needs.Long(t)
	for _, release := range []string{"v0.1.0-1", "v0.1.0-2", "v0.3.0", "v0.4.0", "v0.5.0", "v0.6.0"} {
		requireSituations(t, release, situationsOf(release))
	}
}

func requireSituations(t *testing.T, release string, files map[string]string) {
	t.Helper()
	for file, situations := range files {
		t.Run(release+"/"+file, func(t *testing.T) {
			db, _, content := openReleaseFixture(t, release, file)
			for line := range strings.Lines(strings.TrimSpace(situations)) {
				fields := strings.Fields(line)
				var stored string
				if bucket, key, isEntry := strings.Cut(fields[0], ":"); isEntry {
					stored = entryFacts(t, content[bucket], key)
				} else if name, isPod := strings.CutPrefix(fields[0], "pod/"); isPod {
					stored = podFacts(t, content, name)
				} else {
					stored = storedFacts(t, db, fields[0])
				}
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

// entryFacts returns the content of the entries whose keys have a suffix.
func entryFacts(t *testing.T, bucket map[string]string, suffix string) string {
	t.Helper()
	var facts []string
	for key, value := range bucket {
		if !strings.HasSuffix(key, suffix) {
			continue
		}
		text := []byte(value)
		if object, isObject := decodeStoredObject(value); isObject {
			text = object.Raw
		}
		var entry any
		require.NoError(t, json.Unmarshal(text, &entry))
		facts = appendPaths(facts, "", entry)
	}
	require.NotEmpty(t, facts, suffix)
	return strings.Join(facts, "\n")
}

// podFacts returns the specs and the record of a pod.
func podFacts(t *testing.T, content map[string]map[string]string, name string) string {
	t.Helper()
	for uid := range content["instances"] {
		specs := entryFacts(t, content["instances"], uid)
		if slices.Contains(strings.Split(specs, "\n"), ".pod.metadata.name="+name) {
			return specs + "\n" + entryFacts(t, content["records"], uid)
		}
	}
	require.Fail(t, "the pod is not stored", name)
	return ""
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

// situationsOfV060 is the part of situationsOf for v0.6.0.
func situationsOfV060() map[string]string {
	return map[string]string{
		"revisions": `
			deployment/settled             !history.state history.replaced pod-0=app:2
			deployment/trial               state=Trial candidate migratedIn guards.0 pod-0=app:2
			deployment/unready             state=Trial !candidate startingSince migratedIn guards.0 !trace pod-0=app:2
			pod/unready-0                  watch.since !watch.trace running
			deployment/crashing            state=Trial next=2 !unreported !halted pod-0=app:bad
			deployment/checking            state=Trial unreported failedSince halted.checking-0.0=main !trace pod-0=app:bad
			sidecarset/side                state=Trial candidate migratedIn
			deployment/first-install       state=NoRollback hold=FirstInstall !good pod-0=app:1
			deployment/held-on-failure     state=NoRollback hold=OnFailure overdue pod-0=app:2
			deployment/held-surge          state=NoRollback hold=Surge pod-0=app:1 pod-surge=app:2
			deployment/held-repair         state=NoRollback hold=Repair mayBeRepair
			deployment/held-file           state=NoRollback hold=Data trace.kind=ChangedFile trace.name=data pod-0=app:2
			pod/held-file-0                watch.trace.kind=ChangedFile running
			deployment/held-connection     state=NoRollback hold=Data trace.kind=Connection pod-0=app:2
			pod/held-connection-0          watch.trace.kind=Connection running
			deployment/held-hook           state=NoRollback hold=Data trace.kind=Hook pod-0=app:2
			deployment/held-withdrawn      state=NoRollback hold=Withdrawn isRevert goodIsWithdrawn pod-0=app:1
			deployment/restored            state=Restored retries=2 !migratedIn pod-0=app:1
			deployment/retry-due           state=Restored retries=1 !migratedIn pod-0=app:1
			deployment/retry               state=Retry retries=1 candidate earlierFailure pod-0=app:flaky
			deployment/postponed           state=Postponed failure.waiting failure.awaited.kind=ConfigMap
			deployment/reverted            state=Trial history.replaced isRevert !goodIsWithdrawn pod-0=app:1
			deployment/withdrawn           state=Trial history.replaced isRevert goodIsWithdrawn
			Stopped:/withdrawn-0           since
			deployment/stopped             !history.state pod-0=app:1
			Stopped:/stopped-0             since
			pod/stopped-0                  !running
			deployment/stopped-trial       state=Trial !isRevert !goodIsWithdrawn pod-0=app:2
			Stopped:/stopped-trial-0       since
			deployment/image-volume        !history.state good.0 reference=code:1
			deployment/image-volume-trial  state=Trial candidate !migratedIn reference=code:1 reference=code:2
			pod/image-volume-trial-0       reference=code:2 claimName=image-volume-trial running
			deployment/init-copy           !history.state good.0 initContainers.0.image=task:1
			deployment/init-copy-trial     state=Trial candidate initContainers.0.image=task:1 initContainers.0.image=task:2
			pod/init-copy-trial-0          initContainers.0.volumeMounts.0.name=code claimName=init-copy-trial running`,
		"claims": `
			deployment/settled             !history.state !claimCopy keptCopies.0.spare=true pod-0=app:2
			deployment/copying             state=Trial stage=Copying keptCopies.0.unfinished=true !copiedFor !pod-0
			deployment/restorable          state=Trial stage=Restorable dirs.copy copiedFor.images.0=app:2 !candidate pod-0=app:2
			deployment/restoring           state=Restored stage=Restoring migratedIn !hadRestore !pod-0
			deployment/restored            state=Restored stage=Restored hadRestore retries=2 !migratedIn pod-0=app:1
			deployment/abandoned           state=Trial stage=Abandoned claimCopy.why=container candidate pod-0=app:2
			deployment/copy-failed         state=Trial stage=CopyFailed claimCopy.why=cp !keptCopies pod-0=app:2
			deployment/no-room             state=Restored stage=CopyFailed lacksRoom wasRefused pod-0=app:1
			deployment/restore-failed      state=NoRollback hold=Data stage=RestoreFailed pod-0=app:2
			pod/group-0                    fsGroup=1001 claimName=group running
			pod/from-backup-0              fsGroup=1001 claimName=from-backup attempts=2 running
			pod/from-backup-stopped-0      fsGroup=1001 claimName=from-backup-stopped !running
			Stopped:/from-backup-stopped-0 since
			pod/before-install-0           claimName=before-install running
			PersistentVolumeClaim:/not-installed  accessModes.0=ReadWriteOnce`,
		"applications": `
			PersistentVolumeClaim:/one-pod  accessModes.0=ReadWriteOncePod
			pod/one-pod-replicas-0          claimName=one-pod running
			pod/one-pod-replicas-1          claimName=one-pod running
			PersistentVolumeClaim:/shared   accessModes.0=ReadWriteOncePod
			pod/one-pod-a-0                 claimName=shared running
			pod/one-pod-b-0                 claimName=shared running
			Service:/balancer-address       type=LoadBalancer metallb.io/loadBalancerIPs=203.0.113.7
			Service:/balancer-pool          type=LoadBalancer metallb.io/address-pool=office
			Service:/balancer-internal      type=LoadBalancer io/aws-load-balancer-scheme=internal
			pod/named-0                     dev/restart-on-change=main secretName=named attempts=1 running
			pod/named-renewed-0             dev/restart-on-change=main secretName=named-renewed attempts=1 running
			Secret:/named-renewed           WORD=other
			pod/all-containers-0            dev/restart-on-change=true secretName=all-containers running
			Job:/argo-sync-fail             io/hook=SyncFail
			job/argo-sync-fail              result.complete=true
			Job:/argo-skip                  io/hook=Skip
			job/argo-skip                   result.complete=true
			Job:/argo-skip-running          io/hook=Skip
			pod/argo-skip-running-0         running
			deployment/hooked               !history.state hookRelease=2 pod-0=app:2
			job/hooked-pre                  release=2 result.complete=true
			job/hooked-post                 release=2 result.complete=true
			deployment/policy-ahead         state=Trial awaitsHook pod-0=app:1
			job/policy-ahead-pre            release=2 result.complete=false
			deployment/restarted            !history.state restart
			pod/restarted-0                 initContainers.0.name=migrate running
			pod/hidden-volume-0             image=db:1 mountPath=/data claimName=hidden-volume running
			meta:user.problems              kind=HiddenVolume
			pod/dns-0                       containerPort=53 protocol=UDP running
			Secret:/chart                   io/managed-by=Helm sh/chart=chart-2.0.0 WORD=eeeeffffgggghhhh
			pod/chart-0                     claimName=chart secretRef.name=chart attempts=1 running
			PersistentVolumeClaim:/existing accessModes.0=ReadWriteOnce
			pod/claim-forgotten-0           claimName=claim-forgotten running
			SidecarSet:side-waiting         image=side:2 value=warn
			pod/side-waiting-0              image=side:1 !image=side:2 running
			pod/side-job-0                  main.exit.exitCode=0 side.running
			Passive:/policy-typo%NetworkPolicy.networking.k8s.io   from.0.podSelector.matchLabels.app=dsn
			Passive:/policy-ahead%NetworkPolicy.networking.k8s.io  from.0.podSelector.matchLabels.app=custom
			Passive:/custom%Route.example.com                      spec.basicAuht
			Passive:%CustomResourceDefinition.apiextensions.k8s.io properties.basicAuth !basicAuht`,
	}
}
