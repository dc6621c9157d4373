package registration

import (
	"context"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"nodelet.dev/nodelet/internal/host"
)

// renewalsPerLease is the number of renewals per Lease duration.
const renewalsPerLease = 4

// lease renews the node's heartbeat Lease. It is owned by run's goroutine.
type lease struct {
	client   rest.Interface
	name     string
	seconds  int32
	node     func() *corev1.Node
	latest   *coordinationv1.Lease // as last written; nil forces a read
	failures failureReporter
}

func newLease(o Options, node func() *corev1.Node) *lease {
	return &lease{
		client: o.Client.Coordination, name: o.Name, seconds: o.LeaseSeconds, node: node,
		failures: failureReporter{
			target: target{events: o.Events, host: o.Client.Host, name: o.Name},
			reason: "NodeLeaseRenewalFailed", action: "renew the Lease of Node",
		},
	}
}

// run renews the Lease until ctx ends. After a failure the Lease is read again, since it may have been changed or
// deleted.
func (l *lease) run(ctx context.Context) {
	period := time.Duration(l.seconds) * time.Second / renewalsPerLease
	failing := newBackoff()
	for {
		callCtx, cancel := context.WithTimeout(ctx, period)
		latest, err := l.renew(callCtx)
		cancel()
		if ctx.Err() != nil {
			return
		}
		l.latest = latest
		l.failures.observe(err)
		pause := period
		if err != nil {
			pause = min(failing.Step(), period)
		} else {
			failing = newBackoff()
		}
		if !host.Sleep(ctx, pause) {
			return
		}
	}
}

// renew creates or updates the Lease. It does nothing while the Node is deleted.
func (l *lease) renew(ctx context.Context) (*coordinationv1.Lease, error) {
	node := l.node()
	if node == nil {
		return nil, nil // the garbage collector would delete a Lease without its owner
	}
	request := func(r *rest.Request) *rest.Request { return r.Namespace(corev1.NamespaceNodeLease).Resource("leases") }
	next := l.latest.DeepCopy()
	if next == nil {
		next = &coordinationv1.Lease{}
		err := request(l.client.Get()).Name(l.name).Do(ctx).Into(next)
		if apierrors.IsNotFound(err) {
			next = &coordinationv1.Lease{Namespace: corev1.NamespaceNodeLease, Name: l.name}
		} else if err != nil {
			return nil, err
		}
	}
	l.fill(next, node)
	write := request(l.client.Post())
	if next.ResourceVersion != "" {
		write = request(l.client.Put()).Name(l.name)
	}
	written := &coordinationv1.Lease{}
	if err := write.Body(next).Do(ctx).Into(written); err != nil {
		return nil, err
	}
	return written, nil
}

// fill sets the renew time and the owner reference.
func (l *lease) fill(next *coordinationv1.Lease, node *corev1.Node) {
	now := metav1.NowMicro()
	next.Spec.HolderIdentity, next.Spec.LeaseDurationSeconds, next.Spec.RenewTime = &l.name, &l.seconds, &now
	next.OwnerReferences = []metav1.OwnerReference{{APIVersion: "v1", Kind: "Node", Name: node.Name, UID: node.UID}}
}
