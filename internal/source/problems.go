package source

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/apis/support"
	"nodelet.dev/nodelet/internal/host/printable"
)

const (
	// problemsMax limits the errors, warnings and informational messages of one file or URL. Each severity has its own
	// limit, so that the others cannot displace errors. Further problems are only counted.
	problemsMax = 100
	// reasonOmittedErrors is the reason of the problem that counts unlisted errors.
	reasonOmittedErrors = "More"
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
			t = &p.infos
		}
		if t.listed >= problemsMax && !p.isFirstVolumeError(problem) {
			t.omitted++
			continue
		}
		t.listed++
		p.problems = append(p.problems, problem)
	}
}

// isFirstVolumeError reports whether a problem is the first error of a PersistentVolume. It is exempt from the limit:
// without it, the volume's claim would bind to an empty local directory instead of staying pending.
func (p *parsedManifest) isFirstVolumeError(problem objects.Problem) bool {
	last := p.problems[len(p.problems)-1]
	return problem.Kind == apis.KindPersistentVolume && !problem.IsInformational() &&
		(last.Kind != problem.Kind || last.Object != problem.Object)
}

// skip records an object that is recognised but not run. detail must be one of a fixed set of texts.
func (p *parsedManifest) skip(i id, line int, reason, detail string) {
	p.skipped = append(p.skipped, i)
	p.skips = append(p.skips, objects.Problem{Line: line, Reason: reason, Subject: strings.TrimSpace(i.Kind + " " + i.Name), Detail: detail})
}

// summarize adds the messages about skipped objects and omitted problems.
func (p *parsedManifest) summarize(origin string) {
	for i := range p.skips {
		p.skips[i].Origin = origin
	}
	p.problems, p.skips = append(p.problems, objects.MergeProblems(p.skips)...), nil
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
	count(p.errors, reasonOmittedErrors, "problems")
	count(p.warnings, apis.ReasonNeedsCluster, "warnings")
	count(p.infos, support.ReasonWithoutEffect, "notes")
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
