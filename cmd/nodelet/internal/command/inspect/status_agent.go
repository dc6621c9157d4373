package inspect

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/duration"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/wrap"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
)

// printStatus prints the agent's summary and the pod table.
func printStatus(w io.Writer, st agentapi.Status, pods []corev1.Pod, table podTable) error {
	printActiveProblems(w, st.ActiveProblems, table.now)
	if len(st.ActiveProblems) > 0 {
		fmt.Fprintln(w)
	}
	cli.PrintSentence(w, fmt.Sprintf("nodelet %s on node %s, up %s", st.Version, st.Node, duration.HumanDuration(table.now.Sub(st.Started))))
	if st.Suspended != "" {
		cli.PrintField(w, "pods", st.Suspended)
	}
	if st.Problem != "" {
		cli.PrintField(w, "problem", st.Problem)
		return nil
	}
	for _, p := range st.Pressures {
		cli.PrintField(w, "pressure", fmt.Sprintf("%s: %s", p.Condition, p.Message))
	}
	printConfig(w, st)
	switch r := st.Runtime; {
	case r.Name == "":
		cli.PrintField(w, "runtime", fmt.Sprintf("%s: %s", r.Endpoint, r.Problem))
	case r.Problem != "":
		cli.PrintField(w, "runtime", fmt.Sprintf("%s %s at %s: %s", r.Name, r.Version, r.Endpoint, r.Problem))
	default:
		cli.PrintField(w, "runtime", fmt.Sprintf("%s %s at %s, events from %s", r.Name, r.Version, r.Endpoint, r.Events))
	}
	printCgroups(w, st.Cgroups)
	printDevices(w, st)
	printListener(w, "kubeconfigs", st.KubeAPI)
	printListener(w, "pods", st.PodAPI)
	printFollowedTags(w, st.FollowedTags, table.now)
	for _, s := range st.Sources {
		printSource(w, &s, table.now)
	}
	printStatusWarnings(w, st, table.width == 0 || table.wide)
	fmt.Fprintln(w)
	table.problems = st.ActiveProblems
	return table.print(w, st.Workloads, pods, st.FailedSidecarSets...)
}

func printSource(w io.Writer, s *agentapi.SourceState, now time.Time) {
	state := "has not delivered yet"
	if s.Synced {
		state = printable.Count(s.Pods, "pod")
	}
	if s.ETag != "" {
		state += ", ETag " + s.ETag
	}
	cli.PrintField(w, "source", fmt.Sprintf("%s %s: %s", s.Name, s.Origin, state))
	if g := s.Git; g != nil {
		commit, fetched := cmp.Or(apps.Provenance{Commit: g.Commit}.Label(), "no commit yet"), "not fetched since the agent started"
		if !g.Fetched.IsZero() {
			fetched = "fetched " + duration.HumanDuration(now.Sub(g.Fetched)) + " ago"
		}
		cli.PrintField(w, "git", printable.Line(fmt.Sprintf("%s %s: %s, %s", g.URL, g.Ref, commit, fetched)))
	}
	for _, p := range s.Problems {
		printSourceError(w, printable.Line(p))
	}
	for _, note := range s.Notes {
		cli.PrintField(w, "note", printable.Line(note))
	}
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
		cli.PrintField(w, "warning", printable.Line(warning))
	}
}

// printConfig reports a rejected reload, and changes that require a restart.
func printConfig(w io.Writer, st agentapi.Status) {
	if st.ConfigProblem != "" {
		cli.PrintField(w, "config", "reload failed; using the last valid configuration")
		printSourceError(w, st.ConfigProblem)
	}
	if len(st.NeedsRestart) > 0 {
		cli.PrintField(w, "config", fmt.Sprintf("restart the agent to apply: %s", strings.Join(st.NeedsRestart, ", ")))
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
		fmt.Fprintln(w, wrap.Line(prefix, indent, line, cli.WidthOf(w)))
	}
}

// printCgroups prints the cgroup root, version and driver.
func printCgroups(w io.Writer, c agentapi.CgroupState) {
	switch {
	case c.Problem != "":
		cli.PrintField(w, "cgroups", c.Problem)
	case c.Driver == "":
		cli.PrintField(w, "cgroups", fmt.Sprintf("%s, version %d, created with the first pod", c.Root, c.Version))
	default:
		cli.PrintField(w, "cgroups", fmt.Sprintf("%s, version %d, driver %s", c.Root, c.Version, c.Driver))
	}
}

// printListener prints a line for a listener of the Kubernetes API, unless it is off.
func printListener(w io.Writer, clients string, l agentapi.ListenerState) {
	switch {
	case l.Problem != "":
		cli.PrintField(w, "api", l.Problem)
	case l.Service != "" && l.Service != l.Address:
		cli.PrintField(w, "api", fmt.Sprintf("Kubernetes API for %s on %s, Service %s", clients, l.Address, l.Service))
	case l.Address != "":
		cli.PrintField(w, "api", fmt.Sprintf("Kubernetes API for %s on %s", clients, l.Address))
	}
}

// printDevices prints a line for each resource of a device plug-in.
func printDevices(w io.Writer, st agentapi.Status) {
	for _, name := range slices.Sorted(maps.Keys(st.Capacity)) {
		if pod.ExtendedResource(name) {
			capacity, allocatable := st.Capacity[name], st.Allocatable[name]
			cli.PrintField(w, "devices", fmt.Sprintf("%s: %d of %d allocatable", name, allocatable.Value(), capacity.Value()))
		}
	}
}
