package executor

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/prereq"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/pleg"
	"nodelet.dev/nodelet/podworkers"
)

// Controllers is implemented by [controller.Manager].
type Controllers interface {
	Handle(now pod.Timestamp, e podmanager.Event) []podmanager.Effect
}

// Workers is implemented by [podworkers.Workers].
type Workers interface {
	StartWorker(p *corev1.Pod, specHash string, workerState pod.Record, runtimeStatus pod.Observation)
	Dispatch(uid types.UID, u podworkers.Update) bool
	HandlePLEG(changes *pleg.Changes) (changed, orphans []pleg.Change)
	TakeReports() (reports []podsync.Report, finished []types.UID)
	Forget(uid types.UID)
}

// PodStore checkpoints pod specs and worker state in the state file, without waiting for the disk.
type PodStore interface {
	Put(checkpoint pod.Instance) error
	PutSpecs(checkpoint pod.Instance) error
	Delete(uid types.UID) error
}

// EntryStore persists the manager's state other than pods. Its writes wait for the disk.
type EntryStore interface {
	LoadEntries(kind string) (map[string][]byte, error)
	SaveEntries(kind string, put map[string][]byte, drop []string) error
	Meta(key string) ([]byte, error)
	PutMeta(key string, value []byte) error
}

// Node manages the resources of the host.
type Node interface {
	// AddPod adopts a pod's existing cgroup, host ports and logs, and returns its worker's initial state.
	AddPod(p *corev1.Pod, workerState pod.Record) pod.Record
	ClaimPorts(p *corev1.Pod)
	PullImages(images, early map[string]prereq.PrePullOptions)
	CheckPaths(paths []prereq.RequiredPath)
	RunClaimTasks(tasks []claims.Task)
	WatchListeners(checks map[apps.Key]apps.ListenerCheck)
	LastLogLines(path string) []string
	// LastProbeAnswer returns "" for an unknown pod.
	LastProbeAnswer(uid types.UID, container string) string
	SetSuspended(reason string)
	PodsStopped(e podmanager.NodeSuspensionFinished)
}

// PodCache is the writing side of the pod status cache.
type PodCache interface {
	Put(r podsync.Report) (previous podsync.Report)
	PutPending(p *corev1.Pod, why pod.Wait)
	PutRejected(p *corev1.Pod, why pod.Wait)
	DropPending(key pod.ObjectKey)
	Describe(uid types.UID, d pod.StatusOverlay)
	Forget(uid types.UID)
}

// View receives the manager's part of the published snapshot.
type View interface {
	Publish(s controller.Status)
	PublishPod(key pod.ObjectKey, progress podmanager.PodProgress)
}

// Cluster reports to the API server, if there is one.
type Cluster interface {
	ReportPending(p *corev1.Pod, why pod.Wait)
	Deleted(p *corev1.Pod)
	Forget(uid types.UID)
}

// Recorder records events and metrics.
type Recorder interface {
	RecordEvent(e podmanager.RecordEvent)
	RecordProblem(p objects.Problem)
	CountRejection(reason string)
	CountResize(before, after *corev1.Pod)
	DeleteMetrics(key types.NamespacedName, uid types.UID)
}
