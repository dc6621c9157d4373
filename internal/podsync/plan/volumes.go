package plan

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// setUpVolumes plans the volumes and reports whether a container may be made with
// them.
func (b *builder) setUpVolumes() bool {
	names := volumeNames(&b.Pod.Spec)
	if b.rec.VolumesReady && b.rec.VolumesOf == names {
		return b.refreshVolumes()
	}
	if f := b.rec.VolumesFailure; b.backingOff(f) {
		b.wait("", f.Reason, f.Message)
		return false
	}
	b.rec.VolumesReady, b.rec.VolumesOf = false, names
	b.do(Action{Op: OpSetUpVolumes, Attempt: b.rec.VolumesWanted})
	return false
}

// volumeNames names the volumes of a pod: it can get more of them while it runs.
func volumeNames(spec *corev1.PodSpec) string {
	names := make([]string, 0, len(spec.Volumes))
	for i := range spec.Volumes {
		names = append(names, spec.Volumes[i].Name)
	}
	return strings.Join(names, ",")
}

// setUpVolumesOnce is setUpVolumes for many containers: one action is enough.
func (b *builder) setUpVolumesOnce() bool {
	if slices.ContainsFunc(b.plan.Wave, func(a Action) bool { return a.Op == OpSetUpVolumes }) {
		return false
	}
	return b.setUpVolumes()
}

// refreshVolumes plans that the content of volumes follows what it was made from,
// and reports whether it does, or cannot for now. A container that is made waits
// for that: a file that it mounts alone is never exchanged.
func (b *builder) refreshVolumes() bool {
	if b.rec.VolumesFresh == b.rec.VolumesWanted || !pod.NeedsRefresh(b.Pod) || b.backingOff(b.rec.RefreshFailure) {
		return true
	}
	if !slices.ContainsFunc(b.plan.Wave, func(a Action) bool { return a.Op == OpRefreshVolumes }) {
		b.do(Action{Op: OpRefreshVolumes, Attempt: b.rec.VolumesWanted})
	}
	return false
}

// RefreshVolumes returns the record with the wish that the content of volumes is
// looked at again: the pod or what it refers to is another one.
func RefreshVolumes(rec pod.Record) pod.Record {
	rec.VolumesWanted++
	return rec
}

// tearDownKey tells a failure to tear volumes down from one to set them up, which does not
// hold it up.
const tearDownKey = "tear down"

// applyVolumes notes how far the volumes are. An object that is gone is no reason to
// refresh them again: that it came will be told.
func applyVolumes(rec *pod.Record, r Result, now pod.Timestamp) {
	switch r.Action.Op {
	case OpSetUpVolumes:
		rec.VolumesReady = r.Err == nil
		rec.VolumesFailure = failed(rec.VolumesFailure, r, "FailedMount", "", now)
		if r.Err == nil {
			rec.VolumesFresh = r.Action.Attempt
		}
	case OpTearDownVolumes:
		rec.TornDown = r.Err == nil
		rec.VolumesFailure = failed(rec.VolumesFailure, r, "FailedUnMount", tearDownKey, now)
	case OpRefreshVolumes:
		rec.RefreshFailure = failed(rec.RefreshFailure, r, "FailedMount", "", now)
		if r.Err == nil || pod.ClassOf(r.Err) == pod.ClassMissing {
			rec.VolumesFresh, rec.RefreshFailure = r.Action.Attempt, nil
		}
	default:
	}
}

// resetsEmptyDirs reports whether the emptyDir volumes of a container hold what another definition of it wrote. That
// stays true until an instance of the new definition has run, so an interrupted reset is repeated.
func (b *builder) resetsEmptyDirs(c *corev1.Container) bool {
	last := lastEnd(b.rec.Container(c.Name))
	exclusive, _ := pod.EmptyDirsToReset(b.Pod, c)
	return last != nil && len(exclusive) > 0 && !pod.SameHash(last.Hash, pod.DefinitionHash(b.Pod, c))
}
