package housekeeping

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/node/cgroups"
	"nodelet.dev/nodelet/internal/node/gc"
	"nodelet.dev/nodelet/internal/node/logs"
	"nodelet.dev/nodelet/internal/node/volumes"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/cache"
	"nodelet.dev/nodelet/internal/store"
	"nodelet.dev/nodelet/internal/telemetry/events"
	"nodelet.dev/nodelet/pleg"
	"nodelet.dev/nodelet/runtime"
)

const (
	// Period is the housekeeping interval.
	Period = 10 * time.Second
	// sweepTimeout limits the removal of orphaned pod directories in one RunOnce, and separately that of deleted
	// claims. There may be very many files; the next call continues.
	sweepTimeout = 300 * time.Millisecond
	// cgroupSweepPeriod is the interval of scans for orphaned cgroups. They remain only after an agent crash, and a
	// scan reads every directory of every hierarchy.
	cgroupSweepPeriod = time.Minute
)

// Options are the dependencies of a Housekeeper.
type Options struct {
	Endpoint       string // of the runtime
	LogsDir        string // of all pods
	Runtime        *runtime.Client
	PLEG           *pleg.PLEG
	InitialListing *InitialListing
	Store          *store.Store
	Pods           *cache.Cache
	Events         *events.Log
	Logs           *logs.Manager
	Cgroups        *cgroups.Manager
	Volumes        *volumes.Manager
	Now            func() pod.Timestamp
}

// KnownPods are the pods whose files and cgroups must stay.
type KnownPods interface {
	HasPod(uid types.UID) bool
	PodUIDs() iter.Seq[types.UID]
}

// Housekeeper cleans up after deleted pods. ListRuntimePods and ReleaseNetworks have their own goroutines; the rest
// runs on the sync loop.
type Housekeeper struct {
	Options
	startedAt time.Time
	ready     readiness
	// teardownErrors holds the last error for each orphaned pod directory that cannot be removed.
	teardownErrors map[types.UID]string
	// lastCgroupSweep is the time of the last cgroup scan.
	lastCgroupSweep time.Time
	// staleSandboxes passes the sandboxes of earlier boots from ListRuntimePods to ReleaseNetworks.
	staleSandboxes chan []string
}

// New returns a Housekeeper.
func New(o Options) *Housekeeper {
	return &Housekeeper{Options: o, startedAt: time.Now(), staleSandboxes: make(chan []string, 1)}
}

// RunOnce runs one cleanup. Orphans can be identified only after all sources have synced and the runtime was listed.
func (h *Housekeeper) RunOnce(ctx context.Context, m KnownPods) {
	h.recordReadiness(time.Now())
	h.Logs.RetryRemovals()
	if err := h.Store.RemoveOldCorruptFiles(time.Now()); err != nil {
		klog.V(2).InfoS("Cannot tidy up the state directory", "err", err)
	}
	h.SweepClaims(ctx)
	if !h.Pods.Sources().Complete() {
		return
	}
	h.Runtime.KillOrphanedShims()
	h.sweepCgroups(ctx, m)
	sweepCtx, cancel := context.WithTimeout(ctx, sweepTimeout)
	defer cancel()
	h.removeLeftovers(sweepCtx, m)
}

// readiness is the node readiness last recorded in an event.
type readiness int

const (
	readinessUnknown readiness = iota
	readinessYes
	readinessNo
)

// recordReadiness records an event when the runtime becomes unavailable or recovers.
func (h *Housekeeper) recordReadiness(now time.Time) {
	err := h.PLEG.Check(now)
	switch {
	case err != nil && h.ready != readinessNo:
		if h.ready == readinessUnknown && now.Sub(h.startedAt) < Period {
			return // allow time for the first relist
		}
		h.ready = readinessNo
		h.Events.Node(corev1.EventTypeWarning, "NodeNotReady",
			fmt.Sprintf("The container runtime at %s is unavailable: %v; running pods continue, but none can start", h.Endpoint, err))
	case err == nil && h.ready != readinessYes:
		h.ready = readinessYes
		h.Events.Node(corev1.EventTypeNormal, "NodeReady", "The container runtime at "+h.Endpoint+" is reachable")
	}
}

