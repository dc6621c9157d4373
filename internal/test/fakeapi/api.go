package fakeapi

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// api handles requests. Server adds fault injection.
type api struct {
	store *store

	mu      sync.Mutex    // guards the rest
	dropped chan struct{} // closed to break all watches
	review  func(runtime.Object)
	tokens  int // number of issued tokens
	now     func() time.Time
}

// parsePath parses a resource path such as /api/v1/namespaces/shop/pods/web/status.
func parsePath(path string) (k key, subresource string, err error) {
	parts := strings.Split(strings.Trim(path, "/"), "/")
	var group schema.GroupVersion
	switch {
	case len(parts) > 2 && parts[0] == "api":
		group.Version, parts = parts[1], parts[2:]
	case len(parts) > 3 && parts[0] == "apis":
		group.Group, group.Version, parts = parts[1], parts[2], parts[3:]
	}
	if len(parts) > 2 && parts[0] == "namespaces" && parts[2] != "status" {
		k.Namespace, parts = parts[1], parts[2:]
	}
	var found bool
	k.kind, found = findKind(func(k kind) bool { return k.GroupVersion() == group && k.resource == parts[0] })
	if !found || len(parts) > 3 {
		return k, "", apierrors.NewGenericServerResponse(http.StatusNotFound, "get", schema.GroupResource{}, "", path, 0, true)
	}
	parts = append(parts, "", "")
	k.Name = parts[1]
	return k, parts[2], nil
}

// handle dispatches a request by its method.
func (a *api) handle(w http.ResponseWriter, r *http.Request) {
	k, subresource, err := parsePath(r.URL.Path)
	if err != nil {
		writeError(w, err)
		return
	}
	var out any
	code := http.StatusOK
	switch {
	case r.Method == http.MethodGet && k.Name == "" && r.URL.Query().Get("watch") != "":
		a.watch(w, r, k)
		return
	case r.Method == http.MethodGet:
		out, err = a.get(r, k)
	case r.Method == http.MethodPost:
		code = http.StatusCreated
		out, err = a.post(r, k, subresource)
	case r.Method == http.MethodPut:
		out, err = a.put(r, k, subresource)
	case r.Method == http.MethodPatch:
		out, err = a.patch(r, k, subresource)
	case r.Method == http.MethodDelete && k.Name != "":
		var o metav1.DeleteOptions
		if err = decode(r, schema.GroupVersionKind{Version: "v1", Kind: "DeleteOptions"}, &o); err == nil {
			out, err = a.store.remove(k, o)
		}
	default:
		err = apierrors.NewMethodNotSupported(k.kind.groupResource(), r.Method)
	}
	if err != nil {
		writeError(w, err)
		return
	}
	writeJSON(w, code, out)
}

// get returns an object, or a list if the path names none.
func (a *api) get(r *http.Request, k key) (any, error) {
	if k.Name != "" {
		if o := a.store.get(k); o != nil {
			return o, nil
		}
		return nil, apierrors.NewNotFound(k.kind.groupResource(), k.Name)
	}
	f, err := parseFilter(k.kind, k.Namespace, r.URL.Query())
	if err != nil {
		return nil, err
	}
	items, revision := a.store.list(k.kind, f)
	return struct {
		metav1.TypeMeta `json:",inline"`
		metav1.ListMeta `json:"metadata"`
		Items           []Object `json:"items"`
	}{
		metav1.TypeMeta{APIVersion: k.kind.GroupVersion().String(), Kind: k.kind.Kind + "List"},
		metav1.ListMeta{ResourceVersion: strconv.FormatInt(revision, 10)},
		items,
	}, nil
}

// post creates an object, or responds to a TokenRequest or review without storing it.
func (a *api) post(r *http.Request, k key, subresource string) (any, error) {
	if k.kind.Kind == "ServiceAccount" && subresource == "token" {
		return a.issueToken(r, k)
	}
	if k.Name != "" {
		return nil, apierrors.NewMethodNotSupported(k.kind.groupResource(), r.Method)
	}
	o, err := decodeObject(r, k)
	if err != nil {
		return nil, err
	}
	if strings.HasSuffix(k.kind.Kind, "Review") {
		a.mu.Lock()
		review := a.review
		a.mu.Unlock()
		review(o)
		return o, nil
	}
	return a.store.create(k.kind, o)
}

func (a *api) put(r *http.Request, k key, subresource string) (any, error) {
	sent, err := decodeObject(r, k)
	if err != nil {
		return nil, err
	}
	return a.store.update(k, subresource, func(Object) (Object, error) { return copyOf(sent), nil })
}

// issueToken handles a TokenRequest. The token consists of the service account, the audiences and a serial number.
func (a *api) issueToken(r *http.Request, k key) (any, error) {
	out := &authenticationv1.TokenRequest{}
	if err := decode(r, authenticationv1.SchemeGroupVersion.WithKind("TokenRequest"), out); err != nil {
		return nil, err
	}
	if out.Spec.ExpirationSeconds == nil {
		out.Spec.ExpirationSeconds = new(int64(3600))
	}
	a.mu.Lock()
	a.tokens++
	number, now := a.tokens, a.now()
	a.mu.Unlock()
	out.Status.Token = fmt.Sprintf("%s/%s/%s/%d", k.Namespace, k.Name, strings.Join(out.Spec.Audiences, ","), number)
	out.Status.ExpirationTimestamp = metav1.NewTime(now.Add(time.Duration(*out.Spec.ExpirationSeconds) * time.Second))
	return out, nil
}

// decodeObject decodes the request's object, whose name and namespace must match the path.
func decodeObject(r *http.Request, k key) (Object, error) {
	o, err := newObject(k.kind)
	if err != nil {
		return nil, err
	}
	if err := decode(r, k.kind.GroupVersionKind, o); err != nil {
		return nil, err
	}
	if o.GetNamespace() == "" {
		o.SetNamespace(k.Namespace)
	}
	if o.GetNamespace() != k.Namespace || k.Name != "" && o.GetName() != k.Name {
		return nil, apierrors.NewBadRequest("the name or namespace of the object does not match the URL")
	}
	return o, nil
}

// decode decodes a JSON or protobuf body. An empty body leaves the object unchanged.
func decode(r *http.Request, kind schema.GroupVersionKind, into runtime.Object) error {
	body, err := io.ReadAll(r.Body)
	if err != nil || len(body) == 0 {
		return err
	}
	if _, _, err := deserializer.Decode(body, &kind, into); err != nil {
		return apierrors.NewBadRequest(err.Error())
	}
	return nil
}

func writeError(w http.ResponseWriter, err error) {
	status := statusOf(err)
	if status.Code == http.StatusTooManyRequests {
		w.Header().Set("Retry-After", "1")
	}
	writeJSON(w, int(status.Code), status)
}

// statusOf converts an error to an API Status.
func statusOf(err error) *metav1.Status {
	status, ok := errors.AsType[*apierrors.StatusError](err)
	if !ok {
		status = apierrors.NewInternalError(err)
	}
	out := status.Status()
	out.TypeMeta = metav1.TypeMeta{APIVersion: "v1", Kind: "Status"}
	return &out
}

func writeJSON(w http.ResponseWriter, code int, value any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(value) // the client may be gone
}
