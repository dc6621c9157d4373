package agent

import (
	"context"
	"net/http"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"
	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/server"
)

// inspector implements server.Inspection.
type inspector struct{ api }

// Inspection implements server.Agent.
func (a api) Inspection() server.Inspection { return inspector{a} }

// Usage implements server.Inspection. A new Provider has nothing cached, so the usage is current and covers pods that have just started.
func (i inspector) Usage(ctx context.Context, o agentapi.UsageOptions) (*statsapi.Summary, error) {
	provider, err := i.nodeStats.NewProvider(i.NodeInfo.Name)
	if err != nil {
		return nil, err
	}
	var summary *statsapi.Summary
	switch pods := i.Pods(ctx).Items; {
	case o.Disk:
		summary, err = provider.Summary(ctx, pods)
	case o.Rates:
		summary, err = provider.Usage(ctx, pods)
	default:
		if summary = i.nodeStats.PodMemory(ctx, pods); len(summary.Pods) == 0 { // only the runtime knows pods without cgroups
			summary, _, err = provider.Sample(ctx, pods)
		}
	}
	if err != nil && summary != nil && len(summary.Pods) > 0 { // one hung container must not hide the others
		klog.InfoS("Cannot measure all pods", "err", err)
		return summary, nil
	}
	return summary, err
}

// HeldSecrets implements server.Inspection.
func (i inspector) HeldSecrets() (held []*corev1.Secret) {
	for _, s := range i.Sources {
		for _, p := range s.Problems() {
			if p.Reason != objects.ReasonRegenerated {
				continue
			}
			if secret, found := i.Objects.Secret(pod.ObjectKey{NamespacedName: p.Object}); found {
				held = append(held, secret)
			}
		}
	}
	return held
}

// PolicySupport implements server.Inspection.
func (i inspector) PolicySupport(ctx context.Context) (out agentapi.PolicySupport) {
	if err := i.policies.Check(ctx); err != nil {
		out.Problem = err.Error()
	}
	return out
}

// Service implements server.Inspection.
func (i inspector) Service(_ context.Context, key types.NamespacedName) (*corev1.Service, error) {
	for _, s := range i.loop.objects.Services() {
		if pod.KeyOf(s) == key {
			return s, nil
		}
	}
	return nil, agentapi.NewStatusError(http.StatusNotFound, "Service %q does not exist in namespace %q", key.Name, key.Namespace)
}

// AddDebugContainer implements server.Inspection.
func (i inspector) AddDebugContainer(ctx context.Context, uid types.UID, c corev1.EphemeralContainer) error {
	err := i.loop.Do(ctx, func(m *podmanager.Manager) (podmanager.Event, error) {
		add := podmanager.AddDebugContainer{UID: uid, Container: c}
		if err := add.Check(m); err != nil {
			return nil, agentapi.NewStatusError(http.StatusConflict, "%v", err)
		}
		return add, nil
	})
	if err == nil { // no manifest could restore the container after a crash
		if err := i.Store.Sync(uid); err != nil {
			klog.ErrorS(err, "Cannot store a pod", "uid", uid)
		}
	}
	return err
}
