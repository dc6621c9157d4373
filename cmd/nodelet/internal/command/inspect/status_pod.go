package inspect

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/duration"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/diagnosis"
)

// printPod prints a pod's summary, containers and conditions.
func printPod(w io.Writer, p *corev1.Pod, policies []agentapi.PolicyState, now time.Time) error {
	row := diagnosis.RowOf(p)
	fmt.Fprintf(w, "pod      %s/%s, %s", p.Namespace, p.Name, row.Status)
	if p.Status.StartTime != nil {
		fmt.Fprintf(w, ", up %s", age(p.Status.StartTime.Time, now))
	}
	fmt.Fprintln(w)
	if row.Why != "" {
		cli.PrintField(w, "why", row.Why+row.Expiry.Countdown(now))
	}
	fmt.Fprintf(w, "uid      %s\n", p.UID)
	if len(p.Status.PodIPs) > 0 {
		ips := make([]string, 0, len(p.Status.PodIPs))
		for _, ip := range p.Status.PodIPs {
			ips = append(ips, ip.IP)
		}
		fmt.Fprintf(w, "address  %s\n", strings.Join(ips, ", "))
	}
	printPolicies(w, p, policies)
	fmt.Fprintln(w)
	if err := printContainers(w, p, now); err != nil {
		return err
	}
	fmt.Fprintln(w)
	rows := []string{"CONDITION\tSTATUS\tSINCE\tREASON\tMESSAGE"}
	for i := range p.Status.Conditions {
		c := &p.Status.Conditions[i]
		since := age(c.LastTransitionTime.Time, now)
		rows = append(rows, fmt.Sprintf("%s\t%s\t%s\t%s\t%s", c.Type, c.Status, since, c.Reason, printable.Line(c.Message)))
	}
	return cli.PrintTable(w, rows)
}

// printPolicies names the NetworkPolicies that select a pod, with the directions in which they isolate it.
func printPolicies(w io.Writer, p *corev1.Pod, policies []agentapi.PolicyState) {
	for _, policy := range policies {
		if policy.Namespace != p.Namespace || !slices.Contains(policy.Pods, p.Name) {
			continue
		}
		var facts []string
		for _, direction := range policy.PolicyTypes {
			facts = append(facts, string(direction))
		}
		if !policy.Enforced {
			facts = append(facts, "not enforced")
		}
		fmt.Fprintf(w, "policy   NetworkPolicy %s (%s)\n", policy.Name, strings.Join(facts, ", "))
	}
}

func printContainers(w io.Writer, p *corev1.Pod, now time.Time) error {
	lastGoodImages := rollbackImages(p)
	rows := []string{"CONTAINER\tSTATE\tREADY\tRESTARTS\tSINCE\tIMAGE"}
	if len(lastGoodImages) > 0 {
		rows[0] += "\tLAST GOOD IMAGE"
	}
	for _, s := range pod.Statuses(p) {
		state, since := stateOf(&s)
		row := fmt.Sprintf("%s\t%s\t%t\t%d\t%s\t%s", s.Name, state, s.Ready, s.RestartCount, age(since, now), printable.Line(s.Image))
		if len(lastGoodImages) > 0 {
			row += "\t" + lastGoodImages[s.Name]
		}
		rows = append(rows, row)
	}
	return cli.PrintTable(w, rows)
}

func stateOf(s *corev1.ContainerStatus) (text string, since time.Time) {
	switch {
	case s.State.Running != nil:
		return "Running", s.State.Running.StartedAt.Time
	case s.State.Terminated != nil:
		t := s.State.Terminated
		return fmt.Sprintf("%s(%d)", t.Reason, t.ExitCode), t.FinishedAt.Time
	case s.State.Waiting != nil:
		return s.State.Waiting.Reason, time.Time{}
	}
	return "Unknown", time.Time{}
}

// rollbackImages returns each container's rollback image from the pod's annotation.
func rollbackImages(p *corev1.Pod) map[string]string {
	var lastGoodImages map[string]string
	if json.Unmarshal([]byte(p.Annotations[pod.GoodImagesAnnotation]), &lastGoodImages) != nil {
		return nil
	}
	return lastGoodImages
}

// age formats the time since t, or "-" if t is zero.
func age(t, now time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return duration.HumanDuration(max(now.Sub(t), 0)) // the clock may be behind
}
