package kubeapi

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/test/bufconn"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"

	"nodelet.dev/nodelet/internal/apis/objects"
)

// serveInMemory returns a client of an in-memory server, for synctest.
func serveInMemory(t *testing.T, h http.Handler, http2 bool) *http.Client {
	t.Helper()
	l, protocols := bufconn.Listen(64<<10), &http.Protocols{}
	protocols.SetHTTP1(!http2)
	protocols.SetUnencryptedHTTP2(http2)
	s := &http.Server{Handler: h, Protocols: protocols}
	go s.Serve(l) //nolint:errcheck // it ends with Close
	transport := &http.Transport{Protocols: protocols, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return l.DialContext(ctx) }}
	t.Cleanup(func() { transport.CloseIdleConnections(); require.NoError(t, s.Close()) })
	return &http.Client{Transport: transport}
}

// watchRecorder collects the events of a watch as "TYPE name".
type watchRecorder struct {
	mu      sync.Mutex
	events  []string
	version string
}

func startWatch(t *testing.T, c *http.Client, query string) *watchRecorder {
	t.Helper()
	response, err := c.Get("http://api" + podsPath + "?watch=1&" + query) //nolint:bodyclose // the goroutine does
	require.NoError(t, err)
	require.Equal(t, http.StatusOK, response.StatusCode)
	w := &watchRecorder{}
	go func() {
		defer func() { _ = response.Body.Close() }()
		for in, ended := json.NewDecoder(response.Body), false; !ended; {
			var e struct {
				Type   string
				Object struct {
					Metadata metav1.ObjectMeta
					Reason   string
				}
			}
			if ended = in.Decode(&e) != nil; ended {
				e.Type = "END"
			}
			m := e.Object.Metadata
			w.mu.Lock()
			w.events = append(w.events, strings.TrimSpace(e.Type+" "+m.Name+e.Object.Reason+m.Annotations[metav1.InitialEventsAnnotationKey]))
			w.version = m.ResourceVersion
			w.mu.Unlock()
		}
	}()
	return w
}

// take returns the new events after a second.
func (w *watchRecorder) take() string {
	time.Sleep(time.Second)
	synctest.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	out := strings.Join(w.events, ", ")
	w.events = nil
	return out
}

func (a *fakeAgent) version(t *testing.T) string {
	t.Helper()
	return decode[corev1.PodList](t, a.get(podsPath)).ResourceVersion
}

func largePod(text string) *corev1.Pod {
	p := newPod("bulky", "web")
	p.Annotations = map[string]string{"text": strings.Repeat(text, historyBytes/2)}
	return p
}

func TestWatchContinuesList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newFakeAgent(t.Context(), newPod("a", "web"), newPod("b", "db"))
		c, listed := serveInMemory(t, a, true), a.version(t)
		a.set(newPod("a", "web"), newPod("b", "web"), newPod("c", "db"))
		all, web := startWatch(t, c, "resourceVersion="+listed), startWatch(t, c, "labelSelector=app%3Dweb&resourceVersion="+listed)
		require.Equal(t, "MODIFIED b, ADDED c", all.take())
		require.Equal(t, "ADDED b", web.take())

		replaced := newPod("b", "web")
		replaced.UID = "other"
		a.set(newPod("a", "db"), replaced)
		require.Equal(t, "MODIFIED a, DELETED b, ADDED b, DELETED c", all.take())
		require.Equal(t, "DELETED a, DELETED b, ADDED b", web.take())
		require.Empty(t, startWatch(t, c, "resourceVersion="+all.version).take(), "a deletion has a version of its own")
	})
}

func TestWatchOptions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, disable := context.WithCancel(t.Context())
		a := newFakeAgent(ctx, newPod("a", "web"))
		c := serveInMemory(t, a, true)
		plain, withTimeout := startWatch(t, c, ""), startWatch(t, c, "timeoutSeconds=10&sendInitialEvents=false")
		initial := startWatch(t, c, "sendInitialEvents=true&allowWatchBookmarks=true&resourceVersionMatch=NotOlderThan&resourceVersion=7")
		require.Equal(t, "ADDED a", plain.take())
		require.Equal(t, "ADDED a, BOOKMARK true", initial.take())
		require.Empty(t, withTimeout.take())
		time.Sleep(bookmarkPeriod)
		require.Equal(t, "END", withTimeout.take())
		require.Equal(t, "BOOKMARK", initial.take())
		require.Equal(t, 2, a.snapshots, "idle watches share one snapshot per period")
		disable()
		require.Equal(t, "END", plain.take())
		time.Sleep(time.Hour)
		require.Equal(t, 2, a.snapshots)
	})
}

func TestStaleVersionExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		earlier := newFakeAgent(t.Context(), newPod("a", "web")).version(t) // same fake time as the next agent
		a := newFakeAgent(t.Context(), newPod("a", "web"))
		c, listed := serveInMemory(t, a, true), a.version(t)
		for _, version := range []string{earlier, "1", "9" + listed[1:]} {
			require.Equal(t, "ERROR Expired, END", startWatch(t, c, "resourceVersion="+version).take())
		}
		churn := func(kind string) {
			for _, text := range []string{"a", "b", "c", "d"} {
				o := largePod(text)
				o.Kind = kind
				a.set(newPod("a", "web"), o)
				a.version(t)
			}
		}
		churn("ConfigMap")
		require.Empty(t, startWatch(t, c, "resourceVersion="+listed).take(), "other kinds do not expire a version")
		churn("Pod")
		require.Equal(t, "ERROR Expired, END", startWatch(t, c, "resourceVersion="+listed).take())
	})
}

func TestSlowWatcherIsDisconnected(t *testing.T) {
	for _, http2 := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			a := newFakeAgent(t.Context())
			var open atomic.Int32
			c := serveInMemory(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				open.Add(1)
				defer open.Add(-1)
				a.ServeHTTP(w, r)
			}), http2)
			slow, err := c.Get("http://api" + podsPath + "?watch=1")
			require.NoError(t, err)
			defer func() { _ = slow.Body.Close() }()
			quick := startWatch(t, c, "")
			time.Sleep(time.Hour)
			require.EqualValues(t, 2, open.Load(), "idle watches stay open")
			for _, text := range "abcdefghij" { // more than the HTTP/2 client buffers
				a.set(largePod(string(text)))
				require.Regexp(t, "^(ADDED|MODIFIED) bulky$", quick.take())
			}
			time.Sleep(stallTimeout + time.Second)
			require.EqualValues(t, 1, open.Load(), "HTTP/2: %t", http2)
		})
	}
}

func TestWatchesShareSnapshots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newFakeAgent(t.Context())
		a.alwaysStale = true
		for range 20 {
			go a.get(podsPath + "?watch=1&timeoutSeconds=10")
			time.Sleep(time.Millisecond)
		}
		time.Sleep(11 * time.Second)
		synctest.Wait()
		require.LessOrEqual(t, a.snapshots, 20+int(11*time.Second/watchBatchInterval))
	})
}

func TestWatchesAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newFakeAgent(t.Context())
		for range maxWatches {
			go a.get(podsPath + "?watch=1&timeoutSeconds=5")
		}
		synctest.Wait()
		refused := a.get(podsPath + "?watch=1")
		require.Equal(t, []any{http.StatusTooManyRequests, "1"}, []any{refused.Code, refused.Header().Get("Retry-After")})
		require.Equal(t, http.StatusOK, a.get(podsPath).Code)
		time.Sleep(6 * time.Second)
		require.Equal(t, http.StatusOK, a.get(podsPath+"?watch=1&timeoutSeconds=1").Code)
	})
}

func TestInformerRecoversAfterRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var current atomic.Pointer[fakeAgent]
		start := func(list ...objects.Object) context.CancelFunc {
			ctx, stop := context.WithCancel(t.Context())
			current.Store(newFakeAgent(ctx, list...))
			return stop
		}
		stop := start(newPod("a", "web"), newPod("b", "web"))
		c := serveInMemory(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { current.Load().ServeHTTP(w, r) }), true)
		client, err := dynamic.NewForConfigAndClient(&rest.Config{Host: "http://api"}, c)
		require.NoError(t, err)
		pods := client.Resource(corev1.SchemeGroupVersion.WithResource("pods"))
		informer := cache.NewSharedInformer(&cache.ListWatch{
			ListWithContextFunc:  func(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) { return pods.List(ctx, o) },
			WatchFuncWithContext: pods.Watch,
		}, &unstructured.Unstructured{}, 0)
		go informer.RunWithContext(t.Context())
		time.Sleep(5 * time.Second)
		require.ElementsMatch(t, []string{"shop/a", "shop/b"}, informer.GetStore().ListKeys())
		defer start(newPod("b", "web"), newPod("c", "web"))()
		stop()
		time.Sleep(5 * time.Second)
		require.ElementsMatch(t, []string{"shop/b", "shop/c"}, informer.GetStore().ListKeys())
	})
}
