package source

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host/printable"
)

const (
	// problemsMax limits the errors, the warnings and the notes of an origin, each separately so that
	// notes cannot displace errors. The rest is counted.
	problemsMax = 100
	// skippedNamesMax is how many skipped objects one message names.
	skippedNamesMax = 20
	// reasonMore is the reason of the problem that counts unlisted errors.
	reasonMore = "More"
)

// problemCount counts the problems of one severity.
type problemCount struct{ listed, omitted int }

// report records problems up to the limit.
func (p *parsedManifest) report(problems ...objects.Problem) {
	for _, problem := range problems {
		t := &p.errors
		if problem.Warning() {
			t = &p.warnings
		} else if problem.IsInformational() {
			t = &p.notes
		}
		if t.listed >= problemsMax && !p.refusesAnotherVolume(problem) {
			t.omitted++
			continue
		}
		t.listed++
		p.problems = append(p.problems, problem)
	}
}

// refusesAnotherVolume reports whether a problem is the first error of a PersistentVolume. It is exempt
// from the limit, because it keeps the volume's claim from getting an empty directory.
func (p *parsedManifest) refusesAnotherVolume(problem objects.Problem) bool {
	last := p.problems[len(p.problems)-1]
	return problem.Kind == apis.KindPersistentVolume && !problem.IsInformational() &&
		(last.Kind != problem.Kind || last.Object != problem.Object)
}

// skipGroup is the objects of an origin that are skipped for the same cause. They share one message,
// because an application for a cluster has many.
type skipGroup struct {
	reason, detail string
	line, count    int
	names          []string
}

// skip records an object that is recognised but not run. detail must be one of a fixed set of texts.
func (p *parsedManifest) skip(i id, line int, reason, detail string) {
	p.skipped = append(p.skipped, i)
	at := 0
	for at < len(p.groups) && p.groups[at].detail != detail {
		at++
	}
	if at == len(p.groups) {
		p.groups = append(p.groups, skipGroup{reason: reason, detail: detail, line: line})
	}
	g := &p.groups[at]
	if g.count++; g.count <= skippedNamesMax {
		g.names = append(g.names, strings.TrimSpace(i.kind+" "+i.key.Name))
	}
}

// summarize adds the messages about skipped objects and omitted problems.
func (p *parsedManifest) summarize(origin string) {
	for _, g := range p.groups {
		names := strings.Join(g.names, ", ")
		if more := g.count - len(g.names); more > 0 {
			names += fmt.Sprintf(" and %d more", more)
		}
		text := names + ": " + g.detail
		if g.reason == apis.ReasonWithoutEffect {
			text = "no effect on one node: " + names
		}
		p.problems = append(p.problems, objects.Problem{Origin: origin, Line: g.line, Reason: g.reason, Message: origin + ": " + text})
	}
	last := 0
	for i, problem := range p.problems {
		p.problems[i].Message = printable.Line(problem.Message) // it quotes names that failed validation
		last = max(last, problem.Line)
	}
	count := func(t problemCount, reason, noun string) {
		if t.omitted > 0 {
			p.problems = append(p.problems, objects.Problem{
				Origin: origin, Line: last + 1, Reason: reason, Message: fmt.Sprintf("%s: and %d more %s", origin, t.omitted, noun),
			})
		}
	}
	count(p.errors, reasonMore, "problems")
	count(p.warnings, apis.ReasonNeedsCluster, "warnings")
	count(p.notes, apis.ReasonWithoutEffect, "notes")
}

func compareProblems(p, other objects.Problem) int {
	return cmp.Or(
		cmp.Compare(p.Origin, other.Origin), cmp.Compare(p.Line, other.Line),
		cmp.Compare(p.Field, other.Field), cmp.Compare(p.Message, other.Message),
	)
}

// problems publishes the problems of a source's latest scan to other goroutines.
type problems struct {
	newest atomic.Pointer[[]objects.Problem]
}

// Problems returns the current problems, even before the first set is delivered.
func (p *problems) Problems() []objects.Problem {
	if newest := p.newest.Load(); newest != nil {
		return slices.Clone(*newest)
	}
	return nil
}
