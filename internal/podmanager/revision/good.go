package revision

import (
	"cmp"
	"maps"
	"slices"

	"nodelet.dev/nodelet/internal/pod"
)

// This file maintains [History.Good].

// recordAvailablePods makes the revision of each available pod good.
func (j *judge) recordAvailablePods() {
	for i := range j.in.Pods {
		p := &j.in.Pods[i]
		restarting := slices.ContainsFunc(p.Containers, func(c Container) bool { return slices.Contains(j.Outdated, c.ID) })
		switch {
		case restarting || !p.ready():
		case j.onTrial(p) || !j.IsGood(p.Template):
			if j.hasProved(p) && (!p.Reached || !j.in.Partial) {
				j.promote(p)
			}
		case p.runs(j.Good[j.find(p.Template)]):
			j.confirm(p, &j.Good[j.find(p.Template)])
		}
	}
}

// hasProved reports whether a pod on trial has been ready for long enough. A held revision that has crashed late is available
// after each restart, so it must outlast a whole probation.
func (j *judge) hasProved(p *Pod) bool {
	if p.Reached && j.Failure != nil && j.Failure.Late {
		return j.wasReadyFor(p, max(p.MinReady, probationPeriod))
	}
	return j.available(p)
}

// promote makes the revision of a pod the last good one, and starts its probation.
func (j *judge) promote(p *Pod) {
	for i := range j.Good {
		j.Good[i].HadSuccessor = true
	}
	good := Revision{Template: p.Template, Containers: j.withStartsOf(p, nil)}
	if last := j.LastGood(); last.Template == p.Template { // the other pods stay as they are
		good.Sets = last.Sets
	}
	good.Sets = good.Sets.with(p.Sets)
	j.Good = append(j.Good, good)
	for _, other := range j.pods(func(other *Pod) bool { return other.Template == p.Template }) {
		for _, c := range other.Containers {
			if c.ID != "" && c.differs(good.Containers[c.Name]) {
				j.Earlier = append(j.Earlier, c.ID)
			}
		}
	}
	j.Probation = probation{}
	if p.Reached {
		j.Failure, j.Urgent = nil, false
		j.Evidence.reset()
	}
}

// hasNewerFiles reports whether a revision's containers have been shown other ConfigMap versions than they started from.
func (r Revision) hasNewerFiles() bool {
	for _, start := range r.Containers {
		if start.withVersions(r.Mounted) != start {
			return true
		}
	}
	return false
}

// restoreNewerFiles makes the last good template, with the values that it was last shown, the revision to start from.
func (j *judge) restoreNewerFiles() {
	last := &j.Good[len(j.Good)-1]
	next := *last
	next.Containers = map[string]Start{}
	for name, start := range last.Containers {
		next.Containers[name] = start.withVersions(last.Mounted)
	}
	last.Mounted = "" // they are tried once
	j.Good = append(j.Good, next)
	j.Probation = probation{}
	j.Evidence.reset()
}

// confirm updates a good revision from a pod that runs it. An earlier release stored only its template.
func (j *judge) confirm(p *Pod, good *Revision) {
	containers := j.withStartsOf(p, good.Containers)
	migrated := slices.Contains(good.MigratedIn, p.name())
	if maps.Equal(containers, good.Containers) && !migrated || !j.available(p) {
		return
	}
	good.Containers = containers
	// The pod has shown that the revision can read its data.
	good.MigratedIn = slices.DeleteFunc(slices.Clone(good.MigratedIn), func(name string) bool { return name == p.name() })
}

// withStartsOf returns known with the inputs of a pod's containers in place of unknown ones.
func (h *History) withStartsOf(p *Pod, known map[string]Start) map[string]Start {
	out := map[string]Start{}
	maps.Copy(out, known)
	for _, c := range p.Containers {
		start := cmp.Or(out[c.Name], c.Start)
		start.Inputs = start.Or(c.Inputs)
		start.ConfigHash = cmp.Or(start.ConfigHash, c.ConfigHash)
		start.Recovered = start.Recovered || len(c.Exits) > 0 || h.LastGood().Containers[c.Name].Recovered
		if p.Reached && !c.Assumed.Incomplete { // otherwise today's values may belong to the next revision
			start.Inputs = start.Or(c.Assumed)
		}
		out[c.Name] = start
	}
	return out
}

func (h *History) onProbation() bool { return !h.Probation.Since.IsZero() && len(h.Good) > 1 }

// trackProbation starts the probation again whenever another pod gets the last good revision, and drops the revisions that
// are no longer needed. A revision passes only while it serves, and not while it is down or superseded.
func (j *judge) trackProbation() {
	switch pods := j.pods(j.runsLastGood); {
	case len(pods) == 0 && j.onProbation():
		j.Probation.Pods = 0
	case len(pods) > j.Probation.Pods:
		j.Probation = probation{Since: j.in.Now, Pods: len(pods)}
	}
	j.runTimer(&j.Probation.Since, j.onProbation())
	// elapsed comes first, because it schedules the decision that ends the probation.
	if j.onProbation() && j.elapsed(j.Probation.Since, probationPeriod) && slices.ContainsFunc(j.pods(j.runsLastGood), (*Pod).ready) {
		j.Probation.Since = pod.Timestamp{}
	}
	var kept []Revision
	for i, r := range j.Good {
		age := len(j.Good) - 1 - i
		inUse := r.Template == j.in.Retain || slices.ContainsFunc(j.in.Pods, func(p Pod) bool { return p.Template == r.Template })
		if age == 0 || j.onProbation() && age <= maxPredecessors || inUse && j.find(r.Template) == i {
			kept = append(kept, r)
		}
	}
	j.Good = kept
}

// Predecessor returns the revision before the last good one, while that is on probation.
func (h *History) Predecessor() (previous Revision, onProbation bool) {
	if !h.onProbation() {
		return Revision{}, false
	}
	return h.Good[len(h.Good)-2], true
}

// WithoutLastGood returns the history in which the predecessor is the last good revision again.
func (h *History) WithoutLastGood() History {
	out := h.clone()
	out.Good = out.Good[:len(out.Good)-1]
	out.Probation.Pods = 0
	out.Evidence.reset()
	return out
}

func (j *judge) revokeLastGood() {
	j.History = j.WithoutLastGood()
	j.Revoked = true
}
