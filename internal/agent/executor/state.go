package executor

import (
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/store"
)

// Keys of the pod manager's state in the state file. Pod suspensions are stored in one collection per reason.
const (
	RevisionCollection = "SidecarSetRevision"
	WorkloadCollection = "WorkloadState"
	MetaDrained        = "drained"

	hotUpgradeVersionKey store.Value[int64] = "sidecarSlotVersion"
)

// logStoreError logs a failed write. Only workers wait for the disk, before an irreversible action.
func logStoreError(uid types.UID, err error) {
	if err != nil {
		klog.ErrorS(err, "Cannot store a pod", "uid", uid)
	}
}

func (x *Executor) saveSidecarSets(e controller.SaveSidecarSets) controller.SidecarSetsSaved {
	err := x.Entries.SaveEntries(RevisionCollection, e.Put, e.Drop)
	if err == nil && e.HotUpgradeVersion > 0 {
		err = hotUpgradeVersionKey.Save(x.Entries, e.HotUpgradeVersion)
	}
	if err != nil {
		klog.ErrorS(err, "Cannot store SidecarSet revisions; injection and updates are paused until the write succeeds")
	}
	return controller.SidecarSetsSaved{Err: err}
}

func (x *Executor) saveWorkloads(e controller.SaveWorkloads) controller.WorkloadsSaved {
	err := x.Entries.SaveEntries(WorkloadCollection, e.Put, e.Drop)
	if err != nil {
		klog.ErrorS(err, "Cannot store workload states; pods of finished Jobs are kept until the write succeeds")
	}
	return controller.WorkloadsSaved{Err: err}
}

func (x *Executor) forgetSuspension(e podmanager.ForgetSuspension) {
	if err := x.Entries.SaveEntries(e.Reason, nil, []string{e.Key.String()}); err != nil {
		klog.ErrorS(err, "Cannot delete the stored suspension of a pod", "pod", e.Key, "reason", e.Reason)
	}
}

// Recover loads the manager's stored state. Unreadable parts are logged and do not block the rest.
func Recover(db EntryStore, pods []pod.Instance, sets []*kruise.SidecarSet) controller.StateRecovered {
	version, err := hotUpgradeVersionKey.Load(db)
	if err != nil {
		klog.ErrorS(err, "Cannot load the last hot upgrade version; deriving the next one from the clock")
	}
	return controller.StateRecovered{
		Pods:         pods,
		Stopped:      loadSuspensions[podmanager.Stopped](db, podmanager.ReasonStopped),
		Evicted:      loadSuspensions[podmanager.Eviction](db, podmanager.ReasonEvicted),
		DrainedSince: LoadMeta(db, MetaDrained),
		Workloads:    loadEntries(db, WorkloadCollection),
		SidecarSets:  controller.SavedSidecarSets{Desired: sets, Revisions: loadEntries(db, RevisionCollection), HotUpgradeVersion: version},
	}
}

// LoadMeta returns a value of the state file, or "" if it is missing or unreadable.
func LoadMeta(db EntryStore, name string) string {
	raw, err := db.Meta(name)
	if err != nil {
		klog.ErrorS(err, "Cannot load a value of the state file", "name", name)
	}
	return string(raw)
}

func loadEntries(db EntryStore, kind string) map[string][]byte {
	entries, err := db.LoadEntries(kind)
	if err != nil {
		klog.ErrorS(err, "Cannot load part of the state file", "kind", kind)
	}
	return entries
}

func loadSuspensions[T podmanager.Stopped | podmanager.Eviction](db EntryStore, reason string) map[types.NamespacedName]T {
	stored, err := store.Collection[T](reason).Load(db)
	if err != nil { // a pod with a corrupt entry stays suspended
		klog.ErrorS(err, "Cannot load some pod suspensions", "reason", reason)
	}
	entries := map[types.NamespacedName]T{}
	for name, entry := range stored {
		entries[pod.ParseKey(name)] = entry
	}
	return entries
}
