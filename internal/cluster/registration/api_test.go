package registration

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	jsonpatch "gopkg.in/evanphx/json-patch.v4"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/types"
)

// The requests that a node makes.
const (
	getNode     = "GET /api/v1/nodes/edge"
	createNode  = "POST /api/v1/nodes"
	patchNode   = "PATCH /api/v1/nodes/edge"
	patchStatus = "PATCH /api/v1/nodes/edge/status"
	getLease    = "GET /apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/edge"
	createLease = "POST /apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
	updateLease = "PUT /apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/edge"
)

// apiServer is a fake API server for the Node "edge" and its Lease. It uses no network, so it works under synctest.
type apiServer struct {
	t       *testing.T
	decoder runtime.Decoder

	mu       sync.Mutex // guards the fields below
	revision int
	node     *corev1.Node
	lease    *coordinationv1.Lease
	calls    []string
	// dropsDeclaredFeatures drops status.declaredFeatures, as Kubernetes 1.34 does.
	dropsDeclaredFeatures bool
	// fault is called before each request. A status error becomes the response; any other breaks the connection.
	fault func(call string, r *http.Request) error
}

func newAPIServer(t *testing.T) *apiServer {
	t.Helper()
	scheme := runtime.NewScheme()
	require.NoError(t, corev1.AddToScheme(scheme))
	require.NoError(t, coordinationv1.AddToScheme(scheme))
	return &apiServer{t: t, decoder: serializer.NewCodecFactory(scheme).UniversalDeserializer()}
}

// RoundTrip implements http.RoundTripper.
func (a *apiServer) RoundTrip(r *http.Request) (*http.Response, error) {
	call := r.Method + " " + r.URL.Path
	a.mu.Lock()
	a.calls = append(a.calls, call)
	fault := a.fault
	a.mu.Unlock()
	var err error
	if fault != nil {
		err = fault(call, r)
	}
	var response runtime.Object
	if err == nil {
		var body []byte
		if r.Body != nil {
			body, err = io.ReadAll(r.Body)
			require.NoError(a.t, err)
		}
		response, err = a.serve(call, r, body)
	}
	w := httptest.NewRecorder()
	w.Header().Set("Content-Type", "application/json")
	if err != nil {
		status, ok := err.(apierrors.APIStatus)
		if !ok {
			return nil, err
		}
		s := status.Status()
		s.Kind, s.APIVersion = "Status", "v1"
		response = &s
		w.WriteHeader(int(s.Code))
	}
	require.NoError(a.t, json.NewEncoder(w).Encode(response))
	return w.Result(), nil
}

// serve returns a copy of the object, because the response is encoded without the lock.
func (a *apiServer) serve(call string, r *http.Request, body []byte) (runtime.Object, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	missing := a.node == nil
	if strings.Contains(call, "leases") {
		missing = a.lease == nil
	}
	if missing && r.Method != http.MethodPost {
		return nil, apierrors.NewNotFound(schema.GroupResource{Resource: "objects"}, "edge")
	}
	if !missing && r.Method == http.MethodPost {
		return nil, apierrors.NewAlreadyExists(schema.GroupResource{Resource: "objects"}, "edge")
	}
	switch call {
	case getNode:
		return a.node.DeepCopy(), nil
	case createNode:
		a.node = decode[*corev1.Node](a, body)
		a.setServerMetadata(&a.node.ObjectMeta)
		return a.node.DeepCopy(), nil
	case patchNode, patchStatus:
		a.patch(call, r.Header.Get("Content-Type"), body)
		return a.node.DeepCopy(), nil
	case getLease:
		return a.lease.DeepCopy(), nil
	case createLease:
		a.lease = decode[*coordinationv1.Lease](a, body)
		a.setServerMetadata(&a.lease.ObjectMeta)
		return a.lease.DeepCopy(), nil
	case updateLease:
		next := decode[*coordinationv1.Lease](a, body)
		if next.ResourceVersion != a.lease.ResourceVersion {
			return nil, apierrors.NewConflict(schema.GroupResource{Resource: "leases"}, "edge", io.EOF)
		}
		a.lease = next
		a.setServerMetadata(&a.lease.ObjectMeta)
		return a.lease.DeepCopy(), nil
	}
	require.Fail(a.t, "unexpected request", call)
	return nil, nil
}

