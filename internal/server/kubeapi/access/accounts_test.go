package access

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/cache"
	"nodelet.dev/nodelet/internal/store"
)

// accountFixture is an agent with one pod, and that pod's token file.
type accountFixture struct {
	t       *testing.T
	db      *store.Store
	pod     *corev1.Pod
	mounted []byte
	srv     *PodServer
	stop    func()
}

func withAccount(t *testing.T, name string, test func(*accountFixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f := &accountFixture{t: t, db: newFixture(t).store, stop: func() {}, pod: &corev1.Pod{
			Namespace: "shop", Name: "web", UID: "1", Spec: corev1.PodSpec{ServiceAccountName: name},
		}}
		f.restart(false)
		defer func() { f.stop() }()
		f.mounted = f.srv.keys.token(podUser(f.pod))
		test(f)
	})
}

func (f *accountFixture) ServiceAccountToken(types.UID) []byte { return f.mounted }

func (f *accountFixture) WriteServiceAccount(_ context.Context, _ *corev1.Pod, files map[string][]byte) error {
	f.mounted = files[corev1.ServiceAccountTokenKey]
	return nil
}

func (f *accountFixture) restart(declared bool) {
	f.stop()
	f.srv = NewPodServer(f.db, cache.New(), objects.NewCache())
	f.srv.pods.Put(podsync.Report{Pod: f.pod})
	f.srv.pods.PutSources(&cache.Sources{RuntimeListed: true})
	f.declare(declared)
	f.srv.TrackAccounts()
	ctx, cancel := context.WithCancel(f.t.Context())
	go f.srv.MaintainAccounts(ctx, f)
	f.stop = func() { cancel(); synctest.Wait() }
	synctest.Wait()
}

func (f *accountFixture) declare(declared bool) {
	var list []objects.Object
	if declared {
		list = append(list, &apis.StoredOnlyObject{
			APIVersion: "v1", Kind: apis.KindServiceAccount,
			Namespace: "shop", Name: f.pod.Spec.ServiceAccountName,
		})
	}
	f.srv.objects.Replace("file", list...)
	synctest.Wait()
}

func (f *accountFixture) request(token []byte) *http.Request {
	limiter, _ := limitConnections(1, nil)(nil).(*connectionLimiter)
	ctx := context.WithValue(f.t.Context(), http.LocalAddrContextKey, localAddr{conn: &connection{owner: limiter, user: &User{}}})
	r := httptest.NewRequestWithContext(ctx, http.MethodGet, "/", http.NoBody)
	r.Header.Set("Authorization", "Bearer "+string(token))
	return r
}

func (f *accountFixture) accepts(token []byte) bool {
	_, ok := f.srv.userOf(f.request(token))
	return ok
}

func TestDeletingAnAccountRevokesItsTokens(t *testing.T) {
	withAccount(t, "app", func(f *accountFixture) {
		first := f.mounted
		require.True(f.t, f.accepts(first), "the account was never declared")
		f.declare(true)
		require.True(f.t, f.accepts(first))

		ended := make(chan struct{}, 1)
		go f.srv.authenticate(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			<-r.Context().Done()
			ended <- struct{}{}
		})).ServeHTTP(httptest.NewRecorder(), f.request(first))
		synctest.Wait()
		require.Empty(f.t, ended)
		f.declare(false)
		require.Len(f.t, ended, 1)
		require.False(f.t, f.accepts(first))
		f.restart(false)
		require.False(f.t, f.accepts(f.mounted))
		require.True(f.t, f.srv.AccountDeleted(f.pod))

		f.declare(true)
		f.restart(true)
		require.False(f.t, f.accepts(first), "the recreated account is another one")
		require.True(f.t, f.srv.Signed(f.pod, first))
		require.True(f.t, f.accepts(f.mounted), "the pod has a new token")

		f.restart(false)
		require.False(f.t, f.accepts(f.mounted), "the account was deleted while no agent ran")
		f.srv.pods.Forget(f.pod.UID)
		time.Sleep(2 * maintenancePeriod)
		require.Empty(f.t, loadAccounts(f.db))
	})
}

func TestDefaultAccountIsRecreatedAtOnce(t *testing.T) {
	withAccount(t, "default", func(f *accountFixture) {
		first := f.mounted
		f.declare(true)
		f.declare(false)
		second := f.mounted
		require.False(f.t, f.accepts(first))
		require.True(f.t, f.accepts(second))
		f.restart(false)
		f.declare(true)
		require.True(f.t, f.accepts(second))
	})
}
