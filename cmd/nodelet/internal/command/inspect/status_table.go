package inspect

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/rolloutwatch"
	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/podsync/diagnosis"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// podTable is the format of the table of workloads and pods.
type podTable struct {
	now   time.Time
	wide  bool
	width int // of the terminal, or 0
	// problems have been printed above the table.
	problems []agentapi.Problem
}

// print writes the table, and below it each failed release that was not printed as a problem. A row only refers to that text.
func (t podTable) print(w io.Writer, workloads []agentapi.WorkloadState, pods []corev1.Pod, failed ...agentapi.Rollout) (err error) {
	workloads = slices.Clone(workloads)
	for i, o := range workloads {
		s := &workloads[i].Status
		r := rolloutOf(&o)
		switch {
		case t.hasPrintedFailure(r):
			s.Message = "the release has failed; see above"
		case s.Failure != nil:
			s.Message, failed = "the release has failed; see below", append(failed, r)
		case s.Reason == apps.ReasonHookFailed: // the failure is printed for the hook
			s.Message = "see nodelet status " + target.KeyOf(&o).String()
		}
	}
	if len(pods)+len(workloads) == 0 {
		fmt.Fprintln(w, "no pods")
	} else {
		err = cli.PrintTable(w, t.rows(workloads, pods))
	}
	for _, r := range failed {
		if !t.hasPrintedFailure(r) {
			rolloutwatch.PrintFailure(w, r)
		}
	}
	return err
}

func (t podTable) hasPrintedFailure(r agentapi.Rollout) bool {
	return slices.ContainsFunc(t.problems, func(p agentapi.Problem) bool {
		return p.Kind == apps.ProblemReleaseFailed && p.Object == manifests.NewRef(r.Kind, r.Namespace, r.Name).String()
	})
}

func (t podTable) row(cells, wide, why string) string {
	if t.wide {
		cells += "\t" + wide
	}
	return cells + "\t" + why
}

// rows returns the header, and a row for each workload followed by its pods.
func (t podTable) rows(workloads []agentapi.WorkloadState, pods []corev1.Pod) (rows []string) {
	add := func(cells, wide, why string) { rows = append(rows, t.row(cells, wide, why)) }
	add("NAMESPACE\tNAME\tREADY\tSTATUS\tRESTARTS\tAGE", "IP\tIMAGES", "WHY")
	podRow := func(p *corev1.Pod, indent string) {
		row := diagnosis.RowOf(p)
		var images []string
		for i := range p.Spec.Containers {
			images = append(images, printable.Line(cli.ImageName(p.Spec.Containers[i].Image, t.width)))
		}
		add(fmt.Sprintf("%s\t%s%s\t%d/%d\t%s\t%d\t%s", p.Namespace, indent, p.Name, row.Ready, row.Total, row.Status, row.Restarts,
			age(p.CreationTimestamp.Time, t.now)), cmp.Or(p.Status.PodIP, "-")+"\t"+strings.Join(images, ","), row.Why+row.Expiry.Countdown(t.now))
	}
	shown := map[apps.Key]bool{}
	for i := range workloads {
		key := target.KeyOf(&workloads[i])
		shown[key] = true
		add(workloadRow(&workloads[i]), "-\t-", workloadWhy(&workloads[i].Status, t.now))
		for j := range pods {
			if owner, owned := apps.OwnerOf(&pods[j]); owned && owner == key {
				podRow(&pods[j], "  ")
			}
		}
	}
	for i := range pods {
		if owner, owned := apps.OwnerOf(&pods[i]); !owned || !shown[owner] {
			podRow(&pods[i], "")
		}
	}
	return rows
}
