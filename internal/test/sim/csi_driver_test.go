package sim

import (
	"errors"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/node/volumes/csi/lifecycle"
)

// csiDriver models a CSI driver whose calls can fail, take effect late or hang. As the CSI specification requires, it
// rejects concurrent calls for one volume. A staging path is the volume's handle, and a target path is the pod's UID.
type csiDriver struct {
	w              *simulation
	stages, mounts bool
	boot           int
	// needsCleanup maps the paths that must be unstaged or unpublished to their volumes. Unlike activeMounts, it survives a reboot.
	needsCleanup                 map[string]string
	activeMounts, busy, attached map[string]bool
}

// errFinal is an error after which the call has had no effect and will have none.
var errFinal = errors.New("the driver refuses")

func newCSIDriver(w *simulation) *csiDriver {
	return &csiDriver{w: w, stages: w.chance(0.8), mounts: w.chance(0.7), needsCleanup: map[string]string{}}
}

// handleReboot drops the mounts. The volumes may have been detached by force meanwhile.
func (d *csiDriver) handleReboot() {
	if d.boot != d.w.boots {
		d.boot, d.activeMounts, d.busy, d.attached = d.w.boots, map[string]bool{}, map[string]bool{}, map[string]bool{}
	}
}

func (d *csiDriver) mounted(path string) bool { return d.mounts && d.activeMounts[path] }

func (d *csiDriver) setAttached(handle string, attached bool) {
	d.w.csi.checkRecords()
	for _, path := range sortedKeys(d.needsCleanup) {
		if !attached && d.needsCleanup[path] == handle {
			d.w.violate("INV-35", "volume %s is not reported in use, but %s is set up", handle, path)
		}
	}
	d.attached[handle] = attached
}

func (d *csiDriver) call(op lifecycle.Op, handle, path string, respond func(error)) {
	w, boot, f, failure := d.w, d.boot, d.w.chaos.fault(), errors.New("the driver fails")
	w.logf("  %s %s at %s (fault: %v)", op, handle, path, f)
	if d.busy[handle] {
		respond(failure)
		return
	}
	if f == faultNoEffect {
		respond(errFinal)
		return
	}
	d.busy[handle] = true
	latency := w.between(0, 2*time.Second)
	switch f {
	case faultDelayedEffect:
		latency = w.between(0, time.Minute)
		respond(failure)
	case faultHang:
		latency = w.between(csiCallTimeout, 3*time.Minute)
	case faultNone:
		failure = nil
	default:
	}
	w.after(latency, func() {
		if boot != w.boots {
			return
		}
		d.busy[handle] = false
		if f != faultHang {
			d.apply(op, handle, path)
			respond(failure)
		}
	})
}

func (d *csiDriver) apply(op lifecycle.Op, handle, path string) {
	w := d.w
	switch op {
	case lifecycle.Unstage, lifecycle.Unpublish:
		delete(d.needsCleanup, path)
		delete(d.activeMounts, path)
		for _, other := range sortedKeys(d.needsCleanup) {
			if op == lifecycle.Unstage && d.needsCleanup[other] == handle {
				w.violate("INV-34", "volume %s is unstaged while it is published at %s", handle, other)
			}
		}
		uses := func(c *container) bool { return c.uid == types.UID(path) && c.alive && !c.createdExternally }
		if slices.ContainsFunc(w.node.containers, uses) {
			w.violate("INV-15", "volume %s is unpublished while a container of %s runs", handle, path)
		}
	default:
		if !d.attached[handle] {
			w.violate("INV-35", "%s of volume %s, which is not attached", op, handle)
		}
		if op != lifecycle.Stage && d.stages && !d.activeMounts[handle] {
			w.violate("INV-34", "volume %s is published, but not staged", handle)
		}
		d.needsCleanup[path], d.activeMounts[path] = handle, true
	}
	w.csi.checkRecords()
}
