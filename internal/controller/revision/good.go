package revision

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"nodelet.dev/nodelet/internal/pod"
)

// Revision is a revision with which a pod has been available.
type Revision struct {
	// Template is the ID of the template, which the workload or SidecarSet stores.
	Template   string           `json:"template"`
	Containers map[string]Start `json:"containers,omitempty"`
	// Sets is nil in the revision of a SidecarSet, and until the pods of an earlier release have been ready.
	Sets *SidecarSets `json:"sidecarSets,omitempty"`
	// Startup is how long that pod took to become ready, or zero.
	Startup time.Duration `json:"startup,omitempty"`
	// Adopted means that an earlier release of nodelet started it, and stored no values.
	Adopted bool `json:"adopted,omitempty"`
	// Mounted has later ConfigMap versions that its running containers have been shown and may have reloaded. Those
	// containers keep them during a release.
	Mounted pod.ConfigVersions `json:"mounted,omitempty"`
	// MigratedIn names the pods in which a later revision may have migrated data.
	MigratedIn []string `json:"migratedIn,omitempty"`
}

// Start is what one container starts from.
type Start struct {
	pod.Inputs
	// Image is the name in the spec, and SpecHash the [pod.WholeContainerHash].
	Image    string `json:"image,omitempty"`
	SpecHash string `json:"specHash,omitempty"`
	// ConfigHash is the entry of [pod.SidecarRevision.ConfigHashes] for a sidecar that restarts on changes.
	ConfigHash string `json:"configHash,omitempty"`
}

// differs reports whether two starts of the same template are known to belong to different revisions.
func (s Start) differs(other Start) bool {
	return s.Differs(other.Inputs) || s.Incomplete != other.Incomplete || !pod.SameHash(s.ConfigHash, other.ConfigHash)
}

// LastGood returns the revision that stands in after a failure. Its template is empty if there is none.
func (h *History) LastGood() Revision {
	if len(h.Good) == 0 {
		return Revision{}
	}
	return h.Good[len(h.Good)-1]
}

// Proven returns the good revisions and the candidate, oldest first.
func (h *History) Proven() []Revision {
	if h.Candidate == nil {
		return h.Good
	}
	return append(slices.Clip(h.Good), *h.Candidate)
}

// Newest returns the last of Proven. Its template is empty if there is none.
func (h *History) Newest() Revision {
	if h.Candidate == nil {
		return h.LastGood()
	}
	return *h.Candidate
}

// IsProven reports whether a template is that of a good revision or of the candidate.
func (h *History) IsProven(template string) bool {
	return h.find(template) >= 0 || h.Candidate != nil && h.Candidate.Template == template
}

// find returns the index of the newest good revision of a template, or -1.
func (h *History) find(template string) int {
	for i := range slices.Backward(h.Good) {
		if h.Good[i].Template == template {
			return i
		}
	}
	return -1
}

// InputsOf returns the good inputs of a template's container, if there are any.
func (h *History) InputsOf(template, container string) pod.Inputs {
	if i := h.find(template); i >= 0 {
		return h.Good[i].Containers[container].Inputs
	}
	return pod.Inputs{}
}

// RunsGood reports whether a pod runs a good revision, though not necessarily the last one.
func (h *History) RunsGood(p *Pod) bool {
	i := h.find(p.Template)
	return i >= 0 && h.runs(p, h.Good[i])
}

func (h *History) runs(p *Pod, r Revision) bool {
	return p.Template == r.Template && r.Sets.Covers(p.Sets) && !slices.ContainsFunc(p.Containers, func(c Container) bool {
		start := r.Containers[c.Name]
		pinned := c.PinHash != "" && c.PinHash == start.Hash() // it differs only if the stored image or values were lost
		return c.differs(start) && !pinned && !slices.Contains(h.StartedEarlier, c.ID)
	})
}

// recordCandidate stores the revision of the first unproven pod that is available.
func (j *judge) recordCandidate() {
	j.Candidate = new(j.revisionOf(j.pods(func(p *Pod) bool { return j.isUnproven(p) && j.isAvailable(p) })[0]))
	if len(j.Good) == 0 { // a first install has nothing to return to, and so needs no trial
		j.promoteCandidate()
	}
}

func (j *judge) promoteCandidate() {
	if j.Candidate != nil {
		j.Good, j.Candidate = append(j.Good, *j.Candidate), nil
	}
}

// revisionOf returns the revision of an available pod. The other pods of its template stay as they are.
func (j *judge) revisionOf(p *Pod) Revision {
	r := Revision{Template: p.Template, Containers: withStartsOf(p, nil), Startup: p.startup()}
	if good := j.LastGood(); good.Template == p.Template {
		r.Sets = good.Sets
	}
	r.Sets = r.Sets.with(p.Sets)
	for _, other := range j.pods(func(other *Pod) bool { return other.Template == p.Template }) {
		for _, c := range other.Containers {
			if c.ID != "" && c.differs(r.Containers[c.Name]) {
				j.StartedEarlier = append(j.StartedEarlier, c.ID)
			}
		}
	}
	return r
}

