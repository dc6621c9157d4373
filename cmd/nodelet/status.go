package main

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/duration"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/podsync/status"
)

// statusView is the answer of the status command for programs.
type statusView struct {
	agentapi.Status `json:",inline"`

	Pods []corev1.Pod `json:"pods"`
}

func statusCommand() *cobra.Command {
	var namespace string
	cmd := &cobra.Command{
		Use:   "status [POD | NAMESPACE/POD | KIND/NAME]",
		Short: "Show the agent, its sources and its pods, or one pod or workload",
		Example: `  nodelet status
  nodelet status shop/web
  nodelet status deployment/web
  nodelet status -o json | jq '.pods[].status.phase'`,
		Args: atMost(1), ValidArgsFunction: completePodOrWorkload,
	}
	addRunDir(cmd)
	cmd.Flags().StringVarP(&namespace, "namespace", "n", "", "namespace of the pod (default: default)")
	out := addOutput(cmd)
	completeFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c := agentOf(cmd)
		if len(args) == 1 {
			if key, is := resolveWorkload(cmd, args[0], namespace); is {
				return showWorkload(cmd, c, out, key)
			}
		}
		if len(args) == 1 || namespace != "" {
			return showPod(cmd, c, out, args, namespace)
		}
		st, pods, err := statusAndPods(cmd.Context(), c)
		if err != nil {
			return err
		}
		if out.machine() {
			return out.print(cmd.OutOrStdout(), statusView{Status: st, Pods: pods})
		}
		return printStatus(cmd.OutOrStdout(), st, pods, time.Now())
	}
	return cmd
}

func statusAndPods(ctx context.Context, c *client) (st agentapi.Status, pods []corev1.Pod, err error) {
	if err := c.get(ctx, "/status", &st); err != nil {
		return st, nil, err
	}
	var list corev1.PodList
	err = c.get(ctx, "/pods", &list)
	return st, list.Items, err
}

// printStatus writes the status as people read it.
func printStatus(w io.Writer, st agentapi.Status, pods []corev1.Pod, now time.Time) error {
	fmt.Fprintf(w, "nodelet %s on node %s, up %s\n", st.Version, st.Node, duration.HumanDuration(now.Sub(st.Started)))
	if st.Suspended != "" {
		fmt.Fprintf(w, "pods     %s\n", st.Suspended)
	}
	if st.Problem != "" {
		fmt.Fprintf(w, "problem  %s\n", st.Problem)
		return nil
	}
	for _, p := range st.Pressures {
		fmt.Fprintf(w, "pressure %s: %s\n", p.Condition, p.Message)
	}
	printConfig(w, st)
	switch r := st.Runtime; {
	case r.Name == "":
		fmt.Fprintf(w, "runtime  %s: %s\n", r.Endpoint, r.Problem)
	case r.Problem != "":
		fmt.Fprintf(w, "runtime  %s %s at %s: %s\n", r.Name, r.Version, r.Endpoint, r.Problem)
	default:
		fmt.Fprintf(w, "runtime  %s %s at %s, events from %s\n", r.Name, r.Version, r.Endpoint, r.Events)
	}
	printCgroups(w, st.Cgroups)
	for _, s := range st.Sources {
		if s.Delivered {
			fmt.Fprintf(w, "source   %s %s: %s\n", s.Name, s.Origin, count(s.Pods, "pod"))
		} else {
			fmt.Fprintf(w, "source   %s %s: has not delivered yet\n", s.Name, s.Origin)
		}
		for _, p := range s.Problems {
			fmt.Fprintf(w, "         ! %s\n", printable.Line(p))
		}
		st.Warnings = append(st.Warnings, s.Warnings...)
	}
	for _, warning := range st.Warnings {
		fmt.Fprintf(w, "warning  %s\n", printable.Line(warning))
	}
	fmt.Fprintln(w)
	if len(pods)+len(st.Workloads) == 0 {
		fmt.Fprintln(w, "no pods")
		return nil
	}
	return printPods(w, st.Workloads, pods, now)
}

// printPods writes a row for each workload, followed by its pods.
func printPods(w io.Writer, workloads []agentapi.WorkloadState, pods []corev1.Pod, now time.Time) error {
	rows := []string{"NAMESPACE\tNAME\tREADY\tSTATUS\tRESTARTS\tAGE\tWHY"}
	podRow := func(p *corev1.Pod, indent string) {
		row := status.RowOf(p)
		rows = append(rows, fmt.Sprintf("%s\t%s%s\t%d/%d\t%s\t%d\t%s\t%s", p.Namespace, indent, p.Name, row.Ready, row.Total, row.Status,
			row.Restarts, age(p.CreationTimestamp.Time, now), status.InTime(row.Why, now)))
	}
	shown := map[apps.Key]bool{}
	for i := range workloads {
		key := keyOfState(&workloads[i])
		shown[key] = true
		rows = append(rows, workloadRow(&workloads[i], now))
		for j := range pods {
			if owner, made := apps.OwnerOf(&pods[j]); made && owner == key {
				podRow(&pods[j], "  ")
			}
		}
	}
	for i := range pods {
		if owner, made := apps.OwnerOf(&pods[i]); !made || !shown[owner] {
			podRow(&pods[i], "")
		}
	}
	return printFitted(w, rows, "nodelet status NAMESPACE/NAME")
}

// printConfig tells what of the configuration is not in force.
func printConfig(w io.Writer, st agentapi.Status) {
	if st.ConfigProblem != "" {
		fmt.Fprintf(w, "config   the last good one stays in force\n         ! %s\n", strings.ReplaceAll(st.ConfigProblem, "\n", "\n           "))
	}
	if len(st.NeedsRestart) > 0 {
		fmt.Fprintf(w, "config   a restart applies: %s\n", strings.Join(st.NeedsRestart, ", "))
	}
}

// printCgroups tells where the control groups of pods are.
func printCgroups(w io.Writer, c agentapi.CgroupState) {
	switch {
	case c.Problem != "":
		fmt.Fprintf(w, "cgroups  %s\n", c.Problem)
	case c.Root == "": // an agent of an older version
	case c.Driver == "":
		fmt.Fprintf(w, "cgroups  %s, version %d, made with the first pod\n", c.Root, c.Version)
	default:
		fmt.Fprintf(w, "cgroups  %s, version %d, by %s\n", c.Root, c.Version, c.Driver)
	}
}

func count(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}
