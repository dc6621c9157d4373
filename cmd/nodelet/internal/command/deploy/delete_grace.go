package deploy

import (
	"fmt"
	"math"
	"slices"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// ownGracePeriod is kubectl's value of --grace-period for the pod's own.
const ownGracePeriod = -1

// graceFlags are the flags of delete that shorten the grace period.
type graceFlags struct {
	seconds int64
	force   bool
}

func (f *graceFlags) add(cmd *cobra.Command) {
	cmd.Flags().Int64Var(&f.seconds, "grace-period", ownGracePeriod, "shorten the grace period to this many seconds; -1 keeps the pod's own")
	cmd.Flags().BoolVar(&f.force, "force", false, "stop the pods at once, as --grace-period 0 does")
}

// shortener shortens the grace period of the pods that a deletion stops, or that an earlier one is stopping.
type shortener struct {
	seconds int64
	// pods are the local pods before the deletion, so no replacement is among them. Without the flags there are none.
	pods []corev1.Pod
}

func (f *graceFlags) newShortener(cmd *cobra.Command) (*shortener, error) {
	switch {
	case f.seconds < ownGracePeriod || f.seconds > math.MaxInt32:
		return nil, cli.UsageError(cmd, "invalid --grace-period %d: must be from 0 to %d seconds, or -1", f.seconds, math.MaxInt32)
	case f.force && f.seconds > 0:
		return nil, cli.UsageError(cmd, "--force and a --grace-period above 0 cannot be combined")
	case !f.force && f.seconds == ownGracePeriod:
		return &shortener{}, nil
	}
	pods, err := cli.ClientFor(cmd).Pods(cmd.Context())
	if err != nil { // deleting manifests needs no agent
		cli.PrintWarnings(cmd, fmt.Sprintf("the pods keep their own grace period: %v", err))
	}
	pods = slices.DeleteFunc(pods, func(p corev1.Pod) bool { return p.UID == "" || pod.FromCluster(&p) })
	return &shortener{seconds: max(f.seconds, 0), pods: pods}, nil
}

// terminating returns the value for [manifests.Selection.Terminating].
func (s *shortener) terminating() map[manifests.Ref]string {
	origins := map[manifests.Ref]string{}
	for i := range s.pods {
		if p := &s.pods[i]; p.DeletionTimestamp != nil {
			for _, ref := range refsOfPod(p) {
				origins[ref] = pod.Origin(p)
			}
		}
	}
	return origins
}

// refsOfPod returns a pod and its owners.
func refsOfPod(p *corev1.Pod) []manifests.Ref {
	refs := []manifests.Ref{manifests.NewRef(apis.KindPod, p.Namespace, p.Name)}
	for _, owner := range target.Owners(p) {
		refs = append(refs, manifests.NewRef(owner.Kind, owner.Namespace, owner.Name))
	}
	return refs
}

// shorten applies the grace period to the pods of deleted objects, whether they were in manifests or owned by workloads.
func (s *shortener) shorten(cmd *cobra.Command, changes []manifests.Change, owned []apps.Key) error {
	deleted := map[manifests.Ref]bool{}
	for _, c := range changes {
		deleted[c.Object] = true
	}
	for _, key := range owned {
		deleted[manifests.NewRef(key.Kind, key.Namespace, key.Name)] = true
	}
	request := agentapi.ShortenGraceRequest{GraceSeconds: s.seconds}
	for i := range s.pods {
		if p := &s.pods[i]; slices.ContainsFunc(refsOfPod(p), func(ref manifests.Ref) bool { return deleted[ref] }) {
			request.Pods = append(request.Pods, p.UID)
		}
	}
	if len(request.Pods) == 0 {
		return nil
	}
	response, err := cli.ClientFor(cmd).ShortenGrace(cmd.Context(), request)
	for i := range s.pods {
		if p := &s.pods[i]; slices.Contains(response.NotDeleted, p.UID) {
			cli.PrintWarnings(cmd, fmt.Sprintf("pod %s is not terminating, and keeps its grace period; see nodelet status", pod.KeyOf(p)))
		}
	}
	return err
}
