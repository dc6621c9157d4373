package agent

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/agent/executor"
	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/release"
	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/images"
	"nodelet.dev/nodelet/internal/images/local"
	"nodelet.dev/nodelet/internal/images/pullrecords"
	"nodelet.dev/nodelet/internal/network/services"
	"nodelet.dev/nodelet/internal/node/eviction"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/source/checkpoint"
	"nodelet.dev/nodelet/internal/store"
)

// nodeletRelease describes the state files in testdata/NAME, which that nodelet release wrote.
type nodeletRelease struct {
	name, format string
	files        []string
	kinds        string // the bbolt bucket names and metadata keys in the files, as that release spelled them
	// converted means that the release had no named revision states. Today's code converts its histories and drops some fields.
	converted bool
}

func releases() []nodeletRelease {
	return []nodeletRelease{
		{"v0.0.0-2", "1", []string{"standalone", "cluster"}, `instances records
			ConfigMap Secret Service PersistentVolumeClaim PriorityClass SidecarSet Deployment ReplicaSet StatefulSet DaemonSet Job CronJob
			cluster/ConfigMap cluster/Secret cluster/Service cluster/PersistentVolumeClaim
			Event Stopped Evicted WorkloadState SidecarSetRevision ServiceAllocation ImageUse ImageMarks ImagePullIntent ImagePullRecord
			format user.bootID user.usesKey user.pullRecordSalt user.sidecarSlotVersion user.servicesActive user.drained user.pressure
			user.shutdown user.userns user.clusterEvents`, true},
		{"v0.0.0-3", "2", []string{"standalone"}, `instances records
			ConfigMap Secret Service PersistentVolumeClaim PersistentVolume PriorityClass SidecarSet
			Deployment ReplicaSet ReplicationController StatefulSet DaemonSet Job CronJob
			Event Stopped RetiredObject WorkloadState SidecarSetRevision ServiceAllocation ImageUse ImagePullRecord
			format user.bootID user.usesKey user.pullRecordSalt user.sidecarSlotVersion user.servicesActive user.dnsAddress`, true},
		{"v0.0.0-4", "2", append(slices.Collect(maps.Values(hotUpgradeFixtures())), "standalone"), `instances records
			ConfigMap Secret Service Endpoints EndpointSlice Namespace PersistentVolumeClaim PersistentVolume PriorityClass SidecarSet Passive
			Deployment ReplicaSet ReplicationController StatefulSet DaemonSet Job CronJob
			Event Stopped RetiredObject WorkloadState SidecarSetRevision ServiceAllocation ImageUse ImagePullRecord
			format user.bootID user.usesKey user.pullRecordSalt user.sidecarSlotVersion user.servicesActive user.dnsAddress user.imagesDir`, true},
		{"v0.1.0-1", "2", slices.Collect(maps.Keys(situationsOf("v0.1.0-1"))), `instances records
			ConfigMap Secret Service PersistentVolumeClaim SidecarSet Passive Deployment StatefulSet DaemonSet Job CronJob
			Event Stopped RetiredObject ConfigMapVersion WorkloadState SidecarSetRevision FollowedTags ServiceAllocation
			ImageUse ImagePullRecord
			format user.bootID user.usesKey user.pullRecordSalt user.sidecarSlotVersion user.servicesActive user.podAPIAccounts`, true},
		{"v0.1.0-2", "2", slices.Collect(maps.Keys(situationsOf("v0.1.0-2"))), `instances records
			ConfigMap Secret Service Endpoints EndpointSlice Namespace PersistentVolumeClaim PersistentVolume PriorityClass SidecarSet Passive
			Deployment ReplicaSet ReplicationController StatefulSet DaemonSet Job CronJob
			Application Event Stopped Evicted RetiredObject ConfigMapVersion WorkloadState SidecarSetRevision FollowedTags ServiceAllocation
			ImageUse ImagePullIntent ImagePullRecord
			format user.bootID user.usesKey user.pullRecordSalt user.sidecarSlotVersion user.servicesActive user.podAPIAccounts user.problems
			user.drained user.pressure user.shutdown user.userns user.devices user.imagesDir user.networksReleased`, false},
		{"v0.2.0", "2", []string{"standalone"}, `instances records
			ConfigMap Secret Service PersistentVolumeClaim SidecarSet Deployment Job CronJob
			Application Event ConfigMapVersion WorkloadState SidecarSetRevision ServiceAllocation ImageUse ImagePullRecord
			format user.bootID user.usesKey user.pullRecordSalt user.servicesActive user.problems`, false},
		{"v0.3.0", "2", slices.Collect(maps.Keys(situationsOf("v0.3.0"))), `instances records
			ConfigMap Secret Service PersistentVolumeClaim Deployment StatefulSet Job CronJob
			Application Event Stopped Evicted RetiredObject ConfigMapVersion WorkloadState ServiceAllocation
			ImageUse ImagePullRecord ImageLastRun
			format user.bootID user.usesKey user.pullRecordSalt user.servicesActive user.problems user.limitBackoffs`, false},
		{"v0.4.0", "2", slices.Collect(maps.Keys(situationsOf("v0.4.0"))), `instances records
			Secret Service PersistentVolumeClaim Passive Deployment StatefulSet
			Application Event Stopped WorkloadState ServiceAllocation ImageUse ImagePullRecord
			format user.bootID user.usesKey user.pullRecordSalt user.servicesActive user.problems
			user.keptObjectsHash user.omissions/file user.unownedObjects`, false},
		{"v0.5.0", "2", slices.Collect(maps.Keys(situationsOf("v0.5.0"))), `instances records
			Secret Service PersistentVolumeClaim PersistentVolume SidecarSet Passive Deployment StatefulSet Job CronJob
			cluster/ConfigMap cluster/Secret
			Application Event RetiredObject ConfigMapVersion WorkloadState SidecarSetRevision ServiceAllocation ImageUse ImagePullRecord
			format user.bootID user.usesKey user.pullRecordSalt user.servicesActive user.problems user.drained
			user.keptObjectsHash user.omissions/file user.unownedObjects`, false},
		{"v0.6.0", "2", slices.Collect(maps.Keys(situationsOf("v0.6.0"))), `instances records
			Secret Service PersistentVolumeClaim SidecarSet Passive Deployment Job
			Application Event Stopped RetiredObject ConfigMapVersion WorkloadState SidecarSetRevision ServiceAllocation ImageUse ImagePullRecord
			format user.bootID user.usesKey user.pullRecordSalt user.servicesActive user.problems user.keptObjectsHash`, false},
	}
}

