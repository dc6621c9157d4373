package sim

import (
	"errors"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/node/volumes/csi/lifecycle"
)

// csiDriver is a driver that fails before the effect of a call, after it, late or never. As the specification asks, it
// refuses a call while another one for the volume is running. A staging path is the volume's handle, and a target
// path is the pod's UID.
type csiDriver struct {
	w              *world
	stages, mounts bool
	boot           int
	// owed are the paths that have to be undone, with their volumes. They survive a reboot, and live ones do not.
	owed                 map[string]string
	live, busy, attached map[string]bool
}

// errFinal is an error after which the call has had no effect and will have none.
var errFinal = errors.New("the driver refuses")

func newCSIDriver(w *world) *csiDriver {
	return &csiDriver{w: w, stages: w.chance(0.8), mounts: w.chance(0.7), owed: map[string]string{}}
}

// noticeReboot drops the mounts. The volumes may have been detached by force meanwhile.
func (d *csiDriver) noticeReboot() {
	if d.boot != d.w.boots {
		d.boot, d.live, d.busy, d.attached = d.w.boots, map[string]bool{}, map[string]bool{}, map[string]bool{}
	}
}

func (d *csiDriver) mounted(path string) bool { return d.mounts && d.live[path] }

func (d *csiDriver) setAttached(handle string, attached bool) {
	d.w.csi.checkRecords()
	for _, path := range sortedKeys(d.owed) {
		if !attached && d.owed[path] == handle {
			d.w.violate("INV-35", "volume %s is not reported in use, but %s is set up", handle, path)
		}
	}
	d.attached[handle] = attached
}

func (d *csiDriver) call(op lifecycle.Op, handle, path string, answer func(error)) {
	w, boot, f, failure := d.w, d.boot, d.w.chaos.fault(), errors.New("the driver fails")
	w.logf("  %s %s at %s (fault: %v)", op, handle, path, f)
	if d.busy[handle] {
		answer(failure)
		return
	}
	if f == faultBefore {
		answer(errFinal)
		return
	}
	d.busy[handle] = true
	takes := w.between(0, 2*time.Second)
	switch f {
	case faultLate:
		takes = w.between(0, time.Minute)
		answer(failure)
	case faultHang:
		takes = w.between(csiCallTimeout, 3*time.Minute)
	case faultNone:
		failure = nil
	default:
	}
	w.after(takes, func() {
		if boot != w.boots {
			return
		}
		d.busy[handle] = false
		if f != faultHang {
			d.apply(op, handle, path)
			answer(failure)
		}
	})
}

func (d *csiDriver) apply(op lifecycle.Op, handle, path string) {
	w := d.w
	switch op {
	case lifecycle.Unstage, lifecycle.Unpublish:
		delete(d.owed, path)
		delete(d.live, path)
		for _, other := range sortedKeys(d.owed) {
			if op == lifecycle.Unstage && d.owed[other] == handle {
				w.violate("INV-34", "volume %s is unstaged while it is published at %s", handle, other)
			}
		}
		uses := func(c *container) bool { return c.uid == types.UID(path) && c.alive && !c.intruder }
		if slices.ContainsFunc(w.machine.containers, uses) {
			w.violate("INV-15", "volume %s is unpublished while a container of %s runs", handle, path)
		}
	default:
		if !d.attached[handle] {
			w.violate("INV-35", "%s of volume %s, which is not attached", op, handle)
		}
		if op != lifecycle.Stage && d.stages && !d.live[handle] {
			w.violate("INV-34", "volume %s is published, but not staged", handle)
		}
		d.owed[path], d.live[path] = handle, true
	}
	w.csi.checkRecords()
}
