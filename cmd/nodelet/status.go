package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/duration"

	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/cmd/nodelet/internal/wrap"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/status"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// statusView is the output of status -o json and -o yaml.
type statusView struct {
	agentapi.Status `json:",inline"`

	Pods []corev1.Pod `json:"pods"`
}

// applicationView is the same for an application.
type applicationView struct {
	Name      string                   `json:"name"`
	Workloads []agentapi.WorkloadState `json:"workloads"`
	Pods      []corev1.Pod             `json:"pods"`
}

// watchPeriod is the polling interval of status --watch.
const watchPeriod = 500 * time.Millisecond

func statusCommand() *cobra.Command {
	var f targetFlags
	var watch, problems bool
	cmd := &cobra.Command{
		Use:   "status [TARGET]",
		Short: "Show the agent, its sources and its pods, or one pod or workload",
		Long: `Show the agent, its sources and its pods, or one pod or workload. -o wide adds addresses and images,
and lists the warnings about manifests, which a terminal otherwise only counts.
--watch checks twice a second, and prints the rows that have changed. The output begins with
the problems that need a person, if there are any; see nodelet help monitoring.`,
		Example: `  nodelet status
  nodelet status --problems
  nodelet status shop/web
  nodelet status deployment/web -w
  nodelet status -l app=web -o wide
  nodelet status -o json | jq '.pods[].status.phase'`,
		Args: targetArgs(0),
	}
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "keep printing changes until interrupted")
	cmd.Flags().BoolVar(&problems, "problems", false, "print only the problems, and exit with 1 if there are any")
	out := addOutput(cmd, outputWide)
	f.SidecarSets, f.Applications = true, true
	f.addForList(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		q, err := f.query(cmd, args)
		switch {
		case err != nil:
			return err
		case problems && (watch || q.Kind != "" || q.Namespace != "" || q.Selector != nil):
			return usageError(cmd, "--problems covers the whole node, and cannot be combined with a selection or --watch")
		case problems:
			return withConfigError(cmd, runProblems(cmd, out))
		}
		q.PreferWorkload = true
		c := clientFor(cmd)
		s, err := takeSnapshot(cmd.Context(), c, q)
		switch {
		case err != nil:
			return withConfigError(cmd, err)
		case watch:
			if err := watchStatus(cmd.Context(), cmd.OutOrStdout(), c, out, s); cmd.Context().Err() == nil {
				return err
			}
			return nil
		case out.structured():
			return out.print(cmd.OutOrStdout(), s.document())
		}
		if s.IsWorkload() && len(s.Workloads) > 0 && widthOf(cmd.OutOrStdout()) > 0 {
			s.hookLog = readHookLog(cmd.Context(), c, s.Workloads[0].Status.Verdict)
		}
		err = s.print(cmd.OutOrStdout(), podTable{now: time.Now(), wide: out.format == outputWide, width: widthOf(cmd.OutOrStdout())})
		if q.Kind != "" {
			printIgnoredProblems(cmd.OutOrStdout(), s.Objects)
		}
		return err
	}
	return cmd
}

// snapshot is the data for one status output.
type snapshot struct {
	target.Target

	agent agentapi.Status // for a workload or a SidecarSet, only its FollowedTags
	// hookLog is the log of the failed hook that the selected workload is, or waits for. It is read only for a terminal.
	hookLog []string
}

func takeSnapshot(ctx context.Context, c *client.Client, q target.Query) (s snapshot, err error) {
	if q.Kind != "" {
		if s.Target, err = c.Resolve(ctx, q); err == nil && (s.IsWorkload() || s.IsSidecarSet()) {
			s.agent.FollowedTags, err = followedTags(ctx, c, s.Query)
		}
		return s, err
	}
	if s.agent, err = c.Status(ctx); err != nil {
		return s, err
	}
	pods, err := c.Pods(ctx)
	if err == nil {
		s.Target, err = q.Resolve(target.Objects{Pods: pods, Workloads: s.agent.Workloads})
		s.agent.Workloads = s.Workloads
	}
	return s, err
}