func TestMigrationChangesOnlyTheFormat(t *testing.T) {
	for _, r := range releases() {
		for _, name := range r.files {
			_, path, want := openReleaseFixture(t, r.name, name)
			require.Equal(t, r.format, want["meta"]["format"])
			want["meta"]["format"] = strconv.Itoa(store.Format)
			require.Equal(t, want, dumpState(t, path), "%s/%s as a crash directly after Open would leave it", r.name, name)
		}
	}
}

// TestReleasedStateOpensWhole decodes every value of a released state file into today's types, and checks that no field is lost.
func TestReleasedStateOpensWhole(t *testing.T) {
	for _, r := range releases() {
		t.Run(r.name, r.requireLosslessDecode)
	}
}

func (rel nodeletRelease) requireLosslessDecode(t *testing.T) {
	kinds := sets.New[string]()
	for _, name := range rel.files {
		db, path, released := openReleaseFixture(t, rel.name, name)
		instances, err := db.All()
		require.NoError(t, err)
		require.Len(t, instances, len(released["instances"]))
		r := executor.Recover(db, instances, checkpoint.SidecarSets(db))
		require.Len(t, r.Stopped, len(released["Stopped"]))
		require.Len(t, r.Evicted, len(released["Evicted"]))
		require.Len(t, r.Workloads, len(released["WorkloadState"]))
		require.Len(t, r.SidecarSets.Desired, len(released["SidecarSet"]))
		require.Len(t, r.SidecarSets.Revisions, len(released["SidecarSetRevision"]))
		require.Equal(t, released["meta"]["user.drained"], r.DrainedSince)

		for _, in := range instances {
			require.NoError(t, db.Put(in))
		}
		rewritten := dumpState(t, path)
		for bucket, values := range released {
			entries, err := db.LoadEntries(bucket)
			require.NoError(t, err)
			for key, value := range values {
				kind, raw := bucket, []byte(value)
				switch bucket {
				case "instances", "records":
					rel.requireSameFields(t, bucket+" "+key, raw, []byte(rewritten[bucket][key]))
				case "meta":
					kind = key
				default:
					raw = entries[key]
				}
				kinds.Insert(kind)
				if into := storedType(kind); into != nil {
					require.NoError(t, json.Unmarshal(raw, into), "%s %s", kind, key)
					again, err := json.Marshal(into)
					require.NoError(t, err)
					rel.requireSameFields(t, kind+" "+key, raw, rel.withCandidatesAsGood(t, again))
				}
			}
		}
	}
	require.ElementsMatch(t, strings.Fields(rel.kinds), sets.List(kinds))
}

func TestReleasedStateKeepsObjectsOfOldRevisions(t *testing.T) {
	db, _, _ := openReleaseFixture(t, "v0.0.0-3", "standalone")
	objectCache := objects.NewCache()
	checkpoint.Open(db, objectCache)
	settings, found := objectCache.ConfigMap(pod.ObjectKey{NamespacedName: pod.ParseKey("default/settings-1")})
	require.True(t, found, "the old pods of Deployment surging need it")
	require.Equal(t, map[string]string{"color": "blue"}, settings.Data)
}

