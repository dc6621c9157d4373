package references

import (
	"fmt"
	"path"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
)

// mount is a volume at a path of a container.
type mount struct {
	container, path string
	volume          *corev1.Volume
	claim           objects.Ref // zero for another kind of volume
}

// replacement is a mount of a claim that the edit removes, and the mount that takes its place.
type replacement struct {
	owner     objects.Ref
	old, next mount
	// wasAllowed means that the owner had AllowAnnotation before the edit.
	wasAllowed bool
}

// checkClaims finds the claims that the edit removes, and replaces with a volume that has no files. Unlike the other checks, it
// includes the workloads that have no pods now, because their next pod would lack the data too. It needs the objects before and
// after the edit in full.
func (c Checker) checkClaims(e edit, before, after []objects.Object) (broken []objects.BrokenReference) {
	replacements := e.replacedClaims(before)
	if len(replacements) == 0 {
		return nil
	}
	oldDirs, nextDirs := c.Directories(before), c.Directories(after)
	for _, r := range replacements {
		oldDir, nextDir := oldDirs[r.old.claim.NamespacedName], nextDirs[r.next.claim.NamespacedName]
		startsEmpty := r.next.volume.EmptyDir != nil || nextDir.IsEmpty
		// The undo of an allowed edit lacks the annotation. It does no harm if the claim of that edit has never got a file.
		isHarmlessUndo := r.wasAllowed && oldDir.IsEmpty
		if startsEmpty && !isHarmlessUndo && !e.allows(r.owner) && !e.allows(r.next.claim) {
			broken = append(broken, objects.BrokenReference{From: r.owner, To: r.old.claim, Message: r.message(oldDir, nextDir)})
		}
	}
	return broken
}

// replacedClaims returns at most one replacement for each owner, removed claim and new volume.
func (e edit) replacedClaims(before []objects.Object) (found []replacement) {
	if !e.removesClaims {
		return nil
	}
	original := newManifests(before) // e.before lacks the removed workloads
	for _, owner := range e.after.owners {
		predecessor, existed := e.predecessorOf(owner, original)
		if !existed {
			continue
		}
		oldPod := original.podsOf(predecessor, 1)[0]
		was, now := mountsOf(oldPod), mountsOf(e.podsAfter(owner)[0])
		for _, old := range was {
			next, isReplaced := old.successorAmong(now, oldPod)
			if !isReplaced || !e.removed[old.claim] {
				continue
			}
			mergesClaims := next.claim.Name != "" && slices.ContainsFunc(was, func(m mount) bool { return m.claim == next.claim })
			isRepeated := slices.ContainsFunc(found, func(r replacement) bool {
				return r.owner == owner && r.old.claim == old.claim && r.next.volume == next.volume
			})
			if !mergesClaims && !isRepeated {
				found = append(found, replacement{owner: owner, old: old, next: next, wasAllowed: isAllowed(original.byRef[predecessor])})
			}
		}
	}
	return found
}

// predecessorOf returns the owner itself if it existed before the edit, or else a removed owner of the same name, because a release
// may turn a Deployment into a StatefulSet.
func (e edit) predecessorOf(owner objects.Ref, original *manifests) (_ objects.Ref, found bool) {
	if original.byRef[owner] != nil {
		return owner, true
	}
	for _, other := range original.owners {
		if e.removed[other] && other.NamespacedName == owner.NamespacedName {
			return other, true
		}
	}
	return objects.Ref{}, false
}

// successorAmong returns the mount at the same path of the same container. Otherwise it returns a mount at that path of a container
// that oldPod lacks, which may be the same container under a new name.
func (m mount) successorAmong(now []mount, oldPod *corev1.Pod) (successor mount, found bool) {
	isOld := map[string]bool{}
	for c := range pod.Containers(&oldPod.Spec) {
		isOld[c.Name] = true
	}
	for _, next := range now {
		switch {
		case next.path != m.path:
		case next.container == m.container:
			return next, true
		case !isOld[next.container]:
			successor, found = next, true
		}
	}
	return successor, found
}

func mountsOf(p *corev1.Pod) (mounts []mount) {
	for c := range pod.Containers(&p.Spec) {
		for _, declared := range c.VolumeMounts {
			i := slices.IndexFunc(p.Spec.Volumes, func(v corev1.Volume) bool { return v.Name == declared.Name })
			if i < 0 {
				continue
			}
			m := mount{container: c.Name, path: path.Join("/", declared.MountPath), volume: &p.Spec.Volumes[i]}
			if source := m.volume.PersistentVolumeClaim; source != nil {
				m.claim.Kind, m.claim.Namespace, m.claim.Name = objects.Claim, p.Namespace, source.ClaimName
			}
			mounts = append(mounts, m)
		}
	}
	return mounts
}

func (r replacement) message(oldDir, nextDir claims.Directory) string {
	next, remedy := "an emptyDir", "keep the claim"
	if nextDir.IsEmpty {
		next = "the empty claim " + r.next.claim.Name
	}
	if nextDir.IsEmpty && oldDir.Path != "" { // not cp: a delivered file is accepted as soon as the directory has one file
		remedy = fmt.Sprintf("keep the old claim, or stop the pods until the edit is accepted and run mv -T %s %s",
			printable.ShellWord(oldDir.Path), printable.ShellWord(nextDir.Path))
	}
	return fmt.Sprintf("%s would start without the data of the removed claim %s, because the mountPath %s of container %s gets %s "+
		`(volume %q); %s; to start empty, give %[1]s the annotation %[8]s: "true"`,
		r.owner, r.old.claim.Name, printable.Line(r.next.path), r.next.container, next, r.next.volume.Name, remedy, AllowAnnotation)
}
