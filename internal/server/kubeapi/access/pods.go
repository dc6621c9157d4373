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

// PodGate issues ServiceAccount tokens to pods, and runs the listener that authenticates them.
type PodGate struct {
	health
	keys    podKeys
	pods    *cache.Cache
	objects *objects.Cache

	mu sync.Mutex // guards podIPs
	// podIPs has the addresses of pods with a token, because a container can connect before its pod's status has them.
	podIPs map[types.UID][]string
}

// NewPodGate returns a gate that issues tokens at once, and accepts them during Serve.
func NewPodGate(db *store.Store, pods *cache.Cache, objectCache *objects.Cache) *PodGate {
	keys, err := loadPodKeys(db)
	if err != nil {
		klog.ErrorS(err, "Cannot store the keys of podAPIAccess; restart the pods that use the API after the agent's next start")
	}
	return &PodGate{keys: keys, pods: pods, objects: objectCache, podIPs: map[types.UID][]string{}}
}

// Issue returns the service account files for a new container of a pod with these addresses, or nil if it gets none.
func (g *PodGate) Issue(p *corev1.Pod, ips []string) map[string][]byte {
	user := podUser(p)
	if !rbac.Automounts(&p.Spec, g.objects.ServiceAccount(user.Account)) || !rbac.New(g.objects.StoredOnlyObjects()).Bound(user.Account) {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if _, known := g.podIPs[p.UID]; !known {
		klog.InfoS("Issued a token for the Kubernetes API", "pod", klog.KObj(p), "user", user.Name)
	}
	maps.DeleteFunc(g.podIPs, func(uid types.UID, _ []string) bool { return !g.pods.Has(uid) })
	g.podIPs[p.UID] = ips
	return map[string][]byte{
		corev1.ServiceAccountTokenKey: g.keys.token(user), corev1.ServiceAccountRootCAKey: g.keys.Authority.Certificate,
		corev1.ServiceAccountNamespaceKey: []byte(p.Namespace),
	}
}

// Serve serves api until ctx is done. hosts returns the names and addresses for the certificate. report is like Options.Report.
func (g *PodGate) Serve(ctx context.Context, address string, hosts func() []string, api http.Handler, report func(error)) {
	report = g.trackErrors(report)
	err := server.Endpoint{
		Name: "the Kubernetes API for pods", Setting: "podAPIAccess and port", Address: address, Network: "tcp4", // like Services
		Handler: g.authenticate(api), Limit: limitConnections(maxPodConnections, g.allowsSource),
		TLS: servingTLS(g.keys.Authority, hosts),
	}.Serve(ctx, report)
	if err != nil {
		report(err)
	}
}

// activePod returns a pod that is not terminated, stopped or removed, or nil. A pod is active during its grace period.
func (g *PodGate) activePod(uid types.UID) *corev1.Pod {
	r, _ := g.pods.Get(uid)
	stopRequested, running := r.Record.Suspension != nil, r.Observed.Live()
	if r.Status != nil && status.Terminal(r.Status.Phase) || stopRequested && !running {
		return nil
	}
	return r.Pod
}

// allowsSource reports whether source is the IP of an active pod. A hostNetwork pod matches every host address.
func (g *PodGate) allowsSource(source netip.Addr) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	ip, hostNetwork := source.String(), false
	for _, r := range g.pods.Started() {
		switch {
		case g.activePod(r.Pod.UID) == nil:
		case r.Pod.Spec.HostNetwork:
			hostNetwork = true
		case slices.Contains(g.podIPs[r.Pod.UID], ip), r.Status != nil && slices.Contains(r.Status.PodIPs, corev1.PodIP{IP: ip}):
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
func (g *PodGate) Accepts(p *corev1.Pod, token []byte) bool {
	return hmac.Equal(token, g.keys.token(podUser(p)))
}

// authenticate requires the token of an active pod, and cancels the request when that pod terminates.
func (g *PodGate) authenticate(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
		p := g.activePod(unverifiedPodUID(token))
		if p == nil || !strings.EqualFold(scheme, "Bearer") || !g.Accepts(p, []byte(token)) {
			refuse(w, apierrors.NewUnauthorized("Unauthorized"))
			return
		}
		ctx, cancel := context.WithCancel(r.Context())
		var watcher sync.WaitGroup
		defer watcher.Wait()
		defer cancel()
		watcher.Go(func() {
			defer cancel()
			for changed := g.pods.Changed.Next(); g.activePod(p.UID) != nil; changed = g.pods.Changed.Next() {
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
