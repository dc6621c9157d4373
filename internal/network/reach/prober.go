package reach

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sys/unix"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
)

const (
	// probePeriod is how often a network that works is tested. After a failure, each call of Check repeats the test.
	probePeriod = time.Minute
	// failureThreshold is how many tests must fail, without a success between them, before the network counts as broken.
	failureThreshold = 3
	// failureLifetime is how long failures count while no test has a result, as when the last suitable pod is gone.
	failureLifetime = 2 * time.Minute
	// locateTimeout keeps a runtime that hangs from delaying the caller.
	locateTimeout = 3 * time.Second
	// podTimeout limits the query from a pod. The query from the host gets much less time, so that a slow machine fails it first.
	podTimeout  = 2 * time.Second
	hostTimeout = podTimeout / 4
)

// Prober finds out whether the host forwards the packets of pods, by querying the agent's DNS server from the network of a running
// pod. A firewall, disabled forwarding and a bridge without an address all break that path, like the paths to Services.
//
// It keeps using a pod whose queries succeed, and otherwise moves to the next pod. So one pod with a broken network does not count
// against a node that has other pods. A Prober belongs to one goroutine.
type Prober struct {
	// Server returns the address of the DNS server, or the zero value if there is none.
	Server func() netip.Addr
	// PID returns the process of a running container. It returns 0 if that is not visible, or if the host is not the pods' gateway.
	PID func(ctx context.Context, containerID string) (int, error)
	// Query queries the server from a pod, or from the host if from is the zero value.
	Query func(ctx context.Context, from Pod, server netip.Addr) error

	// client is the source of the last test. Its PID is set only after a success, and saves the calls to the runtime.
	client   client
	testedAt time.Time
	// failures counts the failed tests since the last success. failedAt and failure describe the last of them.
	failures int
	failedAt time.Time
	failure  string
}

// client is a pod from which the Prober can send.
type client struct {
	Pod
	report      *podsync.Report
	containerID string
}

// Check runs a test if one is due. It returns the last error if the network counts as broken, and otherwise "".
func (p *Prober) Check(ctx context.Context, pods []*podsync.Report) (failure string) {
	if time.Since(p.failedAt) >= failureLifetime {
		p.failures = 0
	}
	if p.failures > 0 || time.Since(p.testedAt) >= probePeriod {
		p.test(ctx, pods)
	}
	if p.failures < failureThreshold {
		return ""
	}
	return p.failure
}

func (p *Prober) test(ctx context.Context, pods []*podsync.Report) {
	server := p.Server()
	if !server.IsValid() {
		return
	}
	c, found := nextClient(pods, p.client)
	if !found {
		return
	}
	p.client, p.testedAt = c, time.Now()
	p.client.PID = 0
	err := p.locate(ctx, &c)
	if err == nil {
		err = p.query(ctx, c.Pod, server, podTimeout)
	}
	switch {
	case err == nil:
		p.client, p.failures = c, 0
	case isRejection(err), isTimeout(err) && !isTimeout(p.query(ctx, Pod{}, server, hostTimeout)):
		// The host's query is not forwarded. If it times out too, the machine or the server is overloaded.
		p.failures, p.failedAt = p.failures+1, time.Now()
		p.failure = fmt.Sprintf("query from pod %s: %v", pod.KeyOf(c.report.Pod), err)
	default:
		klog.V(2).InfoS("The test of the pod network has no result", "pod", klog.KObj(c.report.Pod), "err", err)
	}
}

// locate sets the client's PID, unless that is known.
func (p *Prober) locate(ctx context.Context, c *client) (err error) {
	if c.PID != 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, locateTimeout)
	defer cancel()
	if c.PID, err = p.PID(ctx, c.containerID); err != nil {
		return errors.New(err.Error()) // not wrapped, because the runtime's timeouts and refusals say nothing about the network
	} else if c.PID == 0 {
		return errors.New("the pod's process is not visible, or its packets bypass this machine")
	}
	return nil
}

func (p *Prober) query(ctx context.Context, from Pod, server netip.Addr, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return p.Query(ctx, from, server)
}

// isRejection reports whether the network has refused a packet. Other errors, such as a process that has exited or a lack of file
// descriptors, only prevent the test.
func isRejection(err error) bool {
	code, _ := errors.AsType[unix.Errno](err)
	return slices.Contains([]unix.Errno{unix.ECONNREFUSED, unix.EHOSTUNREACH, unix.ENETUNREACH}, code)
}

func isTimeout(err error) bool {
	cause, found := errors.AsType[net.Error](err)
	return found && cause.Timeout()
}

// nextClient returns last if its PID is known and its container still runs. Otherwise it returns the suitable pod that follows last in
// the circular order of container IDs.
func nextClient(pods []*podsync.Report, last client) (next client, found bool) {
	var first client
	for _, r := range pods {
		c, isSuitable := clientOf(r)
		if !isSuitable {
			continue
		}
		if c.containerID == last.containerID && last.PID != 0 {
			c.PID = last.PID
			return c, true
		}
		if first.report == nil || c.containerID < first.containerID {
			first = c
		}
		if c.containerID > last.containerID && (next.report == nil || c.containerID < next.containerID) {
			next = c
		}
	}
	if next.report == nil {
		next = first
	}
	return next, next.report != nil
}

// clientOf returns the address and a running container of a pod, if its packets are sure to take the ordinary path.
func clientOf(r *podsync.Report) (c client, isSuitable bool) {
	sandbox, found := r.Observed.Newest()
	isRunning := found && sandbox.Ready && !sandbox.EarlierBoot
	if !isRunning || r.Deletion != nil || !hasOrdinaryNetwork(r) {
		return c, false
	}
	// The test's connection would count as a change by the pod's release, and prevent its rollback.
	if directives := pod.DirectivesOf(r.Pod); directives.Unproven || directives.NeedsCheck {
		return c, false
	}
	c.report = r
	for _, text := range sandbox.IPs {
		if ip, err := netip.ParseAddr(text); err == nil && ip.Is4() && !c.IP.IsValid() {
			c.IP = ip
		}
	}
	for i := range r.Observed.Containers {
		if container := &r.Observed.Containers[i]; container.State == pod.StateRunning && container.SandboxID == sandbox.ID {
			c.containerID = container.ID // the last one is the oldest
		}
	}
	return c, c.IP.IsValid() && c.containerID != ""
}

// hasOrdinaryNetwork excludes pods that may have their own routes or firewall, like a VPN client, or their own network stack.
func hasOrdinaryNetwork(r *podsync.Report) bool {
	spec := &r.Pod.Spec
	for c := range pod.AllContainers(spec) {
		if pod.CanChangePodNetwork(spec, c) {
			return false
		}
	}
	return !spec.HostNetwork && (spec.RuntimeClassName == nil || *spec.RuntimeClassName == "")
}
