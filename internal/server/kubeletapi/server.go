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
	// maxBodyBytes bounds what a client sends before its connection is upgraded.
	maxBodyBytes = 64 << 10
)

// Stats measures what the node and its pods use: a *stats.Provider. What it returns is not changed. Beside an
// error it has all that could be measured.
type Stats interface {
	// Usage is about processors, memory, network, and what containers wrote; Summary has disks too.
	Usage(ctx context.Context, pods []corev1.Pod) (*statsapi.Summary, error)
	Summary(ctx context.Context, pods []corev1.Pod) (*statsapi.Summary, error)
	// UsageWithCounters adds the counters of cgroups and network interfaces to Usage.
	UsageWithCounters(ctx context.Context, pods []corev1.Pod) (*statsapi.Summary, stats.Counters, error)
}

// Options are what Run serves. All of them are needed but GetCertificate.
type Options struct {
	// Config says where and with which certificates, as it is when Run begins, and is shown at /configz.
	Config *config.Current
	// Facts are those of the node, with its name in the cluster.
	Facts node.Facts
	// HostIPs returns the node's current addresses.
	HostIPs func() []string
	Agent   server.Kubelet
	Stats   Stats
	// Bound reports whether the cluster has bound a pod to the node, even if the agent has not admitted it yet.
	Bound func(types.NamespacedName) bool
	// Cluster judges clients.
	Cluster *kubeclient.Client
	Events  *events.Log
	// GetCertificate returns the certificate to serve with, for one that the cluster signed. When it is nil, those
	// of tlsCertFile and tlsPrivateKeyFile are served, or one that is made here.
	GetCertificate func(*tls.ClientHelloInfo) (*tls.Certificate, error)
}

// Run serves until ctx ends. While that is impossible it tries again, and an event says why.
func Run(ctx context.Context, o Options) error {
	c := o.Config.Load()
	if config.IsOff(c.EnableServer) {
		return nil
	}
	address := net.JoinHostPort(c.Address, strconv.Itoa(int(c.Port)))
	tell := func(err error) {
		if err != nil {
			o.Events.Node(corev1.EventTypeWarning, "KubeletAPIUnavailable", err.Error())
			return
		}
		o.Events.Node(corev1.EventTypeNormal, "KubeletAPIAvailable", "The API of the node is served on "+address)
	}
	certificate, err := o.certificate()
	if err != nil { // clients are refused until it is there
		tell(err)
	}
	settings := c.TLS()
	// Client certificates are verified for each request, because a client may have a token instead.
	settings.ClientAuth, settings.GetCertificate = tls.RequestClientCert, certificate
	return server.Endpoint{
		Name: "the API of the node", Setting: "address and port", Address: address, Handler: newHandler(o), MaxConnections: maxConnections,
		TLS: settings,
	}.Serve(ctx, tell)
}

// newHandler returns the endpoints, for those who may use them.
func newHandler(o Options) http.Handler {
	mux := http.NewServeMux()
	agent := clusterAgent{o.Agent, o.Facts.Name, o.Bound}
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
		http.Error(w, "this node does not serve the logs of the machine: use journalctl there", http.StatusNotFound)
	})
	usage{agent.nameOf, o}.routes(mux)
	guard := &guard{next: mux, authenticator: newAuthenticator(o), authorizer: newAuthorizer(o)}
	if config.IsOff(o.Config.Load().EnableDebuggingHandlers) {
		guard.next = withoutDebugging(mux)
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ContentLength != 0 { // an empty body stays as it is, since that of a stream is sent on to the runtime
			r.Body = http.MaxBytesReader(w, r.Body, maxBodyBytes)
		}
		guard.ServeHTTP(w, r)
	})
}

// withoutDebugging lists what stays available, so that a route added later is disabled too.
func withoutDebugging(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch firstSegment(r) {
		case "healthz", "pods", "stats", "metrics":
			next.ServeHTTP(w, r)
		default:
			http.Error(w, "debugging endpoints are disabled on this node: enableDebuggingHandlers is false", http.StatusMethodNotAllowed)
		}
	})
}
