package kubeletapi

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"slices"
	"strconv"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/apis/kubeclient"
	"nodelet.dev/nodelet/internal/node"
	"nodelet.dev/nodelet/internal/node/stats"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/server"
	"nodelet.dev/nodelet/internal/telemetry/events"
)

const (
	// maxConnections is how many clients are served at once. More wait.
	maxConnections = 1000
	// maxBodyBytes limits a request body. Upgraded streams are not limited.
	maxBodyBytes = 64 << 10
)

// Stats is implemented by *stats.Provider. Results are read-only, and may be partial if there is an error.
type Stats interface {
	// Usage covers CPU, memory, network and writable layers. Summary adds the other disk usage.
	Usage(ctx context.Context, pods []corev1.Pod) (*statsapi.Summary, error)
	Summary(ctx context.Context, pods []corev1.Pod) (*statsapi.Summary, error)
	// Sample is Usage without the wait for CPU rates, and with the counters of cgroups and network interfaces.
	Sample(ctx context.Context, pods []corev1.Pod) (*statsapi.Summary, stats.Counters, error)
}

// Options configures Run. Only GetCertificate is optional.
type Options struct {
	// Config is served at /configz. The address and TLS settings are read once, at startup.
	Config *config.Current
	// NodeInfo describes the node.
	NodeInfo node.Info
	// HostIPs returns the node's current addresses.
	HostIPs func() []string
	Agent   server.Kubelet
	Stats   Stats
	// IsBoundToNode reports whether the cluster has bound a pod to the node, even if the agent has not admitted it yet.
	IsBoundToNode func(types.NamespacedName) bool
	// Cluster authenticates and authorizes clients.
	Cluster *kubeclient.Client
	Events  *events.Log
	// GetCertificate returns a cluster-signed serving certificate. If nil, tlsCertFile or a self-signed certificate is
	// used.
	GetCertificate func(*tls.ClientHelloInfo) (*tls.Certificate, error)
}

// Run serves until ctx is done. A failure to listen is recorded as an event and retried.
func Run(ctx context.Context, o Options) error {
	c := o.Config.Load()
	if config.IsOff(c.EnableServer) {
		return nil
	}
	address := net.JoinHostPort(c.Address, strconv.Itoa(int(c.Port)))
	report := func(err error) {
		if err != nil {
			o.Events.Node(corev1.EventTypeWarning, "KubeletAPIUnavailable", err.Error())
			return
		}
		o.Events.Node(corev1.EventTypeNormal, "KubeletAPIAvailable", "The kubelet API is served on "+address)
	}
	certificate, err := o.certificate()
	if err != nil { // handshakes fail until the certificate is available
		report(err)
	}
	settings := c.TLS()
	// Client certificates are verified for each request, because a client may have a token instead.
	settings.ClientAuth, settings.GetCertificate = tls.RequestClientCert, certificate
	return server.Endpoint{
		Name: "the kubelet API", Setting: "address and port", Address: address, Handler: newHandler(o), MaxConnections: maxConnections,
		TLS: settings,
	}.Serve(ctx, report)
}

// newHandler returns the routes behind authentication and authorization.
func newHandler(o Options) http.Handler {
	mux := http.NewServeMux()
	agent := clusterAgent{o.Agent, o.NodeInfo.Name, o.IsBoundToNode}
	server.KubeletRoutes(mux, agent)
	mux.HandleFunc("GET /runningpods/{$}", func(w http.ResponseWriter, r *http.Request) {
		list := agent.Pods(r.Context())
		list.Items = slices.DeleteFunc(list.Items, func(p corev1.Pod) bool { return !pod.HasRunningContainer(&p) })
		server.WriteJSON(w, list)
	})
	mux.HandleFunc("GET /configz", func(w http.ResponseWriter, _ *http.Request) {
		server.WriteJSON(w, map[string]any{"kubeletconfig": o.Config.Load().Redacted()})
	})
	mux.HandleFunc("/logs/", func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "this node does not serve system logs; use journalctl on the node", http.StatusNotFound)
	})
	usage{agent.nameOf, o}.routes(mux)
	filter := &authFilter{next: mux, authenticator: newAuthenticator(o), authorizer: newAuthorizer(o), recheckPeriod: recheckPeriod}
	if config.IsOff(o.Config.Load().EnableDebuggingHandlers) {
		filter.next = withoutDebugging(mux)
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ContentLength != 0 { // an empty body must stay unwrapped, because stream requests are proxied to the runtime
			r.Body = http.MaxBytesReader(w, r.Body, maxBodyBytes)
		}
		filter.ServeHTTP(w, r)
	})
}

// withoutDebugging disables the debugging endpoints. It uses an allowlist, so that new routes are disabled by default.
func withoutDebugging(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch server.FirstSegment(r.URL.Path) {
		case "healthz", "pods", "stats", "metrics":
			next.ServeHTTP(w, r)
		default:
			http.Error(w, "debugging endpoints are disabled on this node: enableDebuggingHandlers is false", http.StatusMethodNotAllowed)
		}
	})
}