func (h *Housekeeper) sweepCgroups(ctx context.Context, m KnownPods) {
	if time.Since(h.lastCgroupSweep) < cgroupSweepPeriod {
		return
	}
	h.lastCgroupSweep = time.Now()
	if err := h.Cgroups.RemoveOrphans(ctx, m.PodUIDs()); err != nil {
		h.Events.Node(corev1.EventTypeWarning, "FailedToRemoveCgroup", err.Error())
	}
}

// removeLeftovers removes the files of unknown pods until ctx is done.
func (h *Housekeeper) removeLeftovers(ctx context.Context, m KnownPods) {
	uids, err := h.Volumes.ListPodUIDs()
	if err != nil {
		klog.V(2).InfoS("Cannot look for directories of vanished pods", "err", err)
		return
	}
	teardownErrors := map[types.UID]string{}
	for _, uid := range uids {
		if ctx.Err() != nil {
			return
		}
		// The log directory is shared with other agents. A pod directory under our root proves that these logs are ours.
		if m.HasPod(uid) {
			if !h.tornDown(uid) {
				continue
			}
		} else if err := gc.RemoveLogsOf(h.LogsDir, uid); err != nil {
			klog.ErrorS(err, "Cannot remove the logs of a vanished pod", "podUID", uid)
			continue
		}
		if err := h.tearDown(ctx, uid); errors.Is(err, volumes.ErrPending) {
			teardownErrors[uid] = h.teardownErrors[uid]
		} else if err != nil && ctx.Err() == nil {
			teardownErrors[uid] = err.Error()
			if h.teardownErrors[uid] != teardownErrors[uid] { // do not repeat an unchanged error
				h.Events.Node(corev1.EventTypeWarning, "FailedUnMount", teardownErrors[uid])
			}
		}
	}
	h.teardownErrors = teardownErrors
}

// tornDown reports whether the pod worker has torn down the volumes of an API server pod. After a crash, the checkpoint
// of a CSI volume can still list such a pod, which would keep the volume attached until the pod is deleted.
func (h *Housekeeper) tornDown(uid types.UID) bool {
	r, found := h.Pods.Get(uid)
	return found && r.Record.TornDown && pod.FromCluster(r.Pod)
}

// tearDown does not wait for a CSI driver or a file server, since it runs on the sync loop. A later call gets the result.
func (h *Housekeeper) tearDown(ctx context.Context, uid types.UID) error {
	if !h.Volumes.TearDownMayBlock(uid) {
		return TearDown(ctx, h.Cgroups, h.Volumes, uid)
	}
	if err := h.Cgroups.Remove(ctx, uid); err != nil {
		return err
	}
	canceledCtx, cancel := context.WithCancel(ctx)
	cancel()
	return h.Volumes.TearDown(canceledCtx, uid)
}

// SweepClaims erases the data of explicitly deleted claims for a short time; the next call continues.
func (h *Housekeeper) SweepClaims(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, sweepTimeout)
	defer cancel()
	if err := h.Volumes.Claims.Sweep(ctx); err != nil {
		h.Events.Node(corev1.EventTypeWarning, "VolumeFailedDelete", err.Error())
	}
}

// CgroupRemover removes pod cgroups.
type CgroupRemover interface {
	// Remove kills the remaining processes of a pod, or fails.
	Remove(ctx context.Context, uid types.UID) error
}

// TearDown removes the volumes of a pod only after all processes that could use them have exited (INV-15).
func TearDown(ctx context.Context, podCgroups CgroupRemover, volumeManager *volumes.Manager, uid types.UID) error {
	if err := podCgroups.Remove(ctx, uid); err != nil {
		return err
	}
	return volumeManager.TearDown(ctx, uid)
}
