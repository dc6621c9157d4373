package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/duration"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host/printable"
)

// parseWorkload reads KIND/NAME or NAMESPACE/KIND/NAME, and is false for what names a pod.
func parseWorkload(text, namespace string) (key apps.Key, is bool) {
	kind, name := parseObject(text, namespace)
	if apis.WorkloadKind(kind) == "" {
		return key, false
	}
	return apps.Key{Kind: kind, NamespacedName: name}, true
}

func keyOfState(w *agentapi.WorkloadState) apps.Key {
	return apps.Key{Kind: w.Kind, NamespacedName: types.NamespacedName{Namespace: w.Namespace, Name: w.Name}}
}

// workloadCalled finds a workload by its name.
func workloadCalled(all []agentapi.WorkloadState, key apps.Key) (*agentapi.WorkloadState, error) {
	for i := range all {
		if keyOfState(&all[i]) == key {
			return &all[i], nil
		}
	}
	return nil, fmt.Errorf("%s %q not found in namespace %q", key.Kind, key.Name, key.Namespace)
}

// showWorkload shows one workload and its pods.
func showWorkload(cmd *cobra.Command, c *client, out *output, key apps.Key) error {
	st, pods, err := statusAndPods(cmd.Context(), c)
	if err != nil {
		return err
	}
	w, err := workloadCalled(st.Workloads, key)
	if err != nil {
		return err
	}
	pods = slices.DeleteFunc(pods, func(p corev1.Pod) bool { owner, _ := apps.OwnerOf(&p); return owner != key })
	if out.machine() {
		return out.print(cmd.OutOrStdout(), struct {
			agentapi.WorkloadState `json:",inline"`

			Pods []corev1.Pod `json:"pods"`
		}{*w, pods})
	}
	return printWorkload(cmd.OutOrStdout(), w, pods, time.Now())
}

// printWorkload writes a workload and its pods as people read them.
func printWorkload(w io.Writer, state *agentapi.WorkloadState, pods []corev1.Pod, now time.Time) error {
	s := &state.Status
	fmt.Fprintf(w, "%-8s %s/%s, %s\n", strings.ToLower(state.Kind), state.Namespace, state.Name, s.Reason)
	if why := whyOf(s, now); why != "" {
		fmt.Fprintf(w, "why      %s\n", why)
	}
	switch state.Kind {
	case "Job", "CronJob":
		fmt.Fprintf(w, "runs     %d active, %d succeeded, %d failed\n", s.Active, s.Succeeded, s.Failed)
		if !s.Last.IsZero() {
			fmt.Fprintf(w, "last     %s\n", s.Last.Format(time.RFC3339))
		}
	default:
		fmt.Fprintf(w, "pods     %d wanted, %d updated, %d ready, %d available\n", s.Replicas, s.Updated, s.Ready, s.Available)
	}
	fmt.Fprintf(w, "from     %s\n", state.Origin)
	if len(pods) == 0 {
		return nil
	}
	fmt.Fprintln(w)
	return printPods(w, nil, pods, now)
}

// whyOf says what a workload waits for.
func whyOf(s *apps.Status, now time.Time) string {
	if s.Message == "" && !s.Next.IsZero() {
		return "next run in " + duration.HumanDuration(s.Next.Sub(now))
	}
	return printable.Line(s.Message)
}

// workloadRow is a workload in the columns of the table of pods.
func workloadRow(state *agentapi.WorkloadState, now time.Time) string {
	s := &state.Status
	ready := fmt.Sprintf("%d/%d", s.Ready, s.Replicas)
	switch state.Kind {
	case "Job":
		ready = fmt.Sprintf("%d/%d", s.Succeeded, s.Completions)
	case "CronJob":
		ready = "-"
	}
	return fmt.Sprintf("%s\t%s/%s\t%s\t%s\t-\t-\t%s", state.Namespace, strings.ToLower(state.Kind), state.Name, ready, s.Reason, whyOf(s, now))
}

// restartWorkload restarts the pods of a workload and waits until they are available again.
func restartWorkload(cmd *cobra.Command, f *changeFlags, key apps.Key) error {
	c, name := agentOf(cmd), strings.ToLower(key.Kind)+"/"+key.Name
	path := fmt.Sprintf("/restart/%s/%s/%s", key.Kind, url.PathEscape(key.Namespace), url.PathEscape(key.Name))
	var accepted agentapi.RestartAccepted
	if err := c.post(cmd.Context(), "restart", path, &accepted); err != nil {
		return err
	}
	if f.noWait {
		fmt.Fprintf(cmd.OutOrStdout(), "restart of %s is asked for (request %s)\n", name, accepted.Token)
		return nil
	}
	last := "asked for"
	err := waitFor(cmd.Context(), f.timeout, func(ctx context.Context) (bool, error) {
		var st agentapi.Status
		if err := c.get(ctx, "/status", &st); err != nil {
			return false, err
		}
		w, err := workloadCalled(st.Workloads, key)
		if err != nil {
			return false, err
		}
		last = w.Status.Message
		return restartFinished(name, &w.Status, accepted.Token)
	})
	if errors.Is(err, errTimeout) {
		return fmt.Errorf("timed out waiting for the restart of %s, still in progress: %s", name, last)
	}
	if err == nil {
		fmt.Fprintf(cmd.OutOrStdout(), "%s restarted\n", name)
	}
	return err
}

// restartFinished reports whether a restart is complete, and fails if its rollout has stopped.
func restartFinished(name string, s *apps.Status, token string) (bool, error) {
	if s.Restart != token {
		return false, nil
	}
	switch s.Reason {
	case apps.ReasonAvailable, apps.ReasonPartitioned, apps.ReasonScaledDown:
		return true, nil
	case apps.ReasonStuck, apps.ReasonRolledBack, apps.ReasonPaused:
		return false, fmt.Errorf("cannot finish the restart of %s: %s", name, withDetail(s.Reason, s.Message))
	}
	return false, nil
}
