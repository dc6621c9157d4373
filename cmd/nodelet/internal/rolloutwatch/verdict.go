package rolloutwatch

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/wrap"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/source/manifests"
	"nodelet.dev/nodelet/internal/telemetry/logging"
)

// This file lays out the verdict on a release for a terminal. A pipe gets [apps.Verdict.Line].

// blockChanges limits the changes that a block names. The status in JSON has all changes.
const blockChanges = 3

// blockIndent is the column at which the text after a label begins.
const blockIndent = "           "

// verdictBlock is a release that has not succeeded, with the last log lines of its container.
type verdictBlock struct {
	*apps.Verdict
	object  manifests.Ref
	outcome outcome
	reason  string
	log     []string
}

// outcome is how a wait has ended for a rollout, as the words that follow its name.
type outcome string

const (
	failed       outcome = "failed"
	unfinished   outcome = "is not finished"
	notRestarted outcome = "was not restarted in all pods"
)

// label returns the label of the cause in a block.
func (o outcome) label() string {
	if o == failed {
		return "failed"
	}
	return "waiting"
}

// ShowsVerdict reports whether a rollout has a failed release, and w is a terminal that shows it as a block.
func ShowsVerdict(w io.Writer, r agentapi.Rollout) bool {
	return r.Verdict != nil && cli.WidthOf(w) > 0
}

// blockFor returns the block of a rollout, or nil if w shows none.
func blockFor(w io.Writer, r agentapi.Rollout) *verdictBlock {
	if !ShowsVerdict(w, r) {
		return nil
	}
	b := &verdictBlock{Verdict: r.Verdict, object: manifests.NewRef(r.Kind, r.Namespace, r.Name), outcome: failed, reason: r.Reason}
	if r.Failure != nil {
		b.log = r.Failure.Log
	}
	return b
}

// PrintVerdictOf prints the block of a rollout and an empty line, if the rollout has a block.
func PrintVerdictOf(w io.Writer, r agentapi.Rollout, hookLog []string) {
	if block := blockFor(w, r); block != nil {
		block.log = append(block.log, hookLog...)
		block.print(w, "")
		fmt.Fprintln(w)
	}
}

// print writes the block. Its first line begins with prefix.
func (b *verdictBlock) print(w io.Writer, prefix string) {
	heading := printable.Line(fmt.Sprintf("%s %s: %s", b.object, b.outcome, b.reason))
	if raw := logging.Unwrap(w); cli.UseColor(raw) {
		fmt.Fprintln(raw, prefix+"\x1b[31m"+heading+"\x1b[0m")
	} else {
		fmt.Fprintln(w, prefix+heading)
	}
	printParts(w, "serving", joinIfShort(cli.WidthOf(w), b.serving()))
	printParts(w, b.outcome.label(), []string{b.release(", %s") + ": " + b.ShortCause})
	printParts(w, "log", boundLog(b.log))
	printParts(w, "next", joinIfShort(cli.WidthOf(w), b.next()))
}

// printParts prints each part on a line of its own after a label. The further lines of a long part are indented.
func printParts(w io.Writer, label string, parts []string) {
	prefix := fmt.Sprintf("  %-*s", len(blockIndent)-2, label)
	for _, part := range parts {
		fmt.Fprintln(w, wrap.Line(prefix, blockIndent+"  ", printable.Line(part), cli.WidthOf(w)))
		prefix = blockIndent
	}
}

// joinIfShort joins clauses that fit on one line, and drops the clauses that are empty.
func joinIfShort(width int, clauses []string) []string {
	if line := printable.Sentence(clauses...); line != "" && utf8.RuneCountInString(blockIndent+line) <= width {
		return []string{line}
	}
	return slices.DeleteFunc(clauses, func(clause string) bool { return clause == "" })
}

func (b *verdictBlock) serving() []string {
	s := b.Serving
	var images []string
	for _, image := range s.Images {
		images = append(images, printable.Image(image))
	}
	text, note := s.Effect, ""
	if s.Down {
		text = "nothing: " + text
	} else if s.Previous {
		text = fmt.Sprintf("%s, %d of %d pods", cmp.Or(strings.Join(images, ", "), "the previous version"), s.Ready, s.Desired)
	}
	switch {
	case b.Outlook.SurgePod != "" && s.Previous:
		note = "it never stopped"
	case b.Outlook.GoingBack && !s.Previous:
		note = "the previous version is still starting"
	case b.Outlook.RolledBack && s.Previous:
		note = "rolled back"
	}
	return slices.Concat([]string{text, note}, b.Warnings)
}

// release names the release, followed by its changes in the given format.
func (b *verdictBlock) release(changesFormat string) string {
	text := cmp.Or(b.ReleaseName(), "the release")
	if names := b.ChangeNames(""); len(names) > 0 {
		text += fmt.Sprintf(changesFormat, printable.List(names, ", ", blockChanges))
	}
	return text
}

// next returns what the pods do next, then the user's steps, and then the further notes, which may offer a riskier step.
func (b *verdictBlock) next() []string {
	notes := b.Outlook.Notes
	if b.Outlook.SurgePod != "" {
		notes = slices.Concat([]string{"pod " + b.Outlook.SurgePod + " keeps trying"}, notes)
	}
	first := min(1, len(notes))
	return slices.Concat(notes[:first], b.Remedies, notes[first:])
}

// blockError is an unsuccessful release whose text a terminal shows as a block.
type blockError struct {
	error
	// block is nil if an earlier error has the block, as for the workloads that wait for one hook.
	block *verdictBlock
}

// PrintTo implements [cli.FormattedError].
func (e *blockError) PrintTo(w io.Writer, prefix string) {
	if e.block != nil {
		e.block.print(w, prefix)
	}
}

// PrintFailure writes a paragraph if the declared revision has failed. A table would truncate the text.
func PrintFailure(w io.Writer, s agentapi.Rollout) {
	if s.Failure == nil {
		return
	}
	fmt.Fprintln(w)
	if block := blockFor(w, s); block != nil {
		block.print(w, "")
	} else {
		fmt.Fprintln(w, describeOutcome(s, failed))
	}
}
