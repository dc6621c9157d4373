package access

import (
	"context"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/apis/rbac"
	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/podsync/cache"
	"nodelet.dev/nodelet/internal/podsync/status"
	"nodelet.dev/nodelet/internal/server"
	"nodelet.dev/nodelet/internal/store"
)

// maxPodConnections lets an HTTP/1 client make all the concurrent requests that the API allows a pod.
const maxPodConnections = 96

const deletionLeeway = time.Minute

// PodServer issues ServiceAccount tokens to pods, and runs the listener that authenticates them.
type PodServer struct {
	health
	keys     podKeys
	pods     *cache.Cache
	objects  *objects.Cache
	db       *store.Store
	accounts accounts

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
	return &PodServer{
		keys: keys, pods: pods, objects: objectCache, db: db, accounts: accounts{records: loadAccounts(db)}, podIPs: map[types.UID][]string{},
	}
}

// Issue returns the service account files for a new container of a pod with these addresses, or nil if it gets none.
func (srv *PodServer) Issue(p *corev1.Pod, ips []string) map[string][]byte {
	user := srv.user(p)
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
	return srv.files(user)
}

// user returns the user that a pod's current token stands for.
func (srv *PodServer) user(p *corev1.Pod) User {
	user := podUser(p)
	user.Generation = srv.accounts.get(user.Account).Generation
	return user
}

func (srv *PodServer) files(user User) map[string][]byte {
	return map[string][]byte{
		corev1.ServiceAccountTokenKey: srv.keys.token(user), corev1.ServiceAccountRootCAKey: srv.keys.Authority.Certificate,
		corev1.ServiceAccountNamespaceKey: []byte(user.Account.Namespace),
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

// activePod returns a pod that is not terminated, stopped or removed, or nil. A pod is active during its grace period,
// and as in a cluster for deletionLeeway after it, even if the runtime cannot stop it.
func (srv *PodServer) activePod(uid types.UID) *corev1.Pod {
	r, _ := srv.pods.Get(uid)
	stopRequested, running := r.Record.Suspension != nil, r.Observed.Live()
	overdue := r.Deletion != nil && time.Since(r.Deletion.Deadline.Wall) > deletionLeeway
	if r.Status != nil && status.Terminal(r.Status.Phase) || stopRequested && !running || overdue {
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

// Signed reports whether token was issued to the pod under the current signing key. It may have been revoked since.
func (srv *PodServer) Signed(p *corev1.Pod, token []byte) bool {
	user := podUser(p)
	user.Generation = unverifiedClaims(string(token)).Generation
	return srv.keys.verifies(token, user)
}

// valid reports whether the pod of a token is active, and its ServiceAccount was not deleted since the token was issued.
func (srv *PodServer) valid(user User) bool {
	a := srv.accounts.get(user.Account)
	return !a.revoked() && a.Generation == user.Generation && srv.activePod(user.Pod) != nil
}

// userOf returns the user of a request that has a valid token.
func (srv *PodServer) userOf(r *http.Request) (user User, ok bool) {
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	p := srv.activePod(unverifiedClaims(token).Pod)
	if p == nil || !strings.EqualFold(scheme, "Bearer") {
		return user, false
	}
	user = srv.user(p)
	return user, srv.keys.verifies([]byte(token), user) && srv.valid(user)
}

// authenticate requires a valid token, and cancels the request when the token becomes invalid.
func (srv *PodServer) authenticate(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		user, ok := srv.userOf(r)
		if !ok {
			refuse(w, apierrors.NewUnauthorized("Unauthorized"))
			return
		}
		ctx, stop := host.While(r.Context(), func(ctx context.Context) bool {
			podsChanged, accountsChanged := srv.pods.Changed.Next(), srv.accounts.changed.Next()
			if !srv.valid(user) {
				return false
			}
			select {
			case <-podsChanged:
			case <-accountsChanged:
			case <-time.After(deletionLeeway):
			case <-ctx.Done():
			}
			return true
		})
		defer stop()
		serveAs(user, next, w, r.WithContext(ctx))
	})
}
