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

// metaBoot is the name under which the store keeps the ID of the last boot.
const metaBoot = "bootID"

// newEvents returns the events of the agents before this one, with those of its own start.
func newEvents(facts node.Facts, version string, db *store.Store, count func(kind, reason string)) *events.Log {
	log := events.NewLog("nodelet", facts.Name)
	log.Observe(count)
	if err := log.Load(db); err != nil {
		klog.ErrorS(err, "Cannot take up all events")
	}
	log.Node(corev1.EventTypeNormal, "Starting", "Starting nodelet "+version)
	boot, err := db.Meta(metaBoot)
	if err == nil && len(boot) > 0 && string(boot) != facts.BootID {
		log.Node(corev1.EventTypeWarning, "Rebooted", fmt.Sprintf("The machine has been rebooted, boot id: %s", facts.BootID))
	}
	if err == nil && string(boot) != facts.BootID {
		err = db.Soon().PutMeta(metaBoot, []byte(facts.BootID))
	}
	if err != nil {
		klog.ErrorS(err, "Cannot remember the boot of the machine")
	}
	recordSwap(log, facts.SwapBytes, volumes.KeepsFromSwap())
	return log
}

// recordSwap warns where Secrets and other volumes in memory may be written to a disk.
func recordSwap(log *events.Log, swapBytes int64, kept bool) {
	if swapBytes > 0 && !kept {
		log.Node(corev1.EventTypeWarning, "PossibleMemoryBackedVolumesOnDisk",
			"The machine has swap, and its kernel cannot keep volumes in memory out of it: Secrets may be written to the disk; switch the swap "+
				"off, or use Linux 6.4 or newer")
	}
}

// recordProblem records what a source could not accept, on the object that it is about.
func recordProblem(log *events.Log, p objects.Problem) {
	kind, reason := corev1.EventTypeWarning, "FailedValidation" // upstream's word for whatever is wrong with an object
	if p.Note() && !p.Warning() {
		kind = corev1.EventTypeNormal
	}
	if p.Note() || p.Reason == objects.ReasonDuplicate { // nothing is wrong with the object itself
		reason = p.Reason
	}
	if p.Object.Name == "" {
		log.Node(kind, cmp.Or(p.Reason, reason), p.Message)
		return
	}
	log.Add(corev1.ObjectReference{APIVersion: "v1", Kind: p.Kind, Namespace: p.Object.Namespace, Name: p.Object.Name}, kind, reason,
		p.Message)
}
