package fakeapi

import (
	"context"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	authenticationv1 "k8s.io/api/authentication/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/tools/cache"

	"nodelet.dev/nodelet/internal/apis/kubeclient"
)

func newClient(t *testing.T, s *Server) *kubeclient.Client {
	t.Helper()
	config, err := kubeclient.Load(s.Kubeconfig())
	require.NoError(t, err)
	c, err := kubeclient.New(config, "nodelet/test")
	require.NoError(t, err)
	return c
}

func newPod(name, node string) *corev1.Pod {
	return &corev1.Pod{
		Namespace: "shop", Name: name,
		Spec: corev1.PodSpec{NodeName: node, Containers: []corev1.Container{{Name: "main", Image: "busybox"}}},
	}
}

// A client-go informer stays in sync with a node's pods through server faults.
func TestInformer(t *testing.T) {
	s := New(t)
	c := newClient(t, s)
	s.Create(newPod("early", "edge"))
	s.Create(newPod("elsewhere", "core"))
	pods, informer := cache.NewInformerWithOptions(cache.InformerOptions{
		ListerWatcher: cache.NewListWatchFromClient(c.Core, "pods", "", fields.OneTermEqualSelector("spec.nodeName", "edge")),
		ObjectType:    &corev1.Pod{}, Handler: cache.ResourceEventHandlerFuncs{},
	})
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() { informer.RunWithContext(ctx); close(ended) }()
	defer func() { cancel(); <-ended }()
	awaitPods := func(names ...string) {
		t.Helper()
		s.WaitFor(func() bool {
			keys := pods.ListKeys()
			slices.Sort(keys)
			return slices.Equal(keys, names)
		})
	}
	awaitPods("shop/early")

	late := newPod("late", "")
	s.Create(late)
	s.Update(late, func() { late.Spec.NodeName = "edge" })
	awaitPods("shop/early", "shop/late")

	s.DropWatches()
	s.DeleteNow(newPod("early", ""))
	awaitPods("shop/late")

	s.Stop()
	s.DeleteNow(late)
	s.Create(newPod("new", "edge"))
	s.Compact()
	s.Start()
	awaitPods("shop/new")
}

// A watch resumes from its resource version, and fails if that was compacted.
func TestWatch(t *testing.T) {
	s := New(t)
	c := newClient(t, s)
	p := newPod("web", "edge")
	s.Create(p)
	watchFrom := func(version string) watch.Interface {
		t.Helper()
		w, err := c.Core.Get().Namespace("shop").Resource("pods").
			VersionedParams(&metav1.ListOptions{Watch: true, ResourceVersion: version, AllowWatchBookmarks: true}, metav1.ParameterCodec).Watch(t.Context())
		require.NoError(t, err)
		t.Cleanup(w.Stop)
		return w
	}
	w := watchFrom(p.ResourceVersion)
	s.Create(&corev1.Node{Name: "edge"})
	require.Equal(t, watch.Bookmark, (<-w.ResultChan()).Type, "a change to another kind produces a bookmark")
	s.DeleteNow(p)
	e := <-w.ResultChan()
	require.Equal(t, watch.Deleted, e.Type)
	require.Equal(t, "web", e.Object.(*corev1.Pod).Name)

	s.Compact()
	e = <-watchFrom(p.ResourceVersion).ResultChan()
	require.Equal(t, watch.Error, e.Type)
	require.True(t, apierrors.IsResourceExpired(apierrors.FromObject(e.Object)))
}

// A scheduled pod remains until the node deletes it with a grace period of 0.
func TestGracefulDeletion(t *testing.T) {
	s := New(t)
	c := newClient(t, s)
	p := newPod("web", "edge")
	s.Create(p)
	s.Delete(p)
	require.True(t, s.Get(p))
	require.Equal(t, int64(30), *p.DeletionGracePeriodSeconds)
	require.WithinDuration(t, time.Now().Add(30*time.Second), p.DeletionTimestamp.Time, 20*time.Second)

	remove := func(o *metav1.DeleteOptions) error {
		return c.Core.Delete().Namespace("shop").Resource("pods").Name("web").Body(o).Do(t.Context()).Error()
	}
	before := p.DeletionTimestamp.Time
	require.NoError(t, remove(&metav1.DeleteOptions{GracePeriodSeconds: new(int64(10))}))
	s.Get(p)
	require.Equal(t, 20*time.Second, before.Sub(p.DeletionTimestamp.Time))
	require.True(t, apierrors.IsConflict(remove(metav1.NewPreconditionDeleteOptions("another"))))
	require.NoError(t, remove(&metav1.DeleteOptions{GracePeriodSeconds: new(int64), Preconditions: metav1.NewUIDPreconditions(string(p.UID))}))
	require.False(t, s.Get(p))

	finished := newPod("finished", "")
	finished.Finalizers = []string{"batch.kubernetes.io/job-tracking"}
	s.Create(finished)
	s.Delete(finished)
	require.True(t, s.Get(finished))
	s.Update(finished, func() { finished.Finalizers = nil })
	require.False(t, s.Get(finished))
}

