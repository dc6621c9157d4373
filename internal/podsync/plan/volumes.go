package plan

import (
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// setUpVolumes plans the setup or refresh of the volumes, and reports whether containers can be created.
func (b *builder) setUpVolumes() bool {
	names := volumeNames(b.Pod.Spec)
	if mountedNames := b.rec.VolumesOf; b.rec.VolumesReady && mountedNames == names {
		return b.refreshVolumes()
	}
	if f := b.rec.VolumesFailure; b.inBackoff(f) {
		b.setFailed("", f)
		return false
	}
	b.rec.VolumesReady, b.rec.VolumesOf = false, names
	b.addAction(Action{Op: OpSetUpVolumes, Attempt: b.rec.VolumesWanted})
	return false
}

// volumeNames identifies the set of volumes in use, which can grow while the pod runs. Ephemeral containers are left out: they set up
// their volumes themselves, so that a failure does not affect the other containers.
func volumeNames(spec corev1.PodSpec) string {
	spec.EphemeralContainers = nil
	names := make([]string, 0, len(spec.Volumes))
	for i := range spec.Volumes {
		if v := &spec.Volumes[i]; pod.UsesVolume(&spec, v) {
			names = append(names, v.Name)
		}
	}
	return strings.Join(names, ",")
}

// ensureVolumes calls setUpVolumes unless that action is already planned.
func (b *builder) ensureVolumes() bool {
	if b.hasAction(OpSetUpVolumes) {
		return false
	}
	return b.setUpVolumes()
}

// refreshVolumes updates the content of volumes from their sources. It returns true if they are current or the refresh
// is in back-off. Container creation waits for it because subPath mounts are never updated.
func (b *builder) refreshVolumes() bool {
	writtenGeneration, desiredGeneration := b.rec.VolumesFresh, b.rec.VolumesWanted
	if writtenGeneration == desiredGeneration || !pod.NeedsRefresh(b.Pod) || b.inBackoff(b.rec.RefreshFailure) {
		return true
	}
	if !b.hasAction(OpRefreshVolumes) {
		b.addAction(Action{Op: OpRefreshVolumes, Attempt: desiredGeneration})
	}
	return false
}

// RefreshVolumes returns the record with a volume refresh requested. Call it when the pod or an object that it
// references has changed.
func RefreshVolumes(rec pod.Record) pod.Record {
	rec.VolumesWanted++
	return rec
}

// tearDownKey marks teardown failures, so that the back-off of a failed setup does not delay the teardown.
const tearDownKey = "tear down"

// applyVolumes records the result of a volume operation. A refresh is not retried for a missing object, because the
// creation of the object triggers another one.
func applyVolumes(rec *pod.Record, r Result, now pod.Timestamp) {
	switch r.Action.Op {
	case OpSetUpVolumes:
		rec.VolumesReady = r.Err == nil
		rec.VolumesFailure = nextFailure(rec.VolumesFailure, r, "FailedMount", "", now)
		if r.Err == nil {
			rec.VolumesFresh = r.Action.Attempt
		}
	case OpTearDownVolumes:
		rec.TornDown = r.Err == nil
		rec.VolumesFailure = nextFailure(rec.VolumesFailure, r, "FailedUnMount", tearDownKey, now)
	case OpRefreshVolumes:
		rec.RefreshFailure = nextFailure(rec.RefreshFailure, r, "FailedMount", "", now)
		if r.Err == nil || pod.ClassOf(r.Err) == pod.ClassMissing {
			rec.VolumesFresh, rec.RefreshFailure = r.Action.Attempt, nil
		}
	default:
	}
}

// shouldResetEmptyDirs reports whether the emptyDir volumes of a container hold data from before an in-place update.
// That stays true until the updated container has run, so an interrupted reset is repeated.
func (b *builder) shouldResetEmptyDirs(c *corev1.Container) bool {
	last := lastExit(b.rec.Container(c.Name))
	exclusive, _ := pod.EmptyDirsToReset(b.Pod, c)
	return last != nil && len(exclusive) > 0 && !pod.SameHash(last.Hash, pod.ContainerSpecHash(b.Pod, c))
}
