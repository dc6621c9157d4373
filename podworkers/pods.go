package podworkers

import (
	"errors"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/specdiff"
	"nodelet.dev/nodelet/internal/pod"
)

// UpdatePod runs a pod, which must have a UID. It defaults, validates and stores a copy, and starts or updates its
// worker. Images, CPU, memory, metadata and ephemeral containers change in place; any other change is an error. A
// deletion timestamp deletes the pod.
//
// It performs no admission: the caller decides whether the pod fits the node and whether its name is free.
func (w *Workers) UpdatePod(declared *corev1.Pod) error {
	if declared.DeletionTimestamp != nil {
		w.Dispatch(declared.UID, Update{Stop: &StopRequest{Delete: true, GraceSeconds: declared.DeepCopy().DeletionGracePeriodSeconds}})
		return nil
	}
	in := pod.Instance{User: declared.DeepCopy(), Pod: apis.Default(declared)}
	if err := w.updatePod(in); err != nil {
		return fmt.Errorf("cannot update pod %s: %w", pod.KeyOf(in.Pod), err)
	}
	return nil
}

func (w *Workers) updatePod(in pod.Instance) error {
	entry := w.pods[in.UID()]
	if err := validatePod(in, entry); err != nil {
		return err
	}
	if file := w.defaults.store; file != nil {
		put := file.PutSpecs // the worker owns the record
		if entry == nil {
			put = file.Put
		}
		if err := put(in); err != nil {
			return err
		}
	}
	if entry == nil {
		w.startInstance(in)
		return nil
	}
	entry.declared = in.User
	w.Dispatch(in.UID(), Update{Pod: in.Pod})
	return nil
}

// validatePod checks a pod and, if it has a worker, that the change can be applied in place.
func validatePod(in pod.Instance, current *podEntry) error {
	if uid := string(in.UID()); uid == "" || len(validation.IsValidLabelValue(uid)) > 0 { // it names labels and directories
		return fmt.Errorf("metadata.uid: %q must be a non-empty label value, such as a UUID", uid)
	}
	switch errs := append(apis.Validate(in.Pod), apis.Unsupported(in.Pod)...); {
	case len(errs) > 0:
		return errs.ToAggregate()
	case current == nil:
		return nil
	case current.deleted:
		return errors.New("it is being deleted")
	case specdiff.Classify(current.declared, in.User) == specdiff.Replace:
		return errors.New("spec: the change cannot be applied in place; delete the pod and create one with a new UID")
	}
	return nil
}

func (w *Workers) resumeStoredPods() error {
	if w.defaults.store == nil {
		return nil
	}
	stored, err := w.defaults.store.All()
	if err != nil {
		return err
	}
	for _, in := range stored { // first, so that no waiting pod takes the port of a running one
		if w.defaults.ports != nil && in.Record.Sandbox.Attempts > 0 && in.Record.Phase < pod.PhaseTerminated {
			w.defaults.ports.Adopt(in.Pod)
		}
	}
	for _, in := range stored {
		w.startInstance(in)
	}
	return nil
}

func (w *Workers) startInstance(in pod.Instance) {
	w.StartWorker(in.Pod, pod.SpecHash(in.User), in.Record, PodStatus{})
	w.pods[in.UID()].declared = in.User
}
