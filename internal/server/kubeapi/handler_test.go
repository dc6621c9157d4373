package kubeapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	authorizationv1 "k8s.io/api/authorization/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer/protobuf"
	"k8s.io/apimachinery/pkg/types"
	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/server"
	"nodelet.dev/nodelet/internal/server/kubeapi/access"
)

const podsPath = "/api/v1/namespaces/shop/pods"

// fakeAgent supplies the state that the API serves. It fails log and stream requests with an error that echoes the
// request.
type fakeAgent struct {
	server.Kubelet
	api     http.Handler
	changed host.Broadcast

	mu          sync.Mutex
	objects     []objects.Object
	snapshots   int
	alwaysStale bool // every snapshot is outdated at once
}

func newFakeAgent(ctx context.Context, initial ...objects.Object) *fakeAgent {
	a := &fakeAgent{objects: initial}
	a.api = New(ctx, Options{
		Version: "v1.37.2+nodelet-1", Kubelet: a, Snapshot: a.snapshot, Sync: func(context.Context) error { return nil },
		Usage: func(context.Context, []corev1.Pod) (*statsapi.Summary, error) { return &statsapi.Summary{}, nil },
	})
	return a
}

func (a *fakeAgent) snapshot(context.Context) (Snapshot, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.snapshots++
	out := Snapshot{StateChanged: a.changed.Next()}
	if a.alwaysStale {
		a.changed.Notify()
	}
	for _, o := range a.objects {
		out.Objects = append(out.Objects, objects.Copy(o))
	}
	return out, nil
}

func (a *fakeAgent) set(list ...objects.Object) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.objects = list
	a.changed.Notify()
}

func (*fakeAgent) Live() error                { return nil }
func (*fakeAgent) Metrics() http.Handler      { return http.NotFoundHandler() }
func (*fakeAgent) ProbeMetrics() http.Handler { return http.NotFoundHandler() }

func (*fakeAgent) Logs(q agentapi.LogRequest) (agentapi.LogStream, error) {
	text, _ := json.Marshal(q.Options)
	return nil, agentapi.NewStatusError(http.StatusConflict, "%s", text)
}

func (*fakeAgent) Stream(_ context.Context, q agentapi.StreamRequest) (server.StreamTarget, error) {
	return server.StreamTarget{}, agentapi.NewStatusError(http.StatusConflict, "%+v", q)
}

// ServeHTTP serves a request as the admin user.
func (a *fakeAgent) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	a.api.ServeHTTP(w, r.WithContext(access.WithUser(r.Context(), access.User{Name: "admin"})))
}

func (a *fakeAgent) do(user access.User, method, target, accept string, body []byte) *httptest.ResponseRecorder {
	r := httptest.NewRequestWithContext(access.WithUser(context.Background(), user), method, target, bytes.NewReader(body))
	r.Header.Set("Accept", accept)
	w := httptest.NewRecorder()
	a.api.ServeHTTP(w, r)
	return w
}

func (a *fakeAgent) get(target string) *httptest.ResponseRecorder {
	return a.do(access.User{}, http.MethodGet, target, "", nil)
}

func decode[T any](t *testing.T, w *httptest.ResponseRecorder) (out T) {
	t.Helper()
	require.NoError(t, json.Unmarshal(w.Body.Bytes(), &out), w.Body.String())
	return out
}

func newPod(name, app string, containers ...string) *corev1.Pod {
	p := &corev1.Pod{
		APIVersion: "v1", Kind: "Pod",
		Namespace: "shop", Name: name, UID: types.UID(name), Labels: map[string]string{"app": app},
		Status: corev1.PodStatus{Phase: corev1.PodRunning},
	}
	for _, c := range containers {
		p.Spec.Containers = append(p.Spec.Containers, corev1.Container{Name: c})
	}
	return p
}

