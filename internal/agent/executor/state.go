package executor

import (
	"cmp"
	"encoding/json"
	"strconv"

	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

// Keys of the pod manager's state in the state file. The kind of a suspension note is its reason.
const (
	NoteRevision    = "SidecarSetRevision"
	NoteWorkload    = "WorkloadState"
	MetaDrained     = "drained"
	metaSlotVersion = "sidecarSlotVersion"
)

// logStoreError logs a failed write. Only workers wait for the disk, before an irreversible action.
func logStoreError(uid types.UID, err error) {
	if err != nil {
		klog.ErrorS(err, "Cannot store a pod", "uid", uid)
	}
}

func (x *Executor) saveSidecarSets(e podmanager.SaveSidecarSets) podmanager.SidecarSetsSaved {
	err := x.Notes.SaveNotes(NoteRevision, e.Put, e.Drop)
	if err == nil && e.SlotVersion > 0 {
		err = x.Notes.PutMeta(metaSlotVersion, []byte(strconv.FormatInt(e.SlotVersion, 10)))
	}
	if err != nil {
		klog.ErrorS(err, "Cannot store the revisions of SidecarSets; nothing is injected or updated before that works")
	}
	return podmanager.SidecarSetsSaved{Err: err}
}

func (x *Executor) saveWorkloads(e podmanager.SaveWorkloads) podmanager.WorkloadsSaved {
	err := x.Notes.SaveNotes(NoteWorkload, e.Put, e.Drop)
	if err != nil {
		klog.ErrorS(err, "Cannot store the states of workloads; pods of finished Jobs stay until that works")
	}
	return podmanager.WorkloadsSaved{SaveWorkloads: e, Err: err}
}

func (x *Executor) forgetSuspension(e podmanager.ForgetSuspension) {
	if err := x.Notes.SaveNotes(e.Reason, nil, []string{e.Key.String()}); err != nil {
		klog.ErrorS(err, "Cannot delete the stored suspension of a pod", "pod", e.Key, "reason", e.Reason)
	}
}

// Recover loads the manager's stored state. Unreadable parts are logged and do not block the rest.
func Recover(db NoteStore, pods []pod.Instance, sets []*kruise.SidecarSet) podmanager.Recovered {
	version, err := strconv.ParseInt(cmp.Or(LoadMeta(db, metaSlotVersion), "0"), 10, 64)
	if err != nil {
		klog.ErrorS(err, "Cannot read the newest version number of a hot upgrade; continuing with the time")
	}
	return podmanager.Recovered{
		Pods:         pods,
		Stopped:      loadSuspensions[podmanager.Stopped](db, podmanager.ReasonStopped),
		Evicted:      loadSuspensions[podmanager.Eviction](db, podmanager.ReasonEvicted),
		DrainedSince: LoadMeta(db, MetaDrained),
		Workloads:    loadNotes(db, NoteWorkload),
		SidecarSets:  podmanager.SavedSidecarSets{Wanted: sets, Revisions: loadNotes(db, NoteRevision), SlotVersion: version},
	}
}

// LoadMeta returns a value of the state file, or "" if it is missing or unreadable.
func LoadMeta(db NoteStore, name string) string {
	raw, err := db.Meta(name)
	if err != nil {
		klog.ErrorS(err, "Cannot load a value of the state file", "name", name)
	}
	return string(raw)
}

func loadNotes(db NoteStore, kind string) map[string][]byte {
	notes, err := db.LoadNotes(kind)
	if err != nil {
		klog.ErrorS(err, "Cannot load part of the state file", "kind", kind)
	}
	return notes
}

func loadSuspensions[T podmanager.Stopped | podmanager.Eviction](db NoteStore, reason string) map[types.NamespacedName]T {
	notes := map[types.NamespacedName]T{}
	for name, text := range loadNotes(db, reason) {
		var note T
		if err := json.Unmarshal(text, &note); err != nil {
			klog.ErrorS(err, "Cannot read why a pod is suspended", "pod", name, "reason", reason)
		}
		notes[pod.ParseKey(name)] = note
	}
	return notes
}
