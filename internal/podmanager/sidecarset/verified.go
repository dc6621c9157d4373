package sidecarset

import (
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// This file compares revisions by their content, and finds those that are verified: some pod has stayed ready with them.

// content is equal for revisions that run the same containers with the same configuration. Their names may differ, as
// after an edit of patchPodMetadata.
type content struct{ hash, configHashes string }

func (d *decider) contentOf(revision pod.SidecarRevision) content {
	return content{d.hash(d.Revisions.Of(revision)), revision.ConfigHashes.String()}
}

// hash caches Hash: a set has few revisions and many pods.
func (d *decider) hash(set *kruise.SidecarSet) string {
	if _, known := d.hashes[set]; !known {
		d.hashes[set] = Hash(set)
	}
	return d.hashes[set]
}

// isNewest reports whether a revision is equivalent to the one that a pod should get.
func (d *decider) isNewest(p *PodState, revision pod.SidecarRevision) bool {
	target := d.targetRevision(p)
	if revision.Equal(target) {
		return true
	}
	return d.Revisions.Of(revision) != nil && d.contentOf(revision) == d.contentOf(target)
}

// isVerified reports whether the revision is equivalent to the last ready revision of some pod.
func (d *decider) isVerified(revision pod.SidecarRevision) bool {
	return d.verifiedContents()[d.contentOf(revision)]
}

// verifiedContents returns the content of the last ready revisions of all pods before this decision, each with and
// without its configuration. The pods' checkpoints store them, so they survive a reboot.
func (d *decider) verifiedContents() map[content]bool {
	if d.verified != nil {
		return d.verified
	}
	d.verified = map[content]bool{}
	for i := range d.Pods {
		p := &d.Pods[i]
		if p.Injection == nil || d.Revisions.Of(p.Injection.LastReadyRevision) == nil {
			continue
		}
		good := p.Injection.LastReadyRevision
		if !d.postGateOpen(p) && d.isNewest(p, good) { // the user has yet to approve it
			continue
		}
		d.verified[d.contentOf(good)] = true
		d.verified[d.contentOf(good.WithoutConfigHashes())] = true
	}
	return d.verified
}

// stayedReady reports whether a pod has stayed ready with the revision that it has now.
func stayedReady(inj pod.Injection) bool { return inj.LastReadyRevision.Equal(inj.Revision) }