// sidecarSet returns the target set. The rollout from /rollouts takes precedence, because it reports a rejected manifest.
func (s *snapshot) sidecarSet() agentapi.SidecarSetState {
	set := s.SidecarSets[0]
	if len(s.Rollouts) > 0 {
		set.Rollout = s.Rollouts[0]
	}
	return set
}

// document returns the value for -o json and -o yaml.
func (s *snapshot) document() any {
	switch {
	case s.Kind == "":
		return statusView{Status: s.agent, Pods: s.Pods}
	case s.IsPod():
		return s.Pods[0]
	case len(s.SidecarSets) > 0:
		return s.sidecarSet()
	case s.IsApplication():
		return applicationView{Name: s.Name, Workloads: s.Workloads, Pods: s.Pods}
	}
	view := struct {
		*agentapi.WorkloadState `json:",inline"`

		Service *corev1.Service `json:"service,omitempty"`
		Pods    []corev1.Pod    `json:"pods"`
	}{Service: s.Service, Pods: s.Pods}
	if len(s.Workloads) > 0 {
		view.WorkloadState = &s.Workloads[0]
	}
	return view
}

func (s *snapshot) print(w io.Writer, table podTable) error {
	switch {
	case s.IsPod():
		return printPod(w, &s.Pods[0], table.now)
	case s.IsSidecarSet():
		if err := printSidecarSet(w, s.sidecarSet(), table.now); err != nil {
			return err
		}
		printFollowedTags(w, s.agent.FollowedTags, table.now)
		fmt.Fprintln(w)
	case s.Kind == "" && (s.Namespace == "" && s.Selector == nil || s.agent.Problem != ""):
		return printStatus(w, s.agent, s.Pods, table)
	case s.IsWorkload() && len(s.Workloads) > 0:
		printVerdictOf(w, rolloutOf(&s.Workloads[0]), s.hookLog)
		return printWorkload(w, &s.Workloads[0], s.agent.FollowedTags, s.Pods, table)
	}
	return table.print(w, s.Workloads, s.Pods)
}

// rows returns the table of a watch. A SidecarSet has a row before its pods.
func (s *snapshot) rows(table podTable) []string {
	rows := table.rows(s.Workloads, s.Pods)
	if len(s.SidecarSets) == 0 {
		return rows
	}
	counts, rollout := s.SidecarSets[0].Status, s.sidecarSet().Rollout
	cells := fmt.Sprintf("-\t%s\t%d/%d\t%s\t-\t-", s.Query, counts.ReadyPods, counts.MatchedPods, rollout.Reason)
	return slices.Insert(rows, 1, table.row(cells, "-\t-", printable.Line(rollout.Message)))
}

// watchStatus prints the table and then its changed rows, or a document for each change, until it fails or ctx is
// canceled.
func watchStatus(ctx context.Context, w io.Writer, c *client.Client, out *output, s snapshot) error {
	// Rows are compared at a fixed time, so that a growing age does not count as a change.
	fixed := podTable{now: time.Now(), wide: out.format == outputWide}
	q := s.Query
	var before []string
	table := growingTable{width: widthOf(w)}
	for {
		rows := s.rows(fixed)
		var err error
		switch {
		case slices.Equal(rows, before):
		case !out.structured():
			shown := s.rows(podTable{now: time.Now(), wide: fixed.wide})
			_, err = io.WriteString(w, table.changedRows(before, rows, shown))
		case len(s.Pods) == 0 && s.IsPod(): // a deleted pod has no document
		default:
			err = out.printDocument(w, s.document())
		}
		if before = rows; err != nil || !host.Sleep(ctx, watchPeriod) {
			return err
		}
		if s, err = takeSnapshot(ctx, c, q); err != nil && !isTargetNotFound(err) {
			return err
		}
	}
}

// growingTable aligns successive tables. A column never shrinks, so later rows stay below their header.
type growingTable struct {
	widest []string
	width  int // of the terminal, or 0
}

