package inspect

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/duration"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/rolloutwatch"
	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/status"
)

// rolloutOf returns the fields of a workload's rollout that describe its failure.
func rolloutOf(state *agentapi.WorkloadState) agentapi.Rollout {
	s := &state.Status
	return agentapi.Rollout{
		Kind: state.Kind, Namespace: state.Namespace, Name: state.Name,
		Reason: s.Reason, Message: s.Message, Failure: s.Failure, Verdict: s.Verdict,
	}
}

// printWorkload prints the details of a workload and the table of its pods. It leaves out what [rolloutwatch.PrintVerdictOf] prints.
func printWorkload(w io.Writer, state *agentapi.WorkloadState, followed []agentapi.FollowedTag, pods []corev1.Pod, table podTable) error {
	s := &state.Status
	fmt.Fprintf(w, "%-8s %s/%s, %s\n", strings.ToLower(state.Kind), state.Namespace, state.Name, s.Reason)
	hasBlock := rolloutwatch.ShowsVerdict(w, rolloutOf(state))
	if why := workloadWhy(s, table.now); why != "" && !hasBlock {
		cli.PrintField(w, "why", why)
	}
	switch state.Kind {
	case "Job", "CronJob":
		fmt.Fprintf(w, "runs     %d active, %d succeeded, %d failed\n", s.Active, s.Succeeded, s.Failed)
		if !s.LastScheduleTime.IsZero() {
			fmt.Fprintf(w, "last     %s\n", s.LastScheduleTime.Format(time.RFC3339))
		}
	default:
		fmt.Fprintf(w, "pods     %d desired, %d updated, %d ready, %d available\n", s.Replicas, s.Updated, s.Ready, s.Available)
	}
	printRollback(w, s, table.now)
	printWorkloadImages(w, state.Images, pods)
	cli.PrintField(w, "from", state.Origin)
	printFollowedTags(w, followed, table.now)
	if excerpt := rolloutwatch.StoredExcerpt(s.Failure); excerpt != "" {
		if hasBlock {
			excerpt = ""
		}
		fmt.Fprintln(w, excerpt)
		cli.PrintSentence(w, fmt.Sprintf("For the whole log, also after a correction, run: nodelet logs %s --history", target.KeyOf(state)))
	}
	if len(pods) == 0 {
		return nil
	}
	fmt.Fprintln(w)
	return table.print(w, nil, pods)
}

// printRollback prints the state of a workload's release. Jobs and CronJobs have none.
func printRollback(w io.Writer, s *apps.Status, now time.Time) {
	r := s.Rollback
	if r.State == "" {
		return
	}
	since := ""
	if !r.Since.IsZero() {
		since = fmt.Sprintf(" since %s (%s ago)", r.Since.Format(time.RFC3339), age(r.Since, now))
	}
	state := r.State
	if s.Reason == apps.ReasonRolledBack && state == revision.NoRollback.String() { // the two words would contradict each other
		state = "failed in its surge pod"
	}
	cli.PrintField(w, "state", state+since)
	switch isQuiet := r.State == revision.Settled.String() && cli.WidthOf(w) > 0; {
	case s.Failure != nil: // its message says what happens next
	case !isQuiet:
		cli.PrintField(w, "next", printable.Line(r.Next))
	case r.ClaimCopy != "":
		cli.PrintField(w, "data", printable.Line(r.ClaimCopy))
	}
}

// printWorkloadImages prints the declared images of a workload, and any others that its pods have, as after a rollback or with sidecars.
func printWorkloadImages(w io.Writer, declared []string, pods []corev1.Pod) {
	for _, image := range declared {
		fmt.Fprintf(w, "image    %s\n", printable.Line(image))
	}
	listed := slices.Clone(declared)
	for i := range pods {
		for _, image := range pod.Images(&pods[i].Spec) {
			if !slices.Contains(listed, image) && !status.Terminal(pods[i].Status.Phase) {
				listed = append(listed, image)
				cli.PrintField(w, "running", printable.Line(image)+", in pod "+pods[i].Name)
			}
		}
	}
}

// workloadWhy returns the WHY cell of a workload.
func workloadWhy(s *apps.Status, now time.Time) string {
	if s.NextScheduleTime.IsZero() {
		return printable.Line(s.Message)
	}
	return strings.TrimPrefix(printable.Line(s.Message)+"; next run in "+duration.HumanDuration(s.NextScheduleTime.Sub(now)), "; ")
}

// workloadRow returns a workload's cells in the pod table, up to AGE.
func workloadRow(state *agentapi.WorkloadState) string {
	s := &state.Status
	ready := fmt.Sprintf("%d/%d", s.Ready, s.Replicas)
	switch state.Kind {
	case "Job":
		ready = fmt.Sprintf("%d/%d", s.Succeeded, s.Completions)
	case "CronJob":
		ready = "-"
	}
	return fmt.Sprintf("%s\t%s/%s\t%s\t%s\t-\t-", state.Namespace, strings.ToLower(state.Kind), state.Name, ready, s.Reason)
}
