package podworkers

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/klog/v2"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/specdiff"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
	"nodelet.dev/nodelet/runtime"
)

// UpdatePod runs a pod, which must have a UID. It defaults and validates a copy, writes it to the default state file,
// and starts or updates its worker. A deletion timestamp deletes the pod. Metadata, CPU, memory, ephemeral containers
// and the images of normal and sidecar containers change in place; any other change is an error and needs a new UID.
//
// It performs no admission: the caller decides whether the pod fits the node and whether its name is free.
func (w *Workers) UpdatePod(submitted *corev1.Pod) error {
	in := pod.Instance{Submitted: submitted.DeepCopy(), Pod: apis.Default(submitted)}
	if err := w.updatePod(in); err != nil {
		return fmt.Errorf("cannot update pod %s: %w", pod.KeyOf(in.Pod), err)
	}
	return nil
}

func (w *Workers) updatePod(in pod.Instance) error {
	file, entry, deletion := w.defaults.store, w.pods[in.UID()], deletionOf(in.Submitted)
	if file == nil {
		return errors.New("Config.Store is set and cannot load pods; use StartWorker and Dispatch")
	}
	if uid := string(in.UID()); uid == "" || len(validation.IsValidLabelValue(uid)) > 0 { // it names labels and directories
		return fmt.Errorf("metadata.uid: %q must be a non-empty label value, such as a UUID", uid)
	}
	in.Pod.Spec.NodeName = cmp.Or(in.Pod.Spec.NodeName, w.defaults.nodeName)
	switch {
	case deletion != nil && entry != nil: // it proceeds even if the disk is full
		w.Dispatch(in.UID(), Update{Stop: deletion})
		return file.PutSpecs(pod.Instance{Submitted: in.Submitted, Pod: entry.pod})
	case deletion != nil: // it may still run after the state file was lost
	case entry != nil && !entry.deleted && equality.Semantic.DeepEqual(entry.submitted, in.Submitted):
		return nil // an update would end the pod's back-off
	default:
		if err := cmp.Or(w.validatePod(in.Pod), validateUpdate(entry, in.Submitted)); err != nil {
			return err
		}
	}
	if entry == nil {
		err := file.Put(in)
		if err == nil {
			w.startInstance(in)
		}
		return err
	}
	if err := file.PutSpecs(in); err != nil { // the worker owns the pod's state
		return err
	}
	entry.submitted = in.Submitted
	w.Dispatch(in.UID(), Update{Pod: in.Pod})
	return nil
}

func deletionOf(p *corev1.Pod) *StopRequest {
	if p.DeletionTimestamp == nil {
		return nil
	}
	return &StopRequest{Delete: true, GraceSeconds: p.DeletionGracePeriodSeconds}
}

// validatePod validates a pod. With a plain runtime.Client, it also rejects the features that need the agent's wrapper.
func (w *Workers) validatePod(p *corev1.Pod) error {
	if errs := append(apis.Validate(p), apis.Unsupported(p)...); len(errs) > 0 {
		return errs.ToAggregate()
	}
	if _, unwrapped := w.config().Runtime.(*runtime.Client); !unwrapped {
		return nil
	}
	const unsupported = "not supported by the default dependencies"
	if i := slices.IndexFunc(p.Spec.Volumes, func(v corev1.Volume) bool { return v.Image != nil }); i >= 0 {
		return fmt.Errorf("spec.volumes[%d].image: %s", i, unsupported)
	}
	for c := range podutil.ContainerIter(&p.Spec, podutil.AllContainers) {
		for name := range c.Resources.Limits {
			if pod.ExtendedResource(name) {
				return fmt.Errorf("container %s: resources.limits[%s]: %s", c.Name, name, unsupported)
			}
		}
		if i := slices.IndexFunc(c.Env, func(e corev1.EnvVar) bool { return e.ValueFrom != nil && e.ValueFrom.FileKeyRef != nil }); i >= 0 {
			return fmt.Errorf("container %s: env[%d].valueFrom.fileKeyRef: %s", c.Name, i, unsupported)
		}
	}
	return nil
}

func validateUpdate(current *podEntry, submitted *corev1.Pod) error {
	switch {
	case current == nil:
	case current.deleted:
		return errors.New("it is being deleted")
	case specdiff.Classify(current.submitted, submitted) == specdiff.Replace:
		return errors.New("spec: the change cannot be applied in place; delete the pod and create one with a new UID")
	}
	return nil
}

func (w *Workers) resumeStoredPods() {
	stored, err := w.defaults.store.All()
	if err != nil {
		klog.ErrorS(err, "Cannot load the state of some pods; they are adopted when they are next updated")
	}
	if ports, ok := w.config().Ports.(portAdopter); ok { // first, so that no waiting pod takes the port of a running one
		for _, in := range stored {
			if in.Record.Sandbox.Attempts > 0 && in.Record.Phase < pod.PhaseTerminated {
				ports.Adopt(in.Pod)
			}
		}
	}
	for _, in := range stored {
		w.startInstance(in)
	}
}

func (w *Workers) startInstance(in pod.Instance) {
	if deletion := deletionOf(in.Submitted); deletion != nil {
		in.Record = plan.RequestStop(in.Record, in.Pod, *deletion, w.config().Now())
	}
	w.StartWorker(in.Pod, pod.SpecHash(in.Submitted), in.Record, PodStatus{})
	w.pods[in.UID()].submitted = in.Submitted
}