func (t *growingTable) lines(rows []string) []string {
	for _, row := range rows {
		for i, cell := range strings.Split(row, "\t") {
			if i == len(t.widest) {
				t.widest = append(t.widest, "")
			}
			if len(cell) > len(t.widest[i]) {
				t.widest[i] = cell
			}
		}
	}
	return tableLayout{header: rows[0], width: t.width}.format(append([]string{strings.Join(t.widest, "\t")}, rows...))[1:]
}

// changedRows returns a line for each row that differs between before and after, and for each deleted object. shown has
// the rows of after with their current ages.
func (t *growingTable) changedRows(before, after, shown []string) string {
	objectOf := func(row string) string {
		cells := strings.SplitN(row, "\t", 3)
		return cells[0] + "\t" + cells[1]
	}
	for _, row := range before {
		if !slices.ContainsFunc(after, func(other string) bool { return objectOf(other) == objectOf(row) }) {
			shown = append(shown, objectOf(row)+"\t-\tDeleted\t")
		}
	}
	var text strings.Builder
	for i, line := range t.lines(shown) {
		if i >= len(after) || !slices.Contains(before, after[i]) {
			text.WriteString(line)
		}
	}
	return text.String()
}

// printStatus prints the agent's summary and the pod table.
func printStatus(w io.Writer, st agentapi.Status, pods []corev1.Pod, table podTable) error {
	if printActiveProblems(w, st.ActiveProblems, table.now); len(st.ActiveProblems) > 0 {
		fmt.Fprintln(w)
	}
	printSentence(w, fmt.Sprintf("nodelet %s on node %s, up %s", st.Version, st.Node, duration.HumanDuration(table.now.Sub(st.Started))))
	if st.Suspended != "" {
		printWrapped(w, "pods", st.Suspended)
	}
	if st.Problem != "" {
		printWrapped(w, "problem", st.Problem)
		return nil
	}
	for _, p := range st.Pressures {
		printWrapped(w, "pressure", fmt.Sprintf("%s: %s", p.Condition, p.Message))
	}
	printConfig(w, st)
	switch r := st.Runtime; {
	case r.Name == "":
		printWrapped(w, "runtime", fmt.Sprintf("%s: %s", r.Endpoint, r.Problem))
	case r.Problem != "":
		printWrapped(w, "runtime", fmt.Sprintf("%s %s at %s: %s", r.Name, r.Version, r.Endpoint, r.Problem))
	default:
		printWrapped(w, "runtime", fmt.Sprintf("%s %s at %s, events from %s", r.Name, r.Version, r.Endpoint, r.Events))
	}
	printCgroups(w, st.Cgroups)
	printDevices(w, st)
	printListener(w, "kubeconfigs", st.KubeAPI)
	printListener(w, "pods", st.PodAPI)
	printFollowedTags(w, st.FollowedTags, table.now)
	for _, s := range st.Sources {
		if s.Synced {
			printWrapped(w, "source", fmt.Sprintf("%s %s: %s", s.Name, s.Origin, printable.Count(s.Pods, "pod")))
		} else {
			printWrapped(w, "source", fmt.Sprintf("%s %s: has not delivered yet", s.Name, s.Origin))
		}
		for _, p := range s.Problems {
			printSourceError(w, printable.Line(p))
		}
		for _, note := range s.Notes {
			printWrapped(w, "note", printable.Line(note))
		}
	}
	printStatusWarnings(w, st, table.width == 0 || table.wide)
	fmt.Fprintln(w)
	table.problems = st.ActiveProblems
	return table.print(w, st.Workloads, pods, st.FailedSidecarSets...)
}