// An update changes either spec or status, and requires the latest resource version.
func TestUpdate(t *testing.T) {
	s := New(t)
	c := newClient(t, s)
	p := newPod("web", "edge")
	s.Create(p)
	require.Equal(t, corev1.RestartPolicyAlways, p.Spec.RestartPolicy, "the defaults are filled in")

	sent := p.DeepCopy()
	sent.Status.Phase = corev1.PodRunning
	sent.Spec.NodeName = "core"
	var got corev1.Pod
	put := func(subresources ...string) error {
		return c.Core.Put().Namespace("shop").Resource("pods").Name("web").SubResource(subresources...).Body(sent).Do(t.Context()).Into(&got)
	}
	require.NoError(t, put("status"))
	require.Equal(t, corev1.PodRunning, got.Status.Phase)
	require.Equal(t, "edge", got.Spec.NodeName)
	require.Equal(t, int64(1), got.Generation)
	require.True(t, apierrors.IsConflict(put("status")), "the resource version is stale")

	sent.ResourceVersion = got.ResourceVersion
	sent.Status.Phase = corev1.PodFailed
	require.NoError(t, put())
	require.Equal(t, corev1.PodRunning, got.Status.Phase)
	require.Equal(t, "core", got.Spec.NodeName)
	require.Equal(t, int64(2), got.Generation)

	version := got.ResourceVersion
	sent = got.DeepCopy()
	require.NoError(t, put())
	require.Equal(t, version, got.ResourceVersion, "a no-op update keeps the resource version")
}

// Requests fail in the configured way, the configured number of times.
func TestFaults(t *testing.T) {
	s := New(t)
	c := newClient(t, s)
	lease := &coordinationv1.Lease{Namespace: "kube-node-lease", Name: "edge"}
	create := func(ctx context.Context) error {
		return c.Coordination.Post().Namespace(lease.Namespace).Resource("leases").Body(lease).Do(ctx).Error()
	}
	s.Fail(Fault{Method: http.MethodPost, Path: "/leases$", Times: 1, Code: http.StatusForbidden})
	require.True(t, apierrors.IsForbidden(create(t.Context())))

	removeFault := s.Fail(Fault{Path: "/leases$", Drop: true})
	require.Error(t, create(t.Context()))
	require.False(t, s.Get(lease.DeepCopy()))
	removeFault()
	removeFault = s.Fail(Fault{Path: "/leases$", Hang: true})
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	require.ErrorIs(t, create(ctx), context.DeadlineExceeded)
	removeFault()

	s.Fail(Fault{Path: "/leases$", DropAfter: true, Times: 1})
	require.Error(t, create(t.Context()))
	require.True(t, s.Get(lease.DeepCopy()), "only the response was lost")
	require.True(t, apierrors.IsAlreadyExists(create(t.Context())))
	last := s.Requests()[len(s.Requests())-1]
	require.Equal(t, "POST /apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases by test", last.Method+" "+last.Path+" by "+last.User)
}

// TokenRequests and reviews get a response, but are not stored.
func TestTokensAndReviews(t *testing.T) {
	s := New(t)
	c := newClient(t, s)
	request := &authenticationv1.TokenRequest{Spec: authenticationv1.TokenRequestSpec{Audiences: []string{"vault"}, ExpirationSeconds: new(int64(600))}}
	require.NoError(t, c.Core.Post().Namespace("shop").Resource("serviceaccounts").Name("web").SubResource("token").
		Body(request).Do(t.Context()).Into(request))
	require.Equal(t, "shop/web/vault/1", request.Status.Token)
	require.WithinDuration(t, time.Now().Add(10*time.Minute), request.Status.ExpirationTimestamp.Time, time.Minute)

	s.SetReviewHandler(func(review runtime.Object) {
		switch r := review.(type) {
		case *authenticationv1.TokenReview:
			r.Status.Authenticated = r.Spec.Token == "good"
		case *authorizationv1.SubjectAccessReview:
			r.Status.Allowed = r.Spec.User == "admin"
		}
	})
	token := &authenticationv1.TokenReview{Spec: authenticationv1.TokenReviewSpec{Token: "good"}}
	require.NoError(t, c.Authentication.Post().Resource("tokenreviews").Body(token).Do(t.Context()).Into(token))
	require.True(t, token.Status.Authenticated)
	access := &authorizationv1.SubjectAccessReview{Spec: authorizationv1.SubjectAccessReviewSpec{User: "guest"}}
	require.NoError(t, c.Authorization.Post().Resource("subjectaccessreviews").Body(access).Do(t.Context()).Into(access))
	require.False(t, access.Status.Allowed)
}
