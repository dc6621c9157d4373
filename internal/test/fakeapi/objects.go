package fakeapi

import (
	"reflect"
	"strings"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
)

// waitTimeout is the timeout of WaitFor. It allows for a busy host.
const waitTimeout = time.Minute

// Create stores a new object, and updates o with the server-assigned fields. A pod's status is reset to Pending.
func (s *Server) Create(o Object) {
	s.t.Helper()
	stored, err := s.api.store.create(s.keyOf(o).kind, copyOf(o))
	require.NoError(s.t, err)
	copyInto(o, stored)
}

// Get reads the object with o's kind, namespace and name into o, and reports whether it exists.
func (s *Server) Get(o Object) bool {
	s.t.Helper()
	stored := s.api.store.get(s.keyOf(o))
	if stored != nil {
		copyInto(o, stored)
	}
	return stored != nil
}

// Update reads the latest version into o, calls change, and stores both spec and status.
func (s *Server) Update(o Object, change func()) {
	s.t.Helper()
	stored, err := s.api.store.update(s.keyOf(o), specAndStatus, func(newest Object) (Object, error) {
		copyInto(o, newest)
		change()
		return copyOf(o), nil
	})
	require.NoError(s.t, err)
	copyInto(o, stored)
}

// Delete is `kubectl delete`. A scheduled pod is deleted gracefully, and remains until its node confirms.
func (s *Server) Delete(o Object) {
	s.t.Helper()
	_, err := s.api.store.remove(s.keyOf(o), metav1.DeleteOptions{})
	require.NoError(s.t, err)
}

// DeleteNow is `kubectl delete --force`. It does nothing if there is no such object.
func (s *Server) DeleteNow(o Object) {
	s.t.Helper()
	if _, err := s.api.store.remove(s.keyOf(o), metav1.DeleteOptions{GracePeriodSeconds: new(int64)}); !apierrors.IsNotFound(err) {
		require.NoError(s.t, err)
	}
}

// List fills in a list, such as a *corev1.PodList, with all objects of its kind, ordered by namespace and name.
func (s *Server) List(list runtime.Object) {
	s.t.Helper()
	k := s.kindOf(list, "List")
	stored, _ := s.api.store.list(k, filter{})
	items := make([]runtime.Object, 0, len(stored))
	for _, o := range stored {
		items = append(items, copyOf(o))
	}
	require.NoError(s.t, meta.SetList(list, items))
}

// WaitFor waits until a condition holds. The test fails if that takes longer than a minute.
func (s *Server) WaitFor(condition func() bool) {
	s.t.Helper()
	for end := time.Now().Add(waitTimeout); !condition(); time.Sleep(5 * time.Millisecond) {
		require.True(s.t, time.Now().Before(end), "the condition did not hold within %s", waitTimeout)
	}
}

func (s *Server) keyOf(o Object) key {
	return key{s.kindOf(o, ""), types.NamespacedName{Namespace: o.GetNamespace(), Name: o.GetName()}}
}

func (s *Server) kindOf(o runtime.Object, suffix string) kind {
	s.t.Helper()
	gvks, _, err := scheme.ObjectKinds(o)
	require.NoError(s.t, err)
	k, found := findKind(func(k kind) bool {
		return k.Group == gvks[0].Group && k.Kind == strings.TrimSuffix(gvks[0].Kind, suffix)
	})
	require.True(s.t, found, "%s is not served", gvks[0])
	return k
}

// copyInto overwrites o with a deep copy of from.
func copyInto(o, from Object) { reflect.ValueOf(o).Elem().Set(reflect.ValueOf(copyOf(from)).Elem()) }
