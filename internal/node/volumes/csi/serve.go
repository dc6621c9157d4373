package csi

import (
	"context"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/node/volumes/csi/lifecycle"
)

// operation is one step with copies of its inputs, which it reads without the lock.
type operation struct {
	m           *Manager
	liveVolume  *volume
	step        lifecycle.Step
	driver      driver
	volume      lifecycle.Volume
	publication lifecycle.Publication

	intentRecorded bool // the intent was recorded, so the result must be too
	mounted        bool // the result of a stage or publish
}

// errObsolete ends an unneeded step before the driver is called.
var errObsolete = errors.New("the step is no longer wanted")

// serve runs a volume's operations until its checkpoint is deleted or ctx is done.
func (m *Manager) serve(ctx context.Context, v *volume) {
	for ctx.Err() == nil {
		podCtx, interrupt := context.WithCancel(ctx)
		o, wake := m.next(v, interrupt)
		if o.step.Op == lifecycle.None {
			interrupt()
			var timer <-chan time.Time
			if !wake.IsZero() {
				timer = time.After(time.Until(wake))
			}
			select {
			case <-v.wake:
			case <-timer:
			case <-ctx.Done():
			}
			continue
		}
		err := o.run(ctx, podCtx)
		if podCtx.Err() == nil {
			o.report(err)
		}
		interrupt()
		if removed := o.recordResult(err); removed {
			return
		}
	}
}

func (m *Manager) next(v *volume, interrupt context.CancelFunc) (o *operation, wake time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	o = &operation{m: m, liveVolume: v, driver: m.drivers[v.Driver]}
	o.step, wake = v.Next(time.Now(), o.driver.Capabilities)
	// Publishing from a lost staging mount would hand out an empty directory. An unreadable mount table fails the step later.
	for verified := (lifecycle.Step{}); o.step.Publication != nil && o.step != verified; {
		verified, _ = o.step, m.verifyMounts(v, o.step.Publication)
		o.step, wake = v.Next(time.Now(), o.driver.Capabilities)
	}
	o.volume = v.Volume
	if o.step.Publication != nil {
		o.publication = *o.step.Publication
	}
	if !o.driver.Registered {
		v.stats = nil
	}
	v.currentStep, v.interrupt = o.step, interrupt
	return o, wake
}

// run performs the step. podCtx is also canceled when the step's pod is deleted. Calls that change a mount use ctx: the
// driver could complete a cancelled call after the call that undoes it.
func (o *operation) run(ctx, podCtx context.Context) error {
	if !o.driver.Registered && o.step.Op != lifecycle.DeleteCheckpoint {
		return fmt.Errorf("CSI driver %s %w", o.volume.Driver, errNoDriver)
	}
	switch o.step.Op {
	case lifecycle.Stage:
		return o.stage(ctx, podCtx)
	case lifecycle.Publish, lifecycle.Republish:
		return o.publish(ctx, podCtx)
	case lifecycle.Unpublish:
		return o.unpublish(ctx)
	case lifecycle.Unstage:
		return o.unstage(ctx)
	case lifecycle.ExpandAndMeasure:
		o.expand(ctx, podCtx)
		return o.measure(podCtx)
	default:
		return o.m.removeCheckpoint(o.liveVolume)
	}
}

// recordIntent stores the intent to call the driver.
func (o *operation) recordIntent() error {
	o.m.mu.Lock()
	needed := o.liveVolume.Begin(o.step)
	o.m.mu.Unlock()
	if !needed {
		return errObsolete
	}
	o.intentRecorded = true
	return o.m.store(o.liveVolume)
}

// recordResult records the result, and reports whether the volume was removed from the manager.
func (o *operation) recordResult(err error) bool {
	m, v := o.m, o.liveVolume
	m.mu.Lock()
	if !errors.Is(err, errObsolete) {
		v.End(time.Now(), o.step, o.mounted, err)
	}
	removed := o.step.Op == lifecycle.DeleteCheckpoint && err == nil && v.Begin(o.step)
	if removed {
		delete(m.volumes, uniqueName(&v.Volume))
		m.o.Changed()
	}
	m.mu.Unlock()
	if (err == nil || o.intentRecorded) && !removed {
		// The stored state stays uncertain if this fails, which costs one repeated call.
		if err := m.store(v); err != nil {
			klog.ErrorS(err, "Cannot store the result of a CSI call", "volume", v.Handle)
		}
	}
	v.changed.Notify()
	return removed
}

// report records an event for the failure of a step that no pod worker waits for.
func (o *operation) report(err error) {
	if err == nil || errors.Is(err, errObsolete) {
		return
	}
	klog.V(2).InfoS("A CSI operation failed", "operation", o.step.Op, "volume", o.volume.Handle, "err", err)
	switch {
	case o.step.Op == lifecycle.Republish:
		o.m.o.Events.Pod(o.pod(), "", corev1.EventTypeWarning, "FailedMount", fmt.Sprintf("cannot republish %q: %v", o.publication.Source, err))
	case o.step.Publication == nil && !errors.Is(err, errNoDriver): // drivers register a moment after the agent starts
		o.m.o.Events.Node(corev1.EventTypeWarning, "FailedUnMount", fmt.Sprintf("cannot release volume %s: %v", o.volume.Handle, err))
	}
}