func decode[T runtime.Object](a *apiServer, body []byte) T {
	object, _, err := a.decoder.Decode(body, nil, nil)
	require.NoError(a.t, err)
	typed, ok := object.(T)
	require.True(a.t, ok)
	return typed
}

// setServerMetadata sets the server-managed metadata.
func (a *apiServer) setServerMetadata(m *metav1.ObjectMeta) {
	if a.dropsDeclaredFeatures && a.node != nil {
		a.node.Status.DeclaredFeatures = nil
	}
	a.revision++
	m.ResourceVersion = strconv.Itoa(a.revision)
	if m.UID == "" {
		m.UID = types.UID("uid-" + m.ResourceVersion)
	}
}

// patch applies a patch to the Node or its status subresource.
func (a *apiServer) patch(call, kind string, body []byte) {
	old, err := json.Marshal(a.node)
	require.NoError(a.t, err)
	var text []byte
	switch types.PatchType(kind) {
	case types.StrategicMergePatchType:
		text, err = strategicMerge(old, body)
	case types.MergePatchType:
		text, err = jsonpatch.MergePatch(old, body)
	default:
		require.Fail(a.t, "unsupported patch type", kind)
	}
	require.NoError(a.t, err)
	next := &corev1.Node{}
	strict := json.NewDecoder(bytes.NewReader(text))
	strict.DisallowUnknownFields()
	require.NoError(a.t, strict.Decode(next), string(body))
	if call == patchNode {
		next.Status = a.node.Status
	} else {
		next.Spec = a.node.Spec
	}
	a.node = next
	a.setServerMetadata(&a.node.ObjectMeta)
}

// strategicMerge is a merge patch in which two lists are merged by type. The strategicpatch package would add 15
// modules.
func strategicMerge(old, patch []byte) ([]byte, error) {
	type object struct {
		Status map[string]any `json:"status"`
	}
	var existing, changes object
	if err := errors.Join(json.Unmarshal(old, &existing), json.Unmarshal(patch, &changes)); err != nil {
		return nil, err
	}
	for _, list := range []string{"conditions", "addresses"} {
		items, _ := changes.Status[list].([]any)
		before, _ := existing.Status[list].([]any)
		if items != nil {
			changes.Status[list] = mergeByType(before, items)
		}
	}
	whole, err := json.Marshal(changes)
	if err != nil {
		return nil, err
	}
	return jsonpatch.MergePatch(old, whole)
}

func mergeByType(existing, items []any) []any {
	isDirective := func(item any) bool { return reflect.DeepEqual(item, map[string]any{"$patch": "replace"}) }
	if slices.ContainsFunc(items, isDirective) {
		return slices.DeleteFunc(items, isDirective)
	}
	for _, item := range items {
		fields, _ := item.(map[string]any)
		same := func(other any) bool {
			o, _ := other.(map[string]any)
			return o["type"] == fields["type"]
		}
		if i := slices.IndexFunc(existing, same); i < 0 {
			existing = append(existing, item)
		} else if old, ok := existing[i].(map[string]any); ok {
			maps.Copy(old, fields)
		}
	}
	return existing
}

// change modifies the objects as another client would.
func (a *apiServer) change(f func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	f()
	if a.node != nil {
		a.setServerMetadata(&a.node.ObjectMeta)
	}
	if a.lease != nil {
		a.setServerMetadata(&a.lease.ObjectMeta)
	}
}

// snapshot returns copies of the Node and the Lease, or nil.
func (a *apiServer) snapshot() (*corev1.Node, *coordinationv1.Lease) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.node.DeepCopy(), a.lease.DeepCopy()
}

// takeCounts returns and resets the request counts.
func (a *apiServer) takeCounts() map[string]int {
	a.mu.Lock()
	defer a.mu.Unlock()
	out := map[string]int{}
	for _, c := range a.calls {
		out[c]++
	}
	a.calls = nil
	return out
}

// injectFault injects a fault for a duration.
func (a *apiServer) injectFault(d time.Duration, fault func(call string, r *http.Request) error) {
	until := time.Now().Add(d)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.fault = func(call string, r *http.Request) error {
		if time.Now().After(until) {
			return nil
		}
		return fault(call, r)
	}
}
