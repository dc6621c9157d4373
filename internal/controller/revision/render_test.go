package revision_test

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"nodelet.dev/nodelet/internal/controller/revision"
)

// field is a line of the output. Its value is "" while there is nothing to show.
type field struct{ name, value string }

// recordState adds the state to the first line of the block's output, if it has changed.
func (s *scenario) recordState() {
	state := s.state.State.String()
	if reason := s.state.NoRollbackReason; reason != "" {
		state += "(" + string(reason) + ")"
	}
	s.states = slices.Compact(append(s.states, state))
}

// flush returns the output of a block.
func (s *scenario) flush() string {
	clock := s.Now.Wall.Format(time.TimeOnly)
	if day := s.Now.Wall.Day(); day > 1 {
		clock = fmt.Sprintf("day %d, %s", day, clock)
	}
	lines := append([]string{clock + " " + strings.Join(s.states, " -> ")}, s.answers...)
	view := s.view()
	for i, f := range view {
		var before string
		if s.shown != nil {
			before = s.shown[i].value
		}
		if f.value != before {
			lines = append(lines, wrap(f.name+": "+cmp.Or(f.value, "none")))
		}
	}
	s.states, s.answers, s.shown = s.states[len(s.states)-1:], nil, view
	return strings.Join(lines, "\n")
}

// view returns all lines that a block can print.
func (s *scenario) view() []field {
	rs, manifest := &s.state, revision.Manifest{Restart: "nodelet restart app"}
	report, next := rs.Report(manifest), rs.Status(s.OnFailure, manifest).Next
	view := []field{
		{"revisions", s.describeRevisions()},
		{"retries used", when(rs.Release.Retries > 0, strconv.Itoa(rs.Release.Retries))},
		{"in doubt", strings.Join(rs.Migrated, ", ")},
	}
	for i := range s.Pods {
		view = append(view, field{"pod " + s.Pods[i].Key.Name, s.describeAction(&s.Pods[i])})
	}
	spare, _ := rs.SpareCopy()
	var removals []string
	for _, task := range rs.Removals("default") {
		removals = append(removals, task.Copy)
	}
	return append(view,
		field{"copy", s.describeCopy()},
		field{"spare copy", spare.Name},
		field{"copies to remove", strings.Join(removals, ", ")},
		// The message of a failure usually ends with the same text as the status.
		field{"report", when(report.Message != "", report.EventReason+": "+strings.TrimSuffix(report.Message, "; "+next))},
		field{"note", rs.UncountedCrashNote()},
		field{"next", next},
	)
}

func (s *scenario) describeRevisions() string {
	rs := &s.state
	var parts []string
	if good := rs.LastGood(); good.Template != "" {
		parts = append(parts, "good "+describeRevision(good))
	}
	if rs.Candidate != nil {
		parts = append(parts, "candidate "+describeRevision(*rs.Candidate))
	}
	for _, r := range rs.CrashedLate {
		parts = append(parts, "crashed late "+describeRevision(r))
	}
	// A release without a candidate is always undecided, which is not worth a line.
	return list(append(parts, when(rs.RecoversFrom() != nil, "recovering"), when(rs.Candidate != nil && rs.IsUndecided(), "undecided"))...)
}

// describeRevision names the build and the values only if they are not the defaults of the template.
func describeRevision(r revision.Revision) string {
	main := r.Containers["main"]
	build := when(main.ImageID != r.Template, " build="+main.ImageID)
	return r.Template + build + when(main.ConfigMaps != "conf@1", " "+string(main.ConfigMaps))
}

// describeAction says what a pod starts from, and what it would start from once the rollout has reached it.
func (s *scenario) describeAction(p *revision.Pod) string {
	rs := &s.state
	reached := rs.ActionFor(p.Key.Name, p.Template, revision.Reached)
	action := reached
	if !p.Reached {
		action = rs.ActionFor(p.Key.Name, p.Template, revision.Pending)
	}
	text := "desired " + s.Desired.Template
	if action.From != revision.UseDesired {
		text = "good " + rs.LastGood().Template
		if rs.IsGood(p.Template) {
			text = "good " + p.Template
		}
	}
	if pin, pinned := action.Directives.Containers["main"]; pinned {
		text += fmt.Sprintf(" [build=%s %s]", pin.ImageID, pin.ConfigMaps)
	}
	if action.Sets != nil {
		text += fmt.Sprint(" sets=", action.Sets.InAll)
	}
	isOutdated := func(c revision.Container) bool { return slices.Contains(action.Directives.Outdated, c.ID) }
	return list(
		text+when(reached.From != action.From, " until the rollout brings "+s.Desired.Template),
		when(action.Unproven || action.Directives.Unproven, "unproven"),
		when(action.Directives.NeedsCheck, "guarded"),
		when(len(action.Directives.Checks) > 0, "halted"),
		when(action.RetriesSets, "retries its sets"),
		when(slices.ContainsFunc(p.Containers, isOutdated), "restarts now"),
	)
}

func (s *scenario) describeCopy() string {
	c := &s.state.Copy
	text := list(string(c.Stage), when(c.NeedsWarning(), "with a warning"))
	if c.IsBusy() {
		task := s.state.ClaimTask("default")
		text = list(text, fmt.Sprint("task ", task.Kind, " ", task.Copy), when(task.Spare != "", "may erase "+task.Spare))
	}
	return text
}

func when(condition bool, text string) string {
	if condition {
		return text
	}
	return ""
}

// list joins the parts that are not empty.
func list(parts ...string) string {
	return strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), ", ")
}

// wrap breaks a long message between its clauses.
func wrap(text string) string {
	const width = 140
	lines := []string{""}
	for clause := range strings.SplitAfterSeq(text, "; ") {
		if last := &lines[len(lines)-1]; *last == "" || len(*last)+len(clause) <= width {
			*last += clause
		} else {
			*last = strings.TrimSuffix(*last, " ")
			lines = append(lines, "  "+clause)
		}
	}
	return strings.Join(lines, "\n")
}
