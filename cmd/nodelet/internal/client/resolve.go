package client

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/apis"
)

// Resolve returns the objects that a query selects now.
func (c *Client) Resolve(ctx context.Context, q target.Query) (target.Target, error) {
	in, err := c.objectsOfKind(ctx, q)
	if err == nil {
		in.Pods, err = c.Pods(ctx)
	}
	if err != nil {
		return target.Target{}, err
	}
	if _, noPod := target.FindPod(in.Pods, q.Key()); noPod != nil && q.IsPod() && q.HasOtherMeanings() {
		st, _ := c.Status(ctx) // without it, the name is not found
		in.Workloads = st.Workloads
		in.SidecarSets, _ = c.SidecarSets(ctx)
	}
	t, err := q.Resolve(in)
	if err == nil && t.IsSidecarSet() && !q.IsSidecarSet() { // the name was that of its application, so its rollout is missing
		return c.Resolve(ctx, t.Query)
	}
	if err != nil && len(in.Pods) == 0 {
		if st, statusErr := c.Status(ctx); statusErr == nil && st.Problem != "" {
			return t, fmt.Errorf("the agent is not managing pods: %s", st.Problem)
		}
	}
	return t, err
}

// objectsOfKind returns the objects other than pods that a query needs.
func (c *Client) objectsOfKind(ctx context.Context, q target.Query) (target.Objects, error) {
	switch {
	case q.IsWorkload(), q.IsApplication():
		st, err := c.Status(ctx)
		return target.Objects{Workloads: st.Workloads}, err
	case q.IsSidecarSet():
		rollouts, err := c.Rollouts(ctx, false)
		if err != nil {
			return target.Objects{}, err
		}
		sets, err := c.SidecarSets(ctx)
		return target.Objects{Rollouts: rollouts.Items, SidecarSets: sets}, err
	case q.Kind == apis.KindService:
		if service, err := c.Service(ctx, q.Key()); !IsNotFound(err) {
			return target.Objects{Service: service}, err
		}
	}
	return target.Objects{}, nil
}

// ResolvePods is Resolve for a command that needs at least one pod.
func (c *Client) ResolvePods(ctx context.Context, q target.Query) (t target.Target, pods []*corev1.Pod, err error) {
	if t, err = c.Resolve(ctx, q); err == nil {
		pods, err = t.CurrentPods()
	}
	return t, pods, err
}

// Pod returns the current pod with the given name.
func (c *Client) Pod(ctx context.Context, key types.NamespacedName) (*corev1.Pod, error) {
	pods, err := c.Pods(ctx)
	if err != nil {
		return nil, err
	}
	return target.FindPod(pods, key)
}
