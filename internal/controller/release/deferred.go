package release

import (
	"slices"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// This file is step 5 of the package comment.
//
// A workload does not change until the Helm hooks of its manifest have succeeded. Meanwhile its old pods must also keep what the
// release would take from them: the objects that the release removes, the old Services and bare Pods, and the connections
// that the old NetworkPolicies permit (policies.go). SidecarSets need no rule here, because their new configuration reaches a pod
// together with the release of its workload.

// deferChanges returns next with the old objects that must stay until the hooks have succeeded. origins has the origins that wait
// for hooks, and before has the objects that are in force. The result deferred lists the origins for which an old object stays.
func deferChanges(next objects.Set, before []objects.Object, origins []string) (_ objects.Set, deferred []string) {
	dropPreviousPolicies(&next)
	if len(origins) == 0 {
		return next, nil
	}
	declared := map[objects.Ref]objects.Object{}
	for _, o := range contents(&next) {
		declared[objects.RefOf(o)] = o
	}
	// successor has the new origin of each old origin, because the release may also have renamed its file.
	successor := map[string]string{}
	for _, old := range before {
		if o := declared[objects.RefOf(old)]; o != nil && slices.Contains(origins, pod.Origin(o)) && identifiesApplication(o) {
			successor[pod.Origin(old)] = pod.Origin(o)
		}
	}
	for _, origin := range origins {
		successor[origin] = origin
	}
	for _, old := range before {
		o, origin := declared[objects.RefOf(old)], successor[pod.Origin(old)]
		var stays objects.Object
		policy, isStoredOnly := old.(*apis.StoredOnlyObject)
		switch {
		case origin == "":
		case isStoredOnly && apis.KindOf(old) == apis.KindNetworkPolicy:
			stays = withPreviousPolicy(policy, o, origin)
		case o != old && staysUntilHooks(old, o):
			stays = old
		}
		if stays != nil {
			deferred = append(deferred, origin)
			put(&next, stays)
		}
	}
	slices.Sort(deferred)
	return next, slices.Compact(deferred)
}

// staysUntilHooks reports whether an old object stays in force while the hooks run. next is the object's new content, or nil if the
// release removes the object.
func staysUntilHooks(old, next objects.Object) bool {
	switch apis.KindOf(old) {
	case apis.KindService, apis.KindPod:
		return next == nil || !isHook(next)
	case apis.KindSidecarSet, "Job": // a removed Job may be the failed hook
		return false
	}
	return next == nil
}
