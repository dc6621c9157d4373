package podmanager

import (
	"fmt"

	batchv1 "k8s.io/api/batch/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/apps"
)

// DeletePod deletes a pod that CheckDelete allowed. Its workload decides on the replacement.
type DeletePod struct{ Key types.NamespacedName }

func (e DeletePod) apply(m *Manager) {
	at := m.entry(e.Key)
	if at.desired != nil { // a cached decision would request the same version again
		owner, _ := apps.OwnerOf(at.desired)
		delete(m.workloads.last, owner)
	}
	at.desired = nil
	m.settle(e.Key, at)
	m.wantPods()
}

// CheckDelete reports whether a workload has a pod of this name, and returns an error if the pod must stay.
func (m *Manager) CheckDelete(key types.NamespacedName) (owned bool, err error) {
	found := m.Find(key)
	if found.Desired == nil {
		return false, nil
	}
	owner, owned := apps.OwnerOf(found.Desired)
	run, ofJob := m.workloads.states[owner].Runs[found.Desired.Labels[batchv1.JobNameLabel]]
	switch {
	case !owned:
		return false, nil
	case m.Workload(owner) == nil:
		return true, fmt.Errorf("the manifest of %s is not loaded, so the pod would not be recreated", owner)
	case ofJob && found.Ended && (run.Result == nil || m.workloads.failed):
		return true, fmt.Errorf("%s needs the result of this pod until it has finished", owner)
	}
	return true, nil
}