func TestListSelects(t *testing.T) {
	elsewhere, done := newPod("a", "web"), newPod("c", "web")
	elsewhere.Namespace, done.Status.Phase = "zoo", corev1.PodSucceeded
	a := newFakeAgent(t.Context(), elsewhere, done, newPod("b", "db"), newPod("a", "web"))
	for target, want := range map[string]string{
		"/api/v1/pods?limit=1":                                       "shop/a shop/b shop/c zoo/a",
		podsPath + "?labelSelector=app+in+(web)":                     "shop/a shop/c",
		podsPath + "?fieldSelector=status.phase!%3DSucceeded":        "shop/a shop/b",
		"/api/v1/pods?fieldSelector=metadata.name%3Da":               "shop/a zoo/a",
		podsPath + "?resourceVersion=7&labelSelector=app%3Ddb":       "shop/b",
		"/api/v1/namespaces/other/pods?resourceVersion=0&watch=0":    "",
		"/api/v1/namespaces/shop/resourcequotas?watch=False&limit=5": "",
	} {
		list := decode[corev1.PodList](t, a.get(target))
		var got []string
		for _, p := range list.Items {
			got = append(got, p.Namespace+"/"+p.Name)
		}
		require.Equal(t, want, strings.Join(got, " "), target)
		require.NotNil(t, list.Items, target)
	}
}

func TestErrorsAreStatuses(t *testing.T) {
	a := newFakeAgent(t.Context(), newPod("a", "web", "main"), newPod("two", "web", "x", "y"))
	for _, c := range []struct {
		request string
		code    int
		message string
	}{
		{"GET " + podsPath + "/b", 404, `pods "b" not found`},
		{"GET " + podsPath + "/b/log", 404, `pods "b" not found`},
		{"DELETE " + podsPath + "/b", 404, `pods "b" not found`},
		{"GET /api/v1/pods/a", 404, "could not find"},
		{"GET /api/v1/namespaces/shop/nodes", 404, "could not find"},
		{"GET " + podsPath + "/a/proxy", 404, "could not find"},
		{"GET /runningpods", 404, "could not find"},
		{"GET " + podsPath + "?fieldSelector=spec.color%3Dred", 400, "field label not supported: spec.color"},
		{"GET " + podsPath + "?labelSelector=%3D%3D", 400, "found"},
		{"GET " + podsPath + "?resourceVersion=x", 400, "invalid resource version"},
		{"GET " + podsPath + "?timeoutSeconds=x", 400, "invalid syntax"},
		{"GET " + podsPath + "?resourceVersion=7&resourceVersionMatch=Exact", 410, "too old resource version: 7"},
		{"GET /apis/metrics.k8s.io/v1beta1/pods?watch=1", 405, "watch is not supported"},
		{"POST " + podsPath, 405, "nodelet apply"},
		{"DELETE " + podsPath, 405, "nodelet delete"},
		{"GET " + podsPath + "/two/log", 400, "choose one of: [x y]"},
		{"GET " + podsPath + "/two/log?container=../../exec", 400, "is not valid for pod two"},
		{"GET " + podsPath + "/a/log?tailLines=-1", 422, "tailLines"},
		{"GET " + podsPath + "/a/log?follow=True&previous=False&sinceSeconds=5", 409, `{"container":"main","follow":true,"sinceSeconds":5}`},
		{"POST " + podsPath + "/a/exec?command=ls&command=-l&stdout=1&stderr=true&tty=True", 409, "Container:main Command:[ls -l] Stdin:false Stdout:true Stderr:false TTY:true"},
		{"GET " + podsPath + "/two/attach?container=y&stdin=true", 409, "Container:y Command:[] Stdin:true"},
		{"GET " + podsPath + "/two/portforward?ports=80,81", 409, "Ports:[80 81]"},
	} {
		method, target, _ := strings.Cut(c.request, " ")
		w := a.do(access.User{}, method, target, "", nil)
		status := decode[metav1.Status](t, w)
		require.Equal(t, []any{c.code, c.code, "Status"}, []any{w.Code, int(status.Code), status.Kind}, "%s: %s", c.request, status.Message)
		require.Contains(t, status.Message, c.message, c.request)
	}
}

