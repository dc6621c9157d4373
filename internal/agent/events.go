package agent

import (
	"cmp"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/node"
	"nodelet.dev/nodelet/internal/node/volumes"
	"nodelet.dev/nodelet/internal/store"
	"nodelet.dev/nodelet/internal/telemetry/events"
)

// bootIDKey is the store key for the last boot ID.
const bootIDKey = "bootID"

// newEvents loads the stored event log and records the startup events.
func newEvents(nodeInfo node.Info, version string, db *store.Store, count func(kind, reason string)) *events.Log {
	log := events.NewLog("nodelet", nodeInfo.Name)
	log.Observe(count)
	if err := log.Load(db); err != nil {
		klog.ErrorS(err, "Cannot load some stored events")
	}
	log.Node(corev1.EventTypeNormal, "Starting", "Starting nodelet "+version)
	boot, err := db.Meta(bootIDKey)
	if err == nil && len(boot) > 0 && string(boot) != nodeInfo.BootID {
		log.Node(corev1.EventTypeWarning, "Rebooted", fmt.Sprintf("The machine has been rebooted, boot id: %s", nodeInfo.BootID))
	}
	if err == nil && string(boot) != nodeInfo.BootID {
		err = db.Async().PutMeta(bootIDKey, []byte(nodeInfo.BootID))
	}
	if err != nil {
		klog.ErrorS(err, "Cannot load or store the boot ID")
	}
	warnIfSecretsCanSwap(log, nodeInfo.SwapBytes, volumes.SupportsNoSwap())
	return log
}

// warnIfSecretsCanSwap warns if Secrets and other memory-backed volumes can be swapped to disk.
func warnIfSecretsCanSwap(log *events.Log, swapBytes int64, noswap bool) {
	if swapBytes > 0 && !noswap {
		log.Node(corev1.EventTypeWarning, "PossibleMemoryBackedVolumesOnDisk",
			"Swap is enabled and the kernel lacks the tmpfs noswap option, so Secrets may be written to disk; "+
				"disable swap, or use Linux 6.4 or newer")
	}
}

// recordProblem records a source's problem as an event on the affected object, or else on the node.
func recordProblem(log *events.Log, p objects.Problem) {
	kind, reason := corev1.EventTypeWarning, "FailedValidation" // the kubelet's reason for any invalid object
	if p.IsInformational() && !p.Warning() {
		kind = corev1.EventTypeNormal
	}
	if p.IsInformational() || p.Reason == objects.ReasonDuplicate { // nothing is wrong with the object itself
		reason = p.Reason
	}
	if p.Object.Name == "" {
		log.Node(kind, cmp.Or(p.Reason, reason), p.Message)
		return
	}
	log.Add(corev1.ObjectReference{APIVersion: "v1", Kind: p.Kind, Namespace: p.Object.Namespace, Name: p.Object.Name}, kind, reason,
		p.Message)
}
