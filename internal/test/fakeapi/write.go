package fakeapi

import (
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/rand"
	"k8s.io/apimachinery/pkg/util/uuid"
)

// specAndStatus is the pseudo-subresource through which a test updates spec and status together.
const specAndStatus = "*"

// create stores a new object. It may modify o.
func (s *store) create(k kind, o Object) (Object, error) {
	if o.GetName() == "" && o.GetGenerateName() != "" {
		o.SetName(o.GetGenerateName() + rand.String(5))
	}
	if o.GetName() == "" {
		return nil, apierrors.NewBadRequest("name or generateName is required")
	}
	if o.GetResourceVersion() != "" {
		return nil, apierrors.NewBadRequest("resourceVersion should not be set on objects to be created")
	}
	o = withDefaults(o)
	o.SetUID(uuid.NewUUID())
	o.SetCreationTimestamp(metav1.Now().Rfc3339Copy())
	o.SetDeletionTimestamp(nil)
	o.SetDeletionGracePeriodSeconds(nil)
	if structField(o, "Spec").IsValid() {
		o.SetGeneration(1)
	}
	o.GetObjectKind().SetGroupVersionKind(k.GroupVersionKind)
	at := key{k, types.NamespacedName{Namespace: o.GetNamespace(), Name: o.GetName()}}
	if !s.compareAndSwap(at, nil, o) {
		return nil, apierrors.NewAlreadyExists(k.groupResource(), o.GetName())
	}
	return o, nil
}

// update applies f to a copy of an object and stores the result, retrying after a concurrent write. The subresource
// determines whether spec or status can change.
func (s *store) update(k key, subresource string, f func(Object) (Object, error)) (Object, error) {
	for {
		before := s.get(k)
		if before == nil {
			return nil, apierrors.NewNotFound(k.kind.groupResource(), k.Name)
		}
		after, err := f(copyOf(before))
		if err == nil {
			err = prepareUpdate(k.kind, before, after, subresource)
		}
		if err != nil {
			return nil, err
		}
		if equality.Semantic.DeepEqual(before, after) {
			return before, nil
		}
		stored := after
		if grace := after.GetDeletionGracePeriodSeconds(); grace != nil && *grace == 0 && len(after.GetFinalizers()) == 0 {
			stored = nil // the last finalizer is gone
		}
		if s.compareAndSwap(k, before, stored) {
			return after, nil
		}
	}
}

// prepareUpdate checks the UID and resource version preconditions, and resets the fields that the request cannot change.
func prepareUpdate(k kind, before, after Object, subresource string) error {
	conflict := func(format string, args ...any) error {
		return apierrors.NewConflict(k.groupResource(), before.GetName(), fmt.Errorf(format, args...))
	}
	if uid := after.GetUID(); uid != "" && uid != before.GetUID() {
		return conflict("Precondition failed: UID in precondition: %s, UID in object meta: %s", uid, before.GetUID())
	}
	if v := after.GetResourceVersion(); v != "" && v != before.GetResourceVersion() {
		return conflict("the object has been modified; please apply your changes to the latest version and try again")
	}
	after.GetObjectKind().SetGroupVersionKind(k.GroupVersionKind)
	after.SetNamespace(before.GetNamespace())
	after.SetName(before.GetName())
	after.SetUID(before.GetUID())
	after.SetResourceVersion(before.GetResourceVersion())
	after.SetCreationTimestamp(before.GetCreationTimestamp())
	after.SetDeletionTimestamp(before.GetDeletionTimestamp())
	after.SetDeletionGracePeriodSeconds(before.GetDeletionGracePeriodSeconds())
	after.SetGeneration(before.GetGeneration())
	preservedField := "Status"
	switch subresource {
	case specAndStatus:
		preservedField = ""
	case "status", "approval":
		preservedField = "Spec"
	}
	if field := structField(after, preservedField); field.IsValid() {
		field.Set(structField(copyOf(before), preservedField))
	}
	spec := structField(after, "Spec")
	if spec.IsValid() && !equality.Semantic.DeepEqual(spec.Interface(), structField(before, "Spec").Interface()) {
		after.SetGeneration(before.GetGeneration() + 1)
	}
	return nil
}

// remove deletes an object. A scheduled pod only gets a deletion timestamp, unless the grace period is 0. An object
// with finalizers remains until they are removed.
func (s *store) remove(k key, o metav1.DeleteOptions) (Object, error) {
	for {
		before := s.get(k)
		if before == nil {
			return nil, apierrors.NewNotFound(k.kind.groupResource(), k.Name)
		}
		if p := o.Preconditions; p != nil && (p.UID != nil && *p.UID != before.GetUID() ||
			p.ResourceVersion != nil && *p.ResourceVersion != before.GetResourceVersion()) {
			return nil, apierrors.NewConflict(k.kind.groupResource(), k.Name, fmt.Errorf("the preconditions are not met"))
		}
		grace := gracePeriod(before, o)
		if grace == 0 && len(before.GetFinalizers()) == 0 {
			if s.compareAndSwap(k, before, nil) {
				return before, nil
			}
			continue
		}
		start := metav1.Now().Rfc3339Copy()
		if last := before.GetDeletionGracePeriodSeconds(); last != nil {
			if o.GracePeriodSeconds == nil || grace >= *last {
				return before, nil // a grace period can only shrink
			}
			start = metav1.NewTime(before.GetDeletionTimestamp().Add(-time.Duration(*last) * time.Second))
		}
		after := copyOf(before)
		after.SetDeletionTimestamp(new(metav1.NewTime(start.Add(time.Duration(grace) * time.Second))))
		after.SetDeletionGracePeriodSeconds(&grace)
		after.SetGeneration(before.GetGeneration() + 1)
		if s.compareAndSwap(k, before, after) {
			return after, nil
		}
	}
}

// gracePeriod returns the deletion grace period in seconds.
func gracePeriod(o Object, options metav1.DeleteOptions) int64 {
	p, ok := o.(*corev1.Pod)
	switch {
	case !ok, p.Spec.NodeName == "", p.Status.Phase == corev1.PodSucceeded, p.Status.Phase == corev1.PodFailed:
		return 0
	case options.GracePeriodSeconds != nil:
		return *options.GracePeriodSeconds
	case p.Spec.TerminationGracePeriodSeconds != nil:
		return *p.Spec.TerminationGracePeriodSeconds
	}
	return 0
}

func copyOf(o Object) Object { return o.DeepCopyObject().(Object) } //nolint:errcheck // a copy has the type of the original
