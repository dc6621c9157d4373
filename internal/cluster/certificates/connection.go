package certificates

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"reflect"
	"sync/atomic"
	"time"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/util/connrotation"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/host"
)

const (
	// reloadPeriod is how often the kubeconfig and the client certificate are checked for changes and expiry.
	reloadPeriod = 15 * time.Second
	// dialTimeout is also the TCP keep-alive period, as in client-go.
	dialTimeout = 30 * time.Second
)

// Connection is an [http.RoundTripper] to the API server that always uses the node's current credentials.
type Connection struct {
	credentials  Credentials
	server       string
	reloadPeriod time.Duration
	current      atomic.Pointer[authTransport]
}

// authTransport is a transport with one set of credentials.
type authTransport struct {
	restConfig *rest.Config
	transport  http.RoundTripper
	dialer     *connrotation.Dialer
}

// Connect obtains the credentials and returns a Connection that uses them.
func (c Credentials) Connect(ctx context.Context) (*Connection, error) {
	restConfig, err := c.Obtain(ctx)
	if err != nil {
		return nil, err
	}
	server, _, err := rest.DefaultServerUrlFor(restConfig)
	if err != nil {
		return nil, fmt.Errorf("cannot use kubeconfig %s: %w", c.Kubeconfig, err)
	}
	conn := &Connection{credentials: c, server: server.String(), reloadPeriod: reloadPeriod}
	return conn, conn.switchCredentials(restConfig)
}

// Config returns the configuration for clients that use the Connection.
func (c *Connection) Config() *rest.Config { return &rest.Config{Host: c.server, Transport: c} }

// Cluster returns the identity of the cluster.
func (c *Connection) Cluster() Identity { return identityOf(c.current.Load().restConfig) }

// Renewable returns the client certificate, or nil if the credentials are not a certificate that the node can renew.
func (c *Connection) Renewable() *Certificate {
	dir := clientDir(c.current.Load().restConfig)
	if dir == "" {
		return nil
	}
	return NewClient(dir, c.credentials.Node)
}

// RoundTrip implements [http.RoundTripper].
func (c *Connection) RoundTrip(r *http.Request) (*http.Response, error) {
	return c.current.Load().transport.RoundTrip(r)
}

// switchCredentials switches to other credentials. It closes the open connections, which would keep presenting the old certificate.
func (c *Connection) switchCredentials(restConfig *rest.Config) error {
	next := &authTransport{restConfig: restConfig, dialer: connrotation.NewDialer((&net.Dialer{
		Timeout:   dialTimeout,
		KeepAlive: dialTimeout,
	}).DialContext)}
	fixed := rest.CopyConfig(restConfig)
	fixed.CAFile, fixed.CertFile, fixed.KeyFile, fixed.Dial = "", "", "", next.dialer.DialContext // Run reloads the files
	var err error
	if next.transport, err = rest.TransportFor(fixed); err != nil {
		return fmt.Errorf("cannot use kubeconfig %s: %w", c.credentials.Kubeconfig, err)
	}
	if previous := c.current.Swap(next); previous != nil {
		previous.dialer.CloseAll()
		klog.InfoS("Switched to new credentials for the API server", "kubeconfig", c.credentials.Kubeconfig)
	}
	return nil
}

// Run reloads the kubeconfig and the client certificate until ctx is done, and bootstraps again if the certificate
// expires. It passes the result of each check to report; after an error the previous credentials stay in use. It
// returns an error only if the kubeconfig names another server or cluster, which requires a restart.
func (c *Connection) Run(ctx context.Context, report func(error)) error {
	for host.Sleep(ctx, c.reloadPeriod) {
		current := c.current.Load().restConfig
		next, err := c.credentials.Obtain(ctx)
		switch {
		case ctx.Err() != nil:
			continue
		case err != nil:
		case next.Host != current.Host || identityOf(next).Differs(identityOf(current)):
			return fmt.Errorf("kubeconfig %s now names another API server or CA; exiting so that the next start uses it",
				c.credentials.Kubeconfig)
		case next.BearerToken != current.BearerToken || !reflect.DeepEqual(next.TLSClientConfig, current.TLSClientConfig):
			err = c.switchCredentials(next)
		}
		report(err)
	}
	return nil
}
