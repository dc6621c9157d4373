package agent

import (
	"encoding/json"
	"strconv"

	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/source/checkpoint"
	"nodelet.dev/nodelet/internal/store"
)

// recovered returns what the agent before this one left in the state file. What cannot be read
// is logged, and holds up nothing.
func recovered(db *store.Store, pods []pod.Instance) podmanager.Recovered {
	revisions, err := db.LoadNotes(noteRevision)
	if err != nil {
		klog.ErrorS(err, "Cannot load the revisions of SidecarSets")
	}
	workloads, err := db.LoadNotes(noteWorkload)
	if err != nil {
		klog.ErrorS(err, "Cannot load the states of workloads")
	}
	version, err := strconv.ParseInt(loadMeta(db, metaSlotVersion, "0"), 10, 64)
	if err != nil {
		klog.ErrorS(err, "Cannot read the newest version number of a hot upgrade; continuing with the time")
	}
	return podmanager.Recovered{
		Pods:         pods,
		Stopped:      loadNotes[podmanager.Stopped](db, podmanager.ReasonStopped),
		Evicted:      loadNotes[podmanager.Eviction](db, podmanager.ReasonEvicted),
		DrainedSince: loadMeta(db, metaDrained, ""), Workloads: workloads,
		SidecarSets: podmanager.SavedSidecarSets{
			Wanted: checkpoint.SidecarSets(db), Revisions: revisions, SlotVersion: version,
		},
	}
}

func loadMeta(db *store.Store, name, otherwise string) string {
	raw, err := db.Meta(name)
	if err != nil {
		klog.ErrorS(err, "Cannot load a value of the state file", "name", name)
	}
	if len(raw) == 0 {
		return otherwise
	}
	return string(raw)
}

// loadNotes returns the notes of a kind by the pods that they are about.
func loadNotes[T any](db *store.Store, kind string) map[types.NamespacedName]T {
	raw, err := db.LoadNotes(kind)
	if err != nil {
		klog.ErrorS(err, "Cannot load which pods are suspended", "reason", kind)
	}
	notes := map[types.NamespacedName]T{}
	for name, text := range raw {
		var note T
		if err := json.Unmarshal(text, &note); err != nil {
			klog.ErrorS(err, "Cannot read why a pod is suspended", "pod", name, "reason", kind)
		}
		notes[pod.ParseKey(name)] = note
	}
	return notes
}