func TestRepresentations(t *testing.T) {
	a := newFakeAgent(t.Context(), newPod("a", "web", "main"))
	get := func(target, accept string) *httptest.ResponseRecorder {
		return a.do(access.User{}, http.MethodGet, target, accept, nil)
	}
	const table, metadata = "application/json;as=Table;v=v1;g=meta.k8s.io", "application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io"
	for accept, kind := range map[string]string{
		"application/vnd.kubernetes.protobuf, */*":                           "PodList",
		"application/json;as=Table;v=v1beta1;g=meta.k8s.io,application/json": "PodList",
		table: "Table", strings.Replace(metadata, "json", "vnd.kubernetes.protobuf", 1) + "," + metadata: "PartialObjectMetadataList",
		runtime.ContentTypeProtobuf: "Status",
	} {
		require.Equal(t, kind, decode[metav1.TypeMeta](t, get(podsPath, accept)).Kind, accept)
	}
	require.NotContains(t, get(podsPath, metadata).Body.String(), "main")
	got := decode[metav1.Table](t, get(podsPath+"/a?includeObject=Object", table))
	require.Equal(t, []any{"a", "0/1", "Running", "0"}, got.Rows[0].Cells[:4])
	require.Contains(t, string(got.Rows[0].Object.Raw), "main")
	require.Empty(t, decode[metav1.Table](t, get(podsPath+"?includeObject=None", table)).Rows[0].Object.Raw)
}

func TestAccessReviewsMatchAuthorization(t *testing.T) {
	secret := &corev1.Secret{APIVersion: "v1", Kind: "Secret", Namespace: "shop", Name: "a"}
	a := newFakeAgent(t.Context(), newPod("a", "web", "main"), secret)
	const reviews = "/apis/authorization.k8s.io/v1/"
	for _, user := range []access.User{{}, {View: true}} {
		rules := decode[authorizationv1.SelfSubjectRulesReview](t, a.do(user, http.MethodPost, reviews+"selfsubjectrulesreviews", "", []byte("{}")))
		for _, resource := range []string{"pods", "secrets", "pods/log", "pods/exec", "pods/attach", "pods/portforward", "pods/eviction"} {
			for method, verb := range map[string]string{"GET": "get", "POST": "create", "PATCH": "patch", "DELETE": "delete"} {
				name, sub, _ := strings.Cut(resource, "/")
				code := a.do(user, method, "/api/v1/namespaces/shop/"+name+"/a/"+sub+"?command=ls&stdout=1", "", nil).Code
				served := code == http.StatusOK || code == http.StatusConflict // the fake's answer to streams

				review := &authorizationv1.SelfSubjectAccessReview{}
				review.SetGroupVersionKind(authorizationv1.SchemeGroupVersion.WithKind("SelfSubjectAccessReview"))
				review.Spec.ResourceAttributes = &authorizationv1.ResourceAttributes{Verb: verb, Resource: name, Subresource: sub}
				body, err := runtime.Encode(protobuf.NewSerializer(nil, nil), review)
				require.NoError(t, err)
				answer := decode[authorizationv1.SelfSubjectAccessReview](t, a.do(user, http.MethodPost, reviews+"selfsubjectaccessreviews", "", body))
				listed := slices.ContainsFunc(rules.Status.ResourceRules, func(r authorizationv1.ResourceRule) bool {
					return r.APIGroups[0] == "" && r.Resources[0] == resource && slices.Contains(r.Verbs, verb)
				})
				require.Equal(t, []bool{served, served}, []bool{answer.Status.Allowed, listed}, "%+v %s %s: %d", user, verb, resource, code)
				if user.View && !slices.Contains([]string{"pods", "pods/log", "pods/eviction"}, resource) {
					require.Equal(t, http.StatusForbidden, code, "%s %s", verb, resource)
				}
			}
		}
	}
	for _, target := range []string{"/api/v1/secrets", "/api/v1/secrets?watch=1"} {
		require.Equal(t, http.StatusForbidden, a.do(access.User{View: true}, http.MethodGet, target, "", nil).Code)
	}
	post := func(body string) int {
		return a.do(access.User{}, http.MethodPost, reviews+"selfsubjectaccessreviews", "", []byte(body)).Code
	}
	require.Equal(t, http.StatusRequestEntityTooLarge, post("{"+strings.Repeat(" ", maxBody)+"}"))
	require.Equal(t, http.StatusBadRequest, post(`{"kind":"SelfSubjectRulesReview"}`))

	r, w := httptest.NewRequest(http.MethodGet, podsPath, nil), httptest.NewRecorder()
	r.Header.Set("Impersonate-User", "alice")
	a.ServeHTTP(w, r)
	require.Equal(t, http.StatusForbidden, w.Code)
}

