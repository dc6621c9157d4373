// Package hostnet is the source of the host's network configuration: its addresses and its resolv.conf. Both can
// change at any time, so components read them from a [Monitor] when they need them.
package hostnet

import (
	"context"
	"reflect"
	"sync"
	"time"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/host"
)

const (
	// settleDelay batches the events of one change, such as a DHCP lease, and limits the rate of reads.
	settleDelay = 250 * time.Millisecond
	// resyncPeriod covers changes without an event, such as a mount over resolv.conf, and watches that failed.
	resyncPeriod = time.Minute
)

// Monitor follows the host's addresses with netlink and its resolv.conf with inotify. It is safe for concurrent use.
type Monitor struct {
	nodeIPs        []string
	resolvConfPath string

	mu                sync.Mutex // guards the fields below
	addresses         Addresses
	resolvConf        ResolvConf
	addressListeners  []chan struct{}
	resolverListeners []chan struct{}
}

// NewMonitor reads the current configuration. nodeIPs, if set, replace the detected ones.
func NewMonitor(nodeIPs []string, resolvConfPath string) *Monitor {
	m := &Monitor{nodeIPs: nodeIPs, resolvConfPath: resolvConfPath}
	m.refreshAddresses()
	m.refreshResolvConf()
	return m
}

// Addresses returns the current addresses. The caller must not modify them.
func (m *Monitor) Addresses() Addresses {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.addresses
}

// NodeIPs returns [Addresses.NodeIPs].
func (m *Monitor) NodeIPs() []string { return m.Addresses().NodeIPs }

// ResolvConf returns the current resolver configuration.
func (m *Monitor) ResolvConf() ResolvConf {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.resolvConf
}

// NotifyAddresses signals a buffered channel after each change of the addresses, and returns it.
func (m *Monitor) NotifyAddresses(c chan struct{}) chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.addressListeners = append(m.addressListeners, c)
	return c
}

// NotifyResolvConf signals a buffered channel after each change of the resolver configuration, and returns it.
func (m *Monitor) NotifyResolvConf(c chan struct{}) chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.resolverListeners = append(m.resolverListeners, c)
	return c
}

// Run follows the host until ctx is done.
func (m *Monitor) Run(ctx context.Context) error {
	var watchers sync.WaitGroup
	defer watchers.Wait()
	watchers.Go(func() { follow(ctx, "addresses", watchRoutes, m.refreshAddresses) })
	if m.resolvConfPath != "" {
		watch := func() (waitFunc, error) { return watchFiles(m.resolvConfPath, systemdResolvConf) }
		follow(ctx, "resolv.conf", watch, m.refreshResolvConf)
	}
	return nil
}

// waitFunc blocks until the first event of a watch or until ctx is done, and then closes the watch.
type waitFunc func(ctx context.Context)

// follow reads after each event. A new watch starts before each read, so no change is missed.
func follow(ctx context.Context, subject string, watch func() (waitFunc, error), read func()) {
	report := host.OnNewError(func(err error) {
		klog.ErrorS(err, "Cannot watch the host's network; polling instead", "subject", subject, "period", resyncPeriod)
	})
	for {
		wait, err := watch()
		report(err)
		read()
		bounded, cancel := context.WithTimeout(ctx, resyncPeriod)
		if err == nil {
			wait(bounded)
		} else {
			<-bounded.Done()
		}
		cancel()
		if !host.Sleep(ctx, settleDelay) {
			return
		}
	}
}

// watchRoutes watches links, addresses and routes.
func watchRoutes() (waitFunc, error) {
	const groups = unix.RTMGRP_LINK | unix.RTMGRP_IPV4_IFADDR | unix.RTMGRP_IPV6_IFADDR | unix.RTMGRP_IPV4_ROUTE | unix.RTMGRP_IPV6_ROUTE
	conn, err := netlink.Dial(unix.NETLINK_ROUTE, &netlink.Config{Groups: groups})
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context) {
		defer func() { _ = conn.Close() }()
		defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
		_, _ = conn.Receive() // an overflow is a change too
	}, nil
}

func (m *Monitor) refreshAddresses() {
	before := m.Addresses()
	assigned, routes, err := listAddresses()
	if err != nil && before.NodeIPs != nil {
		klog.V(2).InfoS("Cannot list the host's addresses", "err", err) // a concurrent change triggers another refresh
		return
	}
	next := summarize(assigned, before)
	next.Uplinks = uplinksOf(routes)
	if len(m.nodeIPs) > 0 {
		next.NodeIPs = m.nodeIPs
	}
	if reflect.DeepEqual(before, next) {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.addresses = next
	for _, c := range m.addressListeners {
		host.Notify(c)
	}
}

func (m *Monitor) refreshResolvConf() {
	next := ReadResolvConf(m.resolvConfPath)
	m.mu.Lock()
	defer m.mu.Unlock()
	if next == m.resolvConf {
		return
	}
	m.resolvConf = next
	for _, c := range m.resolverListeners {
		host.Notify(c)
	}
}
