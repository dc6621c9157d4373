package access

import (
	"context"
	"crypto/hmac"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/apis/rbac"
	"nodelet.dev/nodelet/internal/podsync/cache"
	"nodelet.dev/nodelet/internal/podsync/status"
	"nodelet.dev/nodelet/internal/server"
	"nodelet.dev/nodelet/internal/store"
)

// maxPodConnections lets an HTTP/1 client make all the concurrent requests that the API allows a pod.
const maxPodConnections = 96

// PodServer issues ServiceAccount tokens to pods, and runs the listener that authenticates them.
type PodServer struct {
	health
	keys    podKeys
	pods    *cache.Cache
	objects *objects.Cache

	mu sync.Mutex // guards podIPs
	// podIPs has the addresses of pods with a token, because a container can connect before its pod's status has them.
	podIPs map[types.UID][]string
}

// NewPodServer returns a server that issues tokens at once, and accepts them during Serve.
func NewPodServer(db *store.Store, pods *cache.Cache, objectCache *objects.Cache) *PodServer {
	keys, err := loadPodKeys(db)
	if err != nil {
		klog.ErrorS(err, "Cannot store the keys of podAPIAccess; restart the pods that use the API after the agent's next start")
	}
	return &PodServer{keys: keys, pods: pods, objects: objectCache, podIPs: map[types.UID][]string{}}
}

// Issue returns the service account files for a new container of a pod with these addresses, or nil if it gets none.
func (srv *PodServer) Issue(p *corev1.Pod, ips []string) map[string][]byte {
	user := podUser(p)
	if !rbac.Automounts(&p.Spec, srv.objects.ServiceAccount(user.Account)) || !rbac.New(srv.objects.StoredOnlyObjects()).Bound(user.Account) {
		return nil
	}
	srv.mu.Lock()
	defer srv.mu.Unlock()
	if _, known := srv.podIPs[p.UID]; !known {
		klog.InfoS("Issued a token for the Kubernetes API", "pod", klog.KObj(p), "user", user.Name)
	}
	maps.DeleteFunc(srv.podIPs, func(uid types.UID, _ []string) bool { return !srv.pods.Has(uid) })
	srv.podIPs[p.UID] = ips
	return map[string][]byte{
		corev1.ServiceAccountTokenKey: srv.keys.token(user), corev1.ServiceAccountRootCAKey: srv.keys.Authority.Certificate,
		corev1.ServiceAccountNamespaceKey: []byte(p.Namespace),
	}
}

// Serve serves api until ctx is done. hosts returns the names and addresses for the certificate. report is like Options.Report.
func (srv *PodServer) Serve(ctx context.Context, address string, hosts func() []string, api http.Handler, report func(error)) {
	report = srv.trackErrors(report)
	err := server.Endpoint{
		Name: "the Kubernetes API for pods", Setting: "podAPIAccess and port", Address: address, Network: "tcp4", // like Services
		Handler: srv.authenticate(api), Limit: limitConnections(maxPodConnections, srv.allowsSource),
		TLS: servingTLS(srv.keys.Authority, hosts),
	}.Serve(ctx, report)
	if err != nil {
		report(err)
	}
}

// activePod returns a pod that is not terminated, stopped or removed, or nil. A pod is active during its grace period.
func (srv *PodServer) activePod(uid types.UID) *corev1.Pod {
	r, _ := srv.pods.Get(uid)
	stopRequested, running := r.Record.Suspension != nil, r.Observed.Live()
	if r.Status != nil && status.Terminal(r.Status.Phase) || stopRequested && !running {
		return nil
	}
	return r.Pod
}

// allowsSource reports whether source is the IP of an active pod. A hostNetwork pod matches every host address.
func (srv *PodServer) allowsSource(source netip.Addr) bool {
	srv.mu.Lock()
	defer srv.mu.Unlock()
	ip, hostNetwork := source.String(), false
	for _, r := range srv.pods.Started() {
		switch {
		case srv.activePod(r.Pod.UID) == nil:
		case r.Pod.Spec.HostNetwork:
			hostNetwork = true
		case slices.Contains(srv.podIPs[r.Pod.UID], ip), r.Status != nil && slices.Contains(r.Status.PodIPs, corev1.PodIP{IP: ip}):
			return true
		}
	}
	if !hostNetwork {
		return false
	}
	hostAddrs, _ := net.InterfaceAddrs() // an error admits no address
	return slices.ContainsFunc(hostAddrs, func(a net.Addr) bool { return strings.HasPrefix(a.String(), ip+"/") })
}

// Accepts reports whether token is the pod's token under the current signing key.
func (srv *PodServer) Accepts(p *corev1.Pod, token []byte) bool {
	return hmac.Equal(token, srv.keys.token(podUser(p)))
}

// authenticate requires the token of an active pod, and cancels the request when that pod terminates.
func (srv *PodServer) authenticate(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
		p := srv.activePod(unverifiedPodUID(token))
		if p == nil || !strings.EqualFold(scheme, "Bearer") || !srv.Accepts(p, []byte(token)) {
			refuse(w, apierrors.NewUnauthorized("Unauthorized"))
			return
		}
		ctx, cancel := context.WithCancel(r.Context())
		var watcher sync.WaitGroup
		defer watcher.Wait()
		defer cancel()
		watcher.Go(func() {
			defer cancel()
			for changed := srv.pods.Changed.Next(); srv.activePod(p.UID) != nil; changed = srv.pods.Changed.Next() {
				select {
				case <-changed:
				case <-ctx.Done():
					return
				}
			}
		})
		serveAs(podUser(p), next, w, r.WithContext(ctx))
	})
}
