package deploy

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// deletion is what a delete command has deleted.
type deletion struct {
	// changesManifests is false if only owned objects were deleted.
	changesManifests bool
	// refs are the deleted objects, whether they were in manifests or owned by workloads.
	refs sets.Set[manifests.Ref]
	// recreated are the deleted pods of workloads. A replacement can have the same name.
	recreated sets.Set[manifests.Ref]
}

func newDeletion(plan *manifests.Plan, owned []apps.Key) deletion {
	d := deletion{changesManifests: len(plan.Changes) > 0, refs: sets.New[manifests.Ref](), recreated: sets.New[manifests.Ref]()}
	for _, c := range plan.Changes {
		d.refs.Insert(c.Object)
	}
	for _, o := range plan.Deleted {
		d.refs.Insert(manifests.Ref(workloadKeyOf(o)))
	}
	for _, key := range owned {
		d.refs.Insert(manifests.Ref(key))
		if key.Kind == apis.KindPod {
			d.recreated.Insert(manifests.Ref(key))
		}
	}
	return d
}

// podsAmong returns the UIDs of the pods that end with the deletion, given the pods before or after it.
func (d *deletion) podsAmong(pods []corev1.Pod, isAfter bool) (uids []types.UID) {
	for i := range pods {
		p := &pods[i]
		mayBeReplacement := isAfter && p.DeletionTimestamp == nil
		isDeleted := func(ref manifests.Ref) bool { return d.refs.Has(ref) && (!mayBeReplacement || !d.recreated.Has(ref)) }
		if slices.ContainsFunc(refsOfPod(p), isDeleted) {
			uids = append(uids, p.UID)
		}
	}
	return uids
}

// refsOfPod returns the objects whose deletion ends a pod: the pod, its owners, and the workload that its command was copied from.
func refsOfPod(p *corev1.Pod) []manifests.Ref {
	refs := []manifests.Ref{manifests.NewRef(apis.KindPod, p.Namespace, p.Name)}
	for _, owner := range target.Owners(p) {
		refs = append(refs, manifests.NewRef(owner.Kind, owner.Namespace, owner.Name))
	}
	if kind, name, isCommand := strings.Cut(p.Annotations[pod.CommandOfAnnotation], "/"); isCommand {
		refs = append(refs, manifests.NewRef(kind, p.Namespace, name))
	}
	return refs
}

// localPods returns the pods that delete can end, including those that are terminating.
func localPods(ctx context.Context, c *client.Client) ([]corev1.Pod, error) {
	pods, err := c.Pods(ctx)
	return slices.DeleteFunc(pods, func(p corev1.Pod) bool { return p.UID == "" || pod.FromCluster(&p) }), err
}

// deletionWaiter implements delete --wait.
type deletionWaiter struct {
	client   *client.Client
	deletion deletion
	// dir is the manifest directory that the agent must read, or "" if any will do.
	dir string
	// uids are the pods to wait for. They are complete once synced is set, so a later apply does not prolong the wait.
	uids []types.UID
	// synced means that the agent has read the manifests since the deletion.
	synced bool
}

// wait returns when the pods are gone, also across a restart of the agent.
func (w *deletionWaiter) wait(cmd *cobra.Command, timeout time.Duration) error {
	printed := ""
	return cli.AwaitRequest(cmd.Context(), timeout, "the deletion", func(ctx context.Context) (bool, string, error) {
		remaining, err := w.remaining(ctx)
		switch {
		case ctx.Err() != nil:
			return false, "", ctx.Err()
		case client.IsUnavailable(err):
			remaining = "the agent is not reachable at " + w.client.Socket
		case err != nil:
			return false, "", fmt.Errorf("cannot wait for the deletion: %w", err)
		}
		if remaining != "" && remaining != printed {
			cli.PrintSentence(cmd.ErrOrStderr(), "Waiting: "+printable.Line(remaining))
			printed = remaining
		}
		return remaining == "", remaining, nil
	})
}

// remaining describes what the wait is for, or returns "" if the pods are gone.
func (w *deletionWaiter) remaining(ctx context.Context) (string, error) {
	switch list, err := w.client.Rollouts(ctx, !w.synced); {
	case err != nil || list.Pending != "": // the agent's list of pods may be incomplete
		return list.Pending, err
	case w.dir != "" && !host.SameFile(w.dir, list.ManifestDir):
		return "", fmt.Errorf("the agent at %s does not read %s; check --run-dir", w.client.Socket, w.dir)
	}
	pods, err := localPods(ctx, w.client)
	if err != nil {
		return "", err
	}
	if !w.synced { // a workload may have created a pod just before the agent read the deletion
		w.uids, w.synced = append(w.uids, w.deletion.podsAmong(pods, true)...), true
	}
	pods = slices.DeleteFunc(pods, func(p corev1.Pod) bool { return !slices.Contains(w.uids, p.UID) })
	if len(pods) == 0 {
		return "", nil
	}
	state := "is terminating"
	if pods[0].DeletionTimestamp == nil {
		state = "has not begun to terminate"
	}
	text := fmt.Sprintf("pod %s %s", pod.KeyOf(&pods[0]), state)
	if len(pods) > 1 {
		text += fmt.Sprintf(" (%d pods remain)", len(pods))
	}
	return text, nil
}
