// Package poddns chooses the resolvers of pods, and updates the resolv.conf of running pods when the host's changes.
// CRI sets DNS only when it creates a sandbox, so the runtime's file is rewritten in place.
package poddns

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/host/hostnet"
	"nodelet.dev/nodelet/internal/network/proxy"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/cache"
	"nodelet.dev/nodelet/runtime"
	"nodelet.dev/nodelet/runtime/convert"
)

const (
	// inspectTimeout keeps a hung shim from delaying the other pods.
	inspectTimeout = 5 * time.Second
	retryPeriod    = 10 * time.Second
)

// Manager keeps the resolv.conf of sandboxes up to date. Its methods are safe for concurrent use.
type Manager struct {
	client   *runtime.Client
	services *proxy.Proxy
	pods     *cache.Cache
	changed  chan struct{}

	mu        sync.Mutex // guards sandboxes and their files
	sandboxes map[types.UID]*sandbox
}

// sandbox is the latest sandbox of a pod.
type sandbox struct {
	id           string
	bypassesHost bool   // it cannot reach the node's DNS server
	applied      string // its resolv.conf, or "" if unknown
}

// New returns a Manager.
func New(client *runtime.Client, services *proxy.Proxy, pods *cache.Cache, network *hostnet.Monitor) *Manager {
	return &Manager{
		client: client, services: services, pods: pods, changed: network.NotifyResolvConf(make(chan struct{}, 1)),
		sandboxes: map[types.UID]*sandbox{},
	}
}

// CreateSandbox creates a sandbox with the node's DNS server, if it has one, and returns the warnings for the pod.
func (m *Manager) CreateSandbox(ctx context.Context, r runtime.SandboxRequest) (string, []convert.Warning, error) {
	s := &sandbox{bypassesHost: m.bypassesHost(ctx, r.Pod)}
	r = m.withNameserver(ctx, r, s, nil)
	before := m.desiredResolvConf(r, nil)
	id, err := m.client.CreateSandbox(ctx, r)
	if err != nil {
		return "", nil, err
	}
	s.id = id
	if before == m.desiredResolvConf(r, nil) {
		s.applied = before
	}
	m.mu.Lock()
	m.sandboxes[r.Pod.UID] = s
	m.mu.Unlock()
	return id, m.client.CheckSandbox(r), nil
}

// Prepare updates a sandbox before a container starts in it. Only now are the pod's address families known.
// A failure is retried in the background and does not stop the container.
func (m *Manager) Prepare(ctx context.Context, p *corev1.Pod, id string, ips []string) {
	if m.sync(ctx, p, id, ips, keepEdits) != nil {
		host.Notify(m.changed)
	}
}

// Reset undoes the edits that containers have made to the resolv.conf of a sandbox. A failure does not stop the next container.
func (m *Manager) Reset(ctx context.Context, p *corev1.Pod, id string, ips []string) {
	if err := m.sync(ctx, p, id, ips, undoEdits); err != nil {
		klog.ErrorS(err, "Cannot restore the resolv.conf of a pod")
	}
}

// Forget drops the state of a terminated pod.
func (m *Manager) Forget(uid types.UID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.sandboxes, uid)
}

// Run updates all pods at startup, and whenever the host's resolvers or the node's DNS server change.
func (m *Manager) Run(ctx context.Context) error {
	report := host.OnNewError(func(err error) {
		klog.ErrorS(err, "Cannot update the resolv.conf of a pod", "retryPeriod", retryPeriod)
	})
	startup, cancel := context.WithTimeout(ctx, retryPeriod)
	m.pods.WaitForSync(startup)
	cancel()
	for ctx.Err() == nil {
		serverChanged := m.services.DNSChanged()
		var failure error
		statusUnknown := false
		for _, r := range m.pods.Started() {
			runtimeStatus, checkpoint := &r.Observed, &r.Record
			statusUnknown = statusUnknown || runtimeStatus.TakenAt.IsZero()
			if s, found := runtimeStatus.Newest(); found && s.Ready && r.Deletion == nil {
				failure = cmp.Or(failure, m.sync(ctx, r.Pod, s.ID, checkpoint.Sandbox.IPs, keepEdits))
			}
		}
		if ctx.Err() == nil {
			report(failure)
		}
		var retry <-chan time.Time
		if failure != nil || statusUnknown {
			retry = time.After(retryPeriod)
		}
		select {
		case <-ctx.Done():
		case <-m.changed:
		case <-serverChanged:
		case <-retry:
		}
	}
	return nil
}

func (m *Manager) sync(ctx context.Context, p *corev1.Pod, id string, ips []string, policy editPolicy) error {
	s := m.sandboxOf(ctx, p, id)
	r := m.withNameserver(ctx, runtime.SandboxRequest{Pod: p}, s, ips)
	m.mu.Lock()
	applied := s.applied
	m.mu.Unlock()
	if policy == keepEdits && m.desiredResolvConf(r, ips) == applied {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	path, created, err := m.client.SandboxResolvConf(ctx, id)
	if err != nil {
		return fmt.Errorf("pod %s: %w", pod.KeyOf(p), err)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	text := m.desiredResolvConf(r, ips) // again, so that a slow caller does not overwrite a later result
	if path != "" && text != "" {
		if err := rewrite(path, convert.FormatResolvConf(created), text, policy); err != nil {
			return fmt.Errorf("pod %s: %w", pod.KeyOf(p), err)
		}
	}
	s.applied = text
	return nil
}

// desiredResolvConf returns a pod's resolv.conf, or "" if there is no nameserver: the previous ones are then the best available.
func (m *Manager) desiredResolvConf(r runtime.SandboxRequest, ips []string) string {
	config, _ := m.client.SandboxDNS(r, ips) // creating the sandbox reports the error
	if len(config.GetServers()) == 0 {
		return ""
	}
	return convert.FormatResolvConf(config)
}

// sandboxOf returns the state of a sandbox, which a previous agent may have created.
func (m *Manager) sandboxOf(ctx context.Context, p *corev1.Pod, id string) *sandbox {
	m.mu.Lock()
	s := m.sandboxes[p.UID]
	m.mu.Unlock()
	if s == nil || s.id != id {
		s = &sandbox{id: id, bypassesHost: m.bypassesHost(ctx, p)}
		m.mu.Lock()
		defer m.mu.Unlock()
		m.sandboxes[p.UID] = s
	}
	return s
}

func (m *Manager) bypassesHost(ctx context.Context, p *corev1.Pod) bool {
	if p.Spec.HostNetwork || !m.services.DNS.Serve {
		return false
	}
	status, err := m.client.Status(ctx)
	return err == nil && status.PodsBypassHost // the next call to the runtime reports the error
}

// withNameserver adds the node's DNS server to a request if the pod can reach it.
func (m *Manager) withNameserver(ctx context.Context, r runtime.SandboxRequest, s *sandbox, ips []string) runtime.SandboxRequest {
	if !s.bypassesHost {
		r.ClusterDNS = m.services.AwaitDNS(ctx, r.Pod, ips)
		r.Forwarder = r.ClusterDNS
	}
	return r
}
