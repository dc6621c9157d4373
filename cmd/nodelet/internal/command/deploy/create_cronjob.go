package deploy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/podsync/diagnosis"
)

// cronJobWaiter implements create job --wait for a CronJob. It waits for the result of the Job, because a failed pod may be retried.
type cronJobWaiter struct {
	client       *client.Client
	progress     io.Writer
	cronJob, job apps.Key

	hasPods  bool            // at the last poll; the history limits remove the pods, and their logs with them
	reported map[string]bool // the names of the pods whose problem has been printed
}

// runCronJobAndWait starts a Job of a CronJob, and returns an error unless it completes. The agent generates a name if name is empty.
func runCronJobAndWait(cmd *cobra.Command, cronJob apps.Key, name string) error {
	ctx := cmd.Context()
	w := &cronJobWaiter{client: cli.ClientFor(cmd), progress: cmd.ErrOrStderr(), cronJob: cronJob, reported: map[string]bool{}}
	name, err := w.client.RunCronJob(ctx, cronJob.NamespacedName, name)
	if err != nil {
		return err
	}
	w.job = apps.Key{Kind: "Job", Namespace: cronJob.Namespace, Name: name}
	fmt.Fprintln(cmd.OutOrStdout(), w.job, "created")
	err = cli.WaitFor(ctx, 0, func(ctx context.Context) (bool, error) {
		done, err := w.poll(ctx)
		if client.IsUnavailable(err) { // the Job continues while the agent restarts
			return false, nil
		}
		return done, err
	})
	if errors.Is(err, cli.ErrInterrupted) {
		return fmt.Errorf("%w, but the Job continues: nodelet logs -f %s follows it, and nodelet delete %[2]s cancels it", err, w.job)
	} else if err != nil {
		return err
	}
	fmt.Fprintln(cmd.OutOrStdout(), w.job, "completed")
	return nil
}

// manualJobs returns the Jobs that were started on request, or nil if the agent does not list the CronJob.
func (w *cronJobWaiter) manualJobs(ctx context.Context) ([]apps.JobState, error) {
	st, err := w.client.Status(ctx)
	for i := range st.Workloads {
		if workload := &st.Workloads[i]; target.KeyOf(workload) == w.cronJob {
			return workload.ManualJobs, nil
		}
	}
	return nil, err
}

func (w *cronJobWaiter) poll(ctx context.Context) (done bool, err error) {
	jobs, err := w.manualJobs(ctx)
	if jobs == nil && err == nil { // a restarted agent lists the CronJob only after it has read the manifests
		if list, err := w.client.Rollouts(ctx, true); err != nil || list.Pending != "" || list.Partial {
			return false, err
		}
		jobs, err = w.manualJobs(ctx)
	}
	if err != nil {
		return false, err
	}
	i := slices.IndexFunc(jobs, func(j apps.JobState) bool { return j.Name == w.job.Name })
	if i < 0 {
		return false, fmt.Errorf("%s was deleted, or replaced by a later Job", w.job)
	}
	w.reportPods(ctx)
	switch job := jobs[i]; job.Reason {
	case apps.ReasonRunning:
		return false, nil
	case apps.ReasonCompleted:
		return true, nil
	case apps.ReasonSuspended:
		return false, fmt.Errorf("%s cannot start, because the jobTemplate sets suspend; nodelet delete %[1]s deletes it", w.job)
	default:
		return false, w.failure(job)
	}
}

func (w *cronJobWaiter) failure(job apps.JobState) error {
	err := fmt.Errorf("%s has failed: %s", w.job, cli.WithDetail(job.Reason, job.Message))
	if w.hasPods {
		err = fmt.Errorf("%w; see nodelet logs %s", err, w.job)
	}
	return err
}

// reportPods prints one line for each pod of the Job that fails or cannot start, because a wait with retries can take many minutes.
func (w *cronJobWaiter) reportPods(ctx context.Context) {
	pods, _ := w.client.Pods(ctx) // the result of the Job does not depend on them
	pods = slices.DeleteFunc(pods, func(p corev1.Pod) bool {
		return p.DeletionTimestamp != nil || !slices.Contains(target.Owners(&p), w.job)
	})
	w.hasPods = len(pods) > 0
	for i := range pods {
		p := &pods[i]
		hasCrashed := slices.ContainsFunc(p.Status.ContainerStatuses, func(s corev1.ContainerStatus) bool {
			return s.State.Waiting != nil && s.LastTerminationState.Terminated != nil
		})
		hasProblem := hasCrashed || p.Status.Phase == corev1.PodFailed || diagnosis.FaultsOf(p).Has(diagnosis.CannotStart)
		if hasProblem && !w.reported[p.Name] {
			w.reported[p.Name] = true
			fmt.Fprintf(w.progress, "pod/%s: %s\n", p.Name, printable.Line(describePodState(p)))
		}
	}
}