// Any request gets JSON and no server error, and a view user never gets a Secret.
func FuzzRequest(f *testing.F) {
	for _, path := range []string{
		"", "/", "//", "/api/v1/", "/api/v1/namespaces/", "/api/v1/namespaces//secrets", "/api/v1/namespaces/shop/secrets/a/log",
		"/api/v1/namespaces/shop/pods/../secrets/a", "/api/v1/watch/secrets", "/api/v1/Secrets", podsPath + "//log", podsPath + "/a/log/x",
		podsPath + "/a/log", podsPath, "/api/v1/events", "/apis/metrics.k8s.io/v1beta1/nodes/x", "/openapi/v2",
		"/apis/authorization.k8s.io/v1/selfsubjectaccessreviews",
	} {
		for _, query := range []string{"", "%zz;&=", "watch&resourceVersion=-1", "watch=1&timeoutSeconds=9223372036854775807", "container=a/../b"} {
			f.Add(http.MethodGet, path, query, "application/json;as=Table;v=v1;g=meta.k8s.io", []byte(nil))
		}
		f.Add(http.MethodPost, path, "", ";,=", []byte("k8s\x00\xff"))
	}
	secret := &corev1.Secret{
		APIVersion: "v1", Kind: "Secret",
		Namespace: "shop", Name: "a", Annotations: map[string]string{"value": "hunter2"},
	}
	f.Fuzz(func(t *testing.T, method, path, query, accept string, body []byte) {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second) // ends a watch
			defer cancel()
			r, w := httptest.NewRequest(http.MethodGet, "/", bytes.NewReader(body)), httptest.NewRecorder()
			r.Method, r.URL.Path, r.URL.RawQuery = method, path, query
			r.Header.Set("Accept", accept)
			newFakeAgent(ctx, newPod("a", "web", "main"), secret).api.ServeHTTP(w, r)
			require.Less(t, w.Code, http.StatusInternalServerError, w.Body.String())
			if !strings.Contains(path+query, "hunter2") {
				require.NotContains(t, w.Body.String(), "hunter2")
			}
			for in := json.NewDecoder(w.Body); in.More(); {
				require.NoError(t, in.Decode(new(map[string]any)))
			}
		})
	})
}

func TestFailedSnapshotIsUnavailable(t *testing.T) {
	failing := func(context.Context) (Snapshot, error) { return Snapshot{}, errors.New("stuck") }
	a := &fakeAgent{}
	a.api = New(t.Context(), Options{Version: "v1.37.2", Kubelet: a, Snapshot: failing, Sync: func(context.Context) error { return nil }})
	w := a.get(podsPath)
	require.Equal(t, http.StatusServiceUnavailable, w.Code)
	require.Contains(t, w.Body.String(), "stuck")
}
