package deploy

import (
	"fmt"
	"math"
	"slices"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/internal/apis/agentapi"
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

func (f *graceFlags) validate(cmd *cobra.Command) error {
	switch {
	case f.seconds < ownGracePeriod || f.seconds > math.MaxInt32:
		return cli.UsageError(cmd, "invalid --grace-period %d: must be from 0 to %d seconds, or -1", f.seconds, math.MaxInt32)
	case f.force && f.seconds > 0:
		return cli.UsageError(cmd, "--force and a --grace-period above 0 cannot be combined")
	}
	return nil
}

func (f *graceFlags) shortens() bool { return f.force || f.seconds != ownGracePeriod }

// terminating returns the value for [manifests.Selection.Terminating].
func terminating(pods []corev1.Pod) map[manifests.Ref]string {
	origins := map[manifests.Ref]string{}
	for i := range pods {
		p := &pods[i]
		if p.DeletionTimestamp == nil {
			continue
		}
		for _, ref := range refsOfPod(p) {
			if _, found := origins[ref]; !found || p.Annotations[pod.CommandOfAnnotation] == "" { // a command does not know its workload's file
				origins[ref] = pod.Origin(p)
			}
		}
	}
	return origins
}

// shorten applies the grace period to the pods that a deletion stops, or that an earlier deletion is stopping. before are the pods
// before the deletion, so no replacement is among them.
func (f *graceFlags) shorten(cmd *cobra.Command, d *deletion, before []corev1.Pod) error {
	request := agentapi.ShortenGraceRequest{GraceSeconds: max(f.seconds, 0), Pods: d.podsAmong(before, false)}
	if !f.shortens() || len(request.Pods) == 0 {
		return nil
	}
	response, err := cli.ClientFor(cmd).ShortenGrace(cmd.Context(), request)
	for i := range before {
		if p := &before[i]; slices.Contains(response.NotDeleted, p.UID) {
			cli.PrintWarnings(cmd, fmt.Sprintf("pod %s is not terminating, and keeps its grace period; see nodelet status", pod.KeyOf(p)))
		}
	}
	return err
}