// storedType returns a pointer to the type of a stored kind, or nil if it is not JSON or its type is unexported.
func storedType(kind string) any {
	if kind := apis.ResolveKind(strings.TrimPrefix(kind, "cluster/")); kind != "" {
		return apis.New(kind)
	}
	return map[string]any{
		"Event": new(corev1.Event), "Stopped": new(podmanager.Stopped), "Evicted": new(podmanager.Eviction),
		"WorkloadState": new(workload.State), "SidecarSetRevision": new(sidecarset.Revision), "ServiceAllocation": new(services.Allocation),
		"ImageUse": new(map[string]images.ImageUse), "ImageMarks": new(local.SavedLabels), "ImagePullRecord": new(pullrecords.Record),
		"user.pressure": new(eviction.History), "user.userns": new(map[string]pod.IDRange), "ConfigMapVersion": new(corev1.ConfigMap),
		"Application": new(release.Application), "user.problems": new([]agentapi.Problem), "user.shutdown": new(shutdownTimes),
		"user.limitBackoffs": new(eviction.LimitBackoffs), "user.unownedObjects": new([]release.Unowned),
	}[kind]
}

// withCandidatesAsGood moves the candidate of each history back to the end of its good revisions, where v0.1.0-1 had it.
func (rel nodeletRelease) withCandidatesAsGood(t *testing.T, value json.RawMessage) json.RawMessage {
	t.Helper()
	var fields map[string]json.RawMessage
	if !rel.converted || !bytes.Contains(value, []byte(`"candidate":`)) || json.Unmarshal(value, &fields) != nil {
		return value
	}
	for name := range fields {
		fields[name] = rel.withCandidatesAsGood(t, fields[name])
	}
	if candidate := fields["candidate"]; candidate != nil {
		fields["good"] = fmt.Appendf(nil, "%s,%s]", bytes.TrimSuffix(fields["good"], []byte("]")), candidate)
	}
	out, err := json.Marshal(fields)
	require.NoError(t, err)
	return out
}

// isRetired reports whether a stored field served a rule that no longer exists, or is converted. See
// TestReleasedHistoriesGetTheirStates for the latter.
func (rel nodeletRelease) isRetired(path string) bool {
	return derivedFields.MatchString(path) || revertFields.MatchString(path) || rel.converted && retiredFields.MatchString(path)
}

// derivedFields matches the working slot of a hot upgrade, which the agent computes from the other fields.
var derivedFields = regexp.MustCompile(`\.sidecars\.[^.]+\.hot\.[^.]+\.working$`)

// revertFields matches the fields with which 0.6.0 and earlier recognized a revert. Any release can now withdraw the good revision.
var revertFields = regexp.MustCompile(`\.(history|groups\.[^.]+)\.(replaced|release\.isRevert)$`)

// isRenamedState reports whether a history's state has only changed from the name that 0.5.0 and earlier stored to its own name.
func isRenamedState(path string, old, current json.RawMessage) bool {
	renamed := map[string]string{`"Held"`: `"NoRollback"`, `"Restored"`: `"Postponed"`}
	name, found := renamed[string(old)]
	return strings.HasSuffix(path, ".state") && found && name == string(current)
}

var retiredFields = regexp.MustCompile(`\.rollout\.growth$|\.sidecars\.[^.]+\.(readySince|readyRestarts)$|` +
	`\.(history|groups\.[^.]+)\.(releasedAt|probation|evidence|retries|tainted|failure\.(late|suspects)|good.*\.(hadSuccessor|recovered))$`)

// requireSameFields compares two JSON values. The second may have more fields.
func (rel nodeletRelease) requireSameFields(t *testing.T, path string, old, current json.RawMessage) {
	t.Helper()
	var oldFields, currentFields map[string]json.RawMessage
	var oldItems, currentItems []json.RawMessage
	switch {
	case bytes.Equal(old, current), isRenamedState(path, old, current):
	case json.Unmarshal(old, &oldFields) == nil && json.Unmarshal(current, &currentFields) == nil:
		for name := range oldFields {
			if !rel.isRetired(path + "." + name) {
				rel.requireSameFields(t, path+"."+name, oldFields[name], currentFields[name])
			}
		}
	case json.Unmarshal(old, &oldItems) == nil && json.Unmarshal(current, &currentItems) == nil && len(oldItems) == len(currentItems):
		for i := range oldItems {
			rel.requireSameFields(t, fmt.Sprintf("%s[%d]", path, i), oldItems[i], currentItems[i])
		}
	default:
		t.Fatalf("%s was stored as %s and is read as %s", path, old, current)
	}
}
