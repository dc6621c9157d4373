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

// replacement is a mount of a claim that an owner stops mounting, and the mount that takes its place.
type replacement struct {
	owner     objects.Ref
	old, next mount
	// isDeclared means that the old claim is an object of the manifests, unlike the claim of a StatefulSet's template.
	isDeclared bool
}

// checkClaims finds the claims with data that an owner stops mounting, and replaces with a volume that has no files. Unlike the other
// checks, it includes the workloads that have no pods now, because their next pod would lack the data too. It needs the objects before
// and after the edit in full.
func (c Checker) checkClaims(e edit, before, after []objects.Object) (broken []objects.BrokenReference) {
	replacements := e.replacedClaims(before)
	if len(replacements) == 0 {
		return nil
	}
	oldDirs, nextDirs := c.Directories(before), c.Directories(after)
	for _, r := range replacements {
		oldDir, nextDir := oldDirs[r.old.claim.NamespacedName], nextDirs[r.next.claim.NamespacedName]
		mayHaveData := !oldDir.IsEmpty && (oldDir.Path != "" || r.isDeclared) // an unknown name is probably a typo that the edit corrects
		startsEmpty := r.next.volume.EmptyDir != nil || nextDir.IsEmpty
		if mayHaveData && startsEmpty && !e.allows(r.owner) && !e.allows(r.next.claim) {
			message := r.message(oldDir, nextDir, e.removed[r.old.claim])
			broken = append(broken, objects.BrokenReference{From: r.owner, To: r.old.claim, Message: message})
		}
	}
	return broken
}

// replacedClaims returns at most one replacement for each owner, old claim and new volume.
func (e edit) replacedClaims(before []objects.Object) (found []replacement) {
	original := newManifests(before) // e.before lacks the removed workloads
	for _, owner := range e.after.owners {
		predecessor, existed := e.predecessorOf(owner, original)
		if !existed || !e.changesSidecars && (!e.changes(owner) || !objects.UsesClaims(original.byRef[predecessor])) {
			continue
		}
		oldPod := original.podsOf(predecessor, 1)[0]
		was, now := mountsOf(oldPod), mountsOf(e.podsAfter(owner)[0])
		for _, old := range was {
			next, isReplaced := old.successorAmong(now, oldPod)
			staysMounted := slices.ContainsFunc(now, func(m mount) bool { return m.claim == old.claim })
			if !isReplaced || old.claim.Name == "" || staysMounted {
				continue
			}
			mergesClaims := next.claim.Name != "" && slices.ContainsFunc(was, func(m mount) bool { return m.claim == next.claim })
			isRepeated := slices.ContainsFunc(found, func(r replacement) bool {
				return r.owner == owner && r.old.claim == old.claim && r.next.volume == next.volume
			})
			if !mergesClaims && !isRepeated {
				found = append(found, replacement{owner: owner, old: old, next: next, isDeclared: original.byRef[old.claim] != nil})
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

// message advises to move the data only if the old claim is removed. Other workloads may use a claim that stays declared.
func (r replacement) message(oldDir, nextDir claims.Directory, isRemoved bool) string {
	old, next, remedy := "claim", "an emptyDir", "mount that claim again"
	if isRemoved {
		old, remedy = "removed claim", "keep the claim"
	}
	if nextDir.IsEmpty {
		next = "the empty claim " + r.next.claim.Name
	}
	if isRemoved && nextDir.IsEmpty && oldDir.Path != "" { // not cp: a delivered file is accepted as soon as the directory has one file
		remedy = fmt.Sprintf("keep the old claim, or stop the pods until the edit is accepted and run mv -T %s %s",
			printable.ShellWord(oldDir.Path), printable.ShellWord(nextDir.Path))
	}
	return fmt.Sprintf("%s would start without the data of the %s, because the mountPath %s of container %s gets %s "+
		`(volume %q); %s; to start empty, give %[1]s the annotation %[8]s: "true"`,
		r.owner, old+" "+r.old.claim.Name, printable.Line(r.next.path), r.next.container, next, r.next.volume.Name, remedy, AllowAnnotation)
}