// printStatusWarnings prints the agent's own warnings, and those about manifests or only their number. Manifests that were written for
// a cluster can have enough warnings to push everything else off the screen.
func printStatusWarnings(w io.Writer, st agentapi.Status, listsAll bool) {
	var aboutManifests []string
	for _, s := range st.Sources {
		aboutManifests = append(aboutManifests, s.Warnings...)
	}
	if n := len(aboutManifests); n > 0 && !listsAll {
		aboutManifests = []string{printable.Count(n, "warning") + " about manifests; see nodelet status -o wide"}
	}
	for _, warning := range slices.Concat(st.Warnings, aboutManifests) {
		printWrapped(w, "warning", printable.Line(warning))
	}
}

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
		err = printTable(w, t.rows(workloads, pods))
	}
	for _, r := range failed {
		if !t.hasPrintedFailure(r) {
			printFailure(w, r)
		}
	}
	return err
}

func (t podTable) hasPrintedFailure(r agentapi.Rollout) bool {
	return slices.ContainsFunc(t.problems, func(p agentapi.Problem) bool {
		return p.Kind == apps.ProblemReleaseFailed && p.Object == manifests.NewRef(r.Kind, r.Namespace, r.Name).String()
	})
}

// imageName keeps the tag of an image visible on a terminal, at the cost of its registry and most of its digest.
func (t podTable) imageName(image string) string {
	if t.width == 0 {
		return image
	}
	if registry, rest, found := strings.Cut(image, "/"); found && strings.ContainsAny(registry, ".:") {
		image = "…/" + rest
	}
	return printable.Image(image)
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
		row := status.RowOf(p)
		var images []string
		for i := range p.Spec.Containers {
			images = append(images, printable.Line(t.imageName(p.Spec.Containers[i].Image)))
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

// printConfig reports a rejected reload, and changes that require a restart.
func printConfig(w io.Writer, st agentapi.Status) {
	if st.ConfigProblem != "" {
		printWrapped(w, "config", "reload failed; using the last valid configuration")
		printSourceError(w, st.ConfigProblem)
	}
	if len(st.NeedsRestart) > 0 {
		printWrapped(w, "config", fmt.Sprintf("restart the agent to apply: %s", strings.Join(st.NeedsRestart, ", ")))
	}
}

// printSourceError prints the lines of an error below the line of a source or the configuration.
func printSourceError(w io.Writer, text string) {
	for i, line := range strings.Split(text, "\n") {
		const indent = "           "
		prefix := indent
		if i == 0 {
			prefix = "         ! "
		}
		fmt.Fprintln(w, wrap.Line(prefix, indent, line, widthOf(w)))
	}
}

// printCgroups prints the cgroup root, version and driver.
func printCgroups(w io.Writer, c agentapi.CgroupState) {
	switch {
	case c.Problem != "":
		printWrapped(w, "cgroups", c.Problem)
	case c.Root == "": // an agent of an older version
	case c.Driver == "":
		printWrapped(w, "cgroups", fmt.Sprintf("%s, version %d, created with the first pod", c.Root, c.Version))
	default:
		printWrapped(w, "cgroups", fmt.Sprintf("%s, version %d, driver %s", c.Root, c.Version, c.Driver))
	}
}

// printListener prints a line for a listener of the Kubernetes API, unless it is off.
func printListener(w io.Writer, clients string, l agentapi.ListenerState) {
	switch {
	case l.Problem != "":
		printWrapped(w, "api", l.Problem)
	case l.Service != "" && l.Service != l.Address:
		printWrapped(w, "api", fmt.Sprintf("Kubernetes API for %s on %s, Service %s", clients, l.Address, l.Service))
	case l.Address != "":
		printWrapped(w, "api", fmt.Sprintf("Kubernetes API for %s on %s", clients, l.Address))
	}
}

// printDevices prints a line for each resource of a device plug-in.
func printDevices(w io.Writer, st agentapi.Status) {
	for _, name := range slices.Sorted(maps.Keys(st.Capacity)) {
		if capacity, allocatable := st.Capacity[name], st.Allocatable[name]; pod.ExtendedResource(name) {
			printWrapped(w, "devices", fmt.Sprintf("%s: %d of %d allocatable", name, allocatable.Value(), capacity.Value()))
		}
	}
}