// startup returns how long a ready pod took, without its pulls and its failed attempts.
func (p *Pod) startup() (total time.Duration) {
	var lastStart time.Time
	for _, c := range p.allContainers() {
		if c.Init {
			total += c.LongestRun
		}
		lastStart = pod.Latest(lastStart, c.RunningSince)
	}
	if !lastStart.IsZero() {
		total += max(0, p.ReadySince.Wall.Sub(lastStart))
	}
	return min(total, maxStartup).Round(time.Second)
}

// updateGood learns from the available pods that are not on trial.
func (j *judge) updateGood() {
	for _, p := range j.pods(func(p *Pod) bool { return p.ready() && !j.isOnTrial(p) }) {
		superseded := p.Template != j.Desired.Template && !j.IsProven(p.Template) && !j.StartsFromGood()
		switch {
		case superseded && j.isAvailable(p): // the next release has interrupted its trial, but has yet to reach it
			j.Good = append(j.Good, j.revisionOf(p))
		case j.RunsGood(p):
			j.confirm(p, &j.Good[j.find(p.Template)])
		}
	}
	if j.Candidate != nil {
		j.recordSidecarSets(j.Candidate)
	} else if len(j.Good) > 0 {
		j.recordSidecarSets(&j.Good[len(j.Good)-1])
	}
}

// confirm updates a good revision from a pod that runs it. An earlier release stored only its template.
func (j *judge) confirm(p *Pod, good *Revision) {
	containers := withStartsOf(p, good.Containers)
	if maps.Equal(containers, good.Containers) && !slices.Contains(good.MigratedIn, p.name()) || !j.isAvailable(p) {
		return
	}
	good.Containers = containers
	good.MigratedIn = without(good.MigratedIn, []string{p.name()}) // the pod has shown that the revision can read its data
}

// withStartsOf returns known with the inputs of a pod's containers in place of unknown ones.
func withStartsOf(p *Pod, known map[string]Start) map[string]Start {
	out := map[string]Start{}
	maps.Copy(out, known)
	for _, c := range p.Containers {
		start := cmp.Or(out[c.Name], c.Start)
		start.Inputs = start.Or(c.Inputs)
		start.ConfigHash = cmp.Or(start.ConfigHash, c.ConfigHash)
		if p.Reached && !c.Assumed.Incomplete { // otherwise today's values may belong to the next revision
			start.Inputs = start.Or(c.Assumed)
		}
		out[c.Name] = start
	}
	return out
}

func (j *judge) dropUnusedRevisions() {
	var kept []Revision
	for i, r := range j.Good {
		inUse := r.Template == j.in.Retain || slices.ContainsFunc(j.in.Pods, func(p Pod) bool { return p.Template == r.Template })
		if i == len(j.Good)-1 || inUse && j.find(r.Template) == i {
			kept = append(kept, r)
		}
	}
	j.Good = kept
}

// withMountedFiles returns the revision that starts from the files which it was last shown. Its programs may have reloaded
// those long ago, and the older ones may no longer work.
func (r Revision) withMountedFiles() Revision {
	mounted := r.Mounted.ByName()
	r.Containers = maps.Clone(r.Containers)
	for container, start := range r.Containers {
		read := start.ConfigMaps.ByName()
		for name, version := range read {
			read[name] = cmp.Or(mounted[name], version)
		}
		if next := pod.NewConfigVersions(read); next != start.ConfigMaps {
			start.ConfigMaps, start.ValuesHash = next, ""
			r.Containers[container] = start
		}
	}
	return r
}

// WithAlias returns the history in which a template is as good as a good one, from which it differs in nothing that
// restarts a container.
func (h *History) WithAlias(good, alias string) History {
	out := h.clone()
	original := h.Good[h.find(good)]
	out.Good[h.find(good)].Template = alias
	out.Good = slices.Insert(out.Good, 0, original) // pods still have it
	return out
}

// Inherit returns the first history of a SidecarSet in a workload, from its history in another one. ConfigMaps are not
// shared between namespaces.
func (h *History) Inherit(sameNamespace bool) (out History) {
	for _, good := range h.Proven() {
		containers := maps.Clone(good.Containers)
		for name, start := range containers {
			start.ConfigHash = ""
			if !sameNamespace {
				start.Inputs = pod.Inputs{ImageID: start.ImageID, ImageDigest: start.ImageDigest}
			}
			containers[name] = start
		}
		out.Good = append(out.Good, Revision{Template: good.Template, Containers: containers})
	}
	return out
}
