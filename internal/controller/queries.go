package controller

import (
	"fmt"
	"slices"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/revision"
)

// HasWorkloadState reports whether the node has the state of a workload.
func (m *Manager) HasWorkloadState(key apps.Key) bool {
	_, known := m.workloads.states[key]
	return known
}

// AcceptsHiddenVolume reports whether a pod's owner ignores the problem HiddenVolume, or has a revision whose container has worked with
// an image. Such a revision may have no pod, as before a rollback or with zero replicas.
func (m *Manager) AcceptsHiddenVolume(p *corev1.Pod, container, imageID string) bool {
	owner, annotations := objects.OwnerOf(p), p.Annotations
	if manifest := m.pods.Sources.Workload(owner); manifest != nil {
		annotations = manifest.GetAnnotations()
	}
	ignored, _ := apps.IgnoredProblems(annotations)
	release := m.workloads.states[owner].Rollout.ReleaseState
	return slices.Contains(ignored, apps.ProblemHiddenVolume) ||
		slices.ContainsFunc(release.Proven(), func(r revision.Revision) bool { return r.Containers[container].ImageID == imageID })
}

// CheckDelete reports whether a workload has a pod of this name, and returns an error if the pod must not be deleted.
func (m *Manager) CheckDelete(key types.NamespacedName) (owned bool, err error) {
	found := m.pods.Find(key)
	if found.Desired == nil {
		return false, nil
	}
	owner, owned := apps.OwnerOf(found.Desired)
	run, ofJob := m.workloads.states[owner].Runs[found.Desired.Labels[batchv1.JobNameLabel]]
	resultStored := run.Result != nil && !m.workloads.stored.failed
	switch {
	case !owned:
		return false, nil
	case m.workloads.isCommandJob(owner):
		return true, nil // the Job ends with its pod
	case m.pods.Sources.Workload(owner) == nil:
		return true, fmt.Errorf("the manifest of %s is not loaded, so the pod would not be recreated", owner)
	case ofJob && found.Terminated && !resultStored:
		return true, fmt.Errorf("%s needs the result of this pod until it has finished", owner)
	}
	return true, nil
}
