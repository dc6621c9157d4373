package revision

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"nodelet.dev/nodelet/internal/pod"
)

// Revision is the stored record of a revision with which a pod has been available.
type Revision struct {
	// Template is the ID of the template, which the workload or SidecarSet stores.
	Template   string           `json:"template"`
	Containers map[string]Start `json:"containers,omitempty"`
	// Sets names the SidecarSets of a workload's pods. It is nil in the revision of a SidecarSet. It is also nil in a revision that
	// an earlier nodelet version stored, until all pods have been ready.
	Sets *SidecarSets `json:"sidecarSets,omitempty"`
	// Secrets identifies the Secret values with which each container has worked; see secrets.go.
	Secrets map[string]provenSecrets `json:"secrets,omitempty"`
	// Startup is how long the first available pod took to become ready, or zero if that is unknown.
	Startup time.Duration `json:"startup,omitempty"`
	// Listens means that a pod of the revision has been seen listening on a target port of a Service.
	Listens bool `json:"listens,omitempty"`
	// Adopted means that an earlier nodelet version started the revision, and stored no ConfigMap values for it.
	Adopted bool `json:"adopted,omitempty"`
	// Mounted has the ConfigMap versions that were mounted in the revision's running containers after they had started. The
	// programs may have reloaded those files. During a release, the containers that still run this revision keep seeing these
	// versions.
	Mounted pod.ConfigVersions `json:"mounted,omitempty"`
	// MigratedIn names the pods whose data a later image may have migrated; see data_check.go. PendingChecks describes those
	// pods. Change is set once their check can no longer pass.
	MigratedIn    []string       `json:"migratedIn,omitempty"`
	PendingChecks []pendingCheck `json:"guards,omitempty"`
	Change        pod.DataChange `json:"trace,omitzero"`
	// HookRelease is the last [Hooks.Release] with which the revision has served. The hooks up to that release are no change.
	HookRelease int `json:"hookRelease,omitempty"`
	// LaterImageRan means that a later image may have run on the data, however briefly, and that no pod has been available with this
	// revision since. A copy then does not hold this revision's data, and is never restored.
	LaterImageRan bool `json:"laterImageRan,omitempty"`
}

// Start is what one container starts from.
type Start struct {
	pod.Inputs
	// Image is the image's name in the spec. SpecHash is the hash of the container's whole spec.
	Image    string `json:"image,omitempty"`
	SpecHash string `json:"specHash,omitempty"`
	// ImageVolumes lists the image volumes that the container mounts, in brackets. It is "" if unknown, as in a revision of nodelet 0.6.0.
	ImageVolumes string `json:"imageVolumes,omitempty"`
	// ConfigHash identifies the configuration of a sidecar that restarts when its configuration changes.
	ConfigHash string `json:"configHash,omitempty"`
}

// differs reports whether two starts of the same template are known to belong to different revisions. A value that one of the
// starts has not recorded is not a difference.
func (s Start) differs(other Start) bool {
	return s.Differs(other.Inputs) || s.Incomplete != other.Incomplete || !pod.SameHash(s.ConfigHash, other.ConfigHash)
}

// isSameAs reports whether two revisions have the same template and SidecarSets, and are not known to differ in an image or a value.
func (r Revision) isSameAs(other Revision) bool {
	for name, start := range r.Containers {
		if start.differs(other.Containers[name]) {
			return false
		}
	}
	return r.Template == other.Template && r.Sets.isSameAs(other.Sets)
}

// LastGood returns the good revision, to which the pods go back after a failure. Its Template is "" if there is no good revision.
func (rs *ReleaseState) LastGood() Revision {
	if len(rs.Good) == 0 {
		return Revision{}
	}
	return rs.Good[len(rs.Good)-1]
}

// Proven returns the revisions with which a pod has been available: the good revisions and the candidate, oldest first.
func (rs *ReleaseState) Proven() []Revision {
	if rs.Candidate == nil {
		return rs.Good
	}
	return append(slices.Clip(rs.Good), *rs.Candidate)
}

// Newest returns the candidate, or else the good revision. Its Template is "" if there is neither.
func (rs *ReleaseState) Newest() Revision {
	if rs.Candidate == nil {
		return rs.LastGood()
	}
	return *rs.Candidate
}

// IsGood reports whether a good revision has the given template.
func (rs *ReleaseState) IsGood(template string) bool { return rs.find(template) >= 0 }

// IsProven reports whether a good revision or the candidate has the given template.
func (rs *ReleaseState) IsProven(template string) bool {
	return rs.IsGood(template) || (rs.Candidate != nil && rs.Candidate.Template == template)
}

// find returns the index of the newest good revision of a template, or -1.
func (rs *ReleaseState) find(template string) int {
	for i := range slices.Backward(rs.Good) {
		if rs.Good[i].Template == template {
			return i
		}
	}
	return -1
}

// InputsOf returns the image and the values with which a container of a template has worked. They are zero if no good revision has
// that template.
func (rs *ReleaseState) InputsOf(template, container string) pod.Inputs {
	if i := rs.find(template); i >= 0 {
		return rs.Good[i].Containers[container].Inputs
	}
	return pod.Inputs{}
}

// RunsGood reports whether a pod runs one of the revisions in Good, which need not be the last entry.
func (rs *ReleaseState) RunsGood(p *Pod) bool {
	i := rs.find(p.Template)
	return i >= 0 && rs.runs(p, rs.Good[i])
}

// runs reports whether a pod has the template, the SidecarSets, the images and the values of a revision.
func (rs *ReleaseState) runs(p *Pod, r Revision) bool {
	return p.Template == r.Template && r.Sets.Covers(p.Sets) && !slices.ContainsFunc(p.Containers, func(c Container) bool {
		start := r.Containers[c.Name]
		// A container that was pinned to the revision counts as running it. It can differ only if the stored image or values were
		// lost.
		pinned := c.PinHash != "" && c.PinHash == start.Hash()
		return c.differs(start) && !pinned && !slices.Contains(rs.StartedEarlier, c.ID)
	})
}

// recordCandidate stores the revision of the first unproven pod that is available.
func (j *judge) recordCandidate() {
	j.Candidate = new(j.revisionOf(j.pods(func(p *Pod) bool { return j.isUnproven(p) && j.isAvailable(p) })[0]))
	j.Candidate.HookRelease = j.in.Hooks.Release
	j.markStartedEarlier(*j.Candidate)
	// A first install has nothing to return to, so it needs no trial, and becomes the good revision at once.
	if len(j.Good) == 0 {
		j.markObsoleteCopies()
		j.promoteCandidate()
	}
}

func (j *judge) promoteCandidate() {
	if j.Candidate != nil {
		j.Good, j.Candidate = append(j.Good, *j.Candidate), nil
	}
}

// revisionOf returns the revision that a pod runs.
func (j *judge) revisionOf(p *Pod) Revision {
	r := Revision{
		Template: p.Template, Containers: withStartsOf(p, nil), Secrets: withSecretsOf(p, nil), Startup: j.startupOf(p), Listens: p.Listens,
	}
	if good := j.LastGood(); good.Template == p.Template {
		r.Sets = good.Sets
	}
	r.Sets = r.Sets.with(p.Sets)
	return r
}

// markStartedEarlier marks the containers that already have the template of a revision when that revision is recorded.
func (j *judge) markStartedEarlier(r Revision) {
	j.addToStartedEarlier(r, func(p *Pod, _ Container) bool { return p.Template == r.Template })
}

// markStartedBeforeRollout marks the containers that started before the rollout of the candidate reached their pod. An update in
// place gives a pod the template while these containers still run, which must not look like the start of another release.
//
// The time of a start does not tell, because a pod that waits for its turn may restart. A pinned container is marked even if its pod
// has the template by now, because the report of its creation may be late.
func (j *judge) markStartedBeforeRollout() {
	if j.Candidate != nil {
		j.addToStartedEarlier(*j.Candidate, func(p *Pod, c Container) bool { return !p.Reached || c.PinHash != "" })
	}
}

// addToStartedEarlier adds the containers that predate a revision and differ from it. That includes the last exited instance of each
// container, which must not look like the start of another release if it becomes the latest instance again.
func (j *judge) addToStartedEarlier(r Revision, predates func(*Pod, Container) bool) {
	for i := range j.in.Pods {
		p := &j.in.Pods[i]
		for _, latest := range p.Containers {
			exited := latest
			exited.ID, exited.Inputs = latest.ExitedID, latest.ExitedInputs
			for _, c := range []Container{latest, exited} {
				isUnlisted := c.ID != "" && !slices.Contains(j.StartedEarlier, c.ID)
				if isUnlisted && predates(p, c) && c.differs(r.Containers[c.Name]) {
					j.StartedEarlier = append(j.StartedEarlier, c.ID)
				}
			}
		}
	}
}

// hidesEarlierStart reports whether a container has an exited instance in StartedEarlier that is not its latest instance.
func (j *judge) hidesEarlierStart(c Container) bool {
	return c.ExitedID != c.ID && slices.Contains(j.StartedEarlier, c.ExitedID)
}

// startupOf returns how long a pod took to become ready, without its pulls and its failed attempts. It is zero for an unready pod.
func (j *judge) startupOf(p *Pod) (total time.Duration) {
	if !p.ready() {
		return 0
	}
	lastStart := p.LastStart
	for _, c := range p.allContainers() {
		if c.Init {
			total += c.LongestRun
		}
		lastStart = pod.Latest(lastStart, c.RunningSince)
	}
	if !lastStart.IsZero() {
		// After the loss of the state file, an old container is found ready when the release begins anew. Its age is no start time.
		if !p.ReadySince.Wall.Before(j.Since.Wall) {
			lastStart = pod.Latest(lastStart, j.Since.Wall)
		}
		total += max(0, p.ReadySince.Wall.Sub(lastStart))
	}
	return min(total, maxStartup).Round(time.Second)
}

// updateGood records what the available pods that are not on trial show about the good revisions.
func (j *judge) updateGood() {
	for _, p := range j.pods(func(p *Pod) bool { return p.ready() && !j.isOnTrial(p) }) {
		superseded := p.Template != j.Desired.Template && !j.IsProven(p.Template) && !j.StartsFromGood()
		switch {
		// The pod runs an earlier release, which was replaced before it had been available, and which works after all.
		case superseded && j.hasProvenItself(p):
			j.Good = append(j.Good, j.revisionOf(p))
			j.markStartedEarlier(j.LastGood())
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

// confirm completes the record of a good revision from an available pod that runs it, because an earlier nodelet version may have
// stored only the template. The pod also shows that the revision can read its data.
func (j *judge) confirm(p *Pod, good *Revision) {
	good.Listens = good.Listens || p.Listens
	j.confirmSecrets(p, good)
	containers := withStartsOf(p, good.Containers)
	mayBeMigrated := good.LaterImageRan || slices.Contains(good.MigratedIn, p.name())
	if (maps.Equal(containers, good.Containers) && !mayBeMigrated) || !j.isAvailable(p) {
		return
	}
	good.Containers = containers
	good.MigratedIn, good.LaterImageRan = without(good.MigratedIn, []string{p.name()}), false
}

// withStartsOf returns a copy of known, in which the images and values that are missing are taken from the containers of a pod.
func withStartsOf(p *Pod, known map[string]Start) map[string]Start {
	out := map[string]Start{}
	maps.Copy(out, known)
	for _, c := range p.Containers {
		start := cmp.Or(out[c.Name], c.Start)
		start.Inputs = start.Or(c.Inputs)
		start.ConfigHash, start.ImageVolumes = cmp.Or(start.ConfigHash, c.ConfigHash), cmp.Or(start.ImageVolumes, c.ImageVolumes)
		// If the pod has an older template, the current values may belong to the next revision.
		if p.Reached && !c.Assumed.Incomplete {
			start.Inputs = start.Or(c.Assumed)
		}
		out[c.Name] = start
	}
	return out
}

// dropUnusedRevisions keeps the good revision, and of the earlier and the failed revisions only those whose template is still needed.
func (j *judge) dropUnusedRevisions() {
	isInPod := func(r Revision) bool {
		return slices.ContainsFunc(j.in.Pods, func(p Pod) bool { return p.Template == r.Template })
	}
	j.CrashedLate = slices.DeleteFunc(j.CrashedLate, func(r Revision) bool { return r.Template != j.Desired.Template && !isInPod(r) })
	var kept []Revision
	for i, r := range j.Good {
		inUse := r.Template == j.in.Retain || isInPod(r)
		if i == len(j.Good)-1 || (inUse && j.find(r.Template) == i) {
			kept = append(kept, r)
		}
	}
	j.Good = kept
}

// withMountedFiles returns the revision with the ConfigMap versions in Mounted in place of the versions that its containers started
// with. The programs may have reloaded the newer files long ago, and the older files may no longer work.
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

// WithAlias returns the release state in which the template alias takes the place of the template good. The two templates must differ
// only in fields that restart no container, such as labels, so that alias needs no trial.
func (rs *ReleaseState) WithAlias(good, alias string) ReleaseState {
	out := rs.clone()
	original := rs.Good[rs.find(good)]
	out.Good[rs.find(good)].Template = alias
	out.Good = slices.Insert(out.Good, 0, original) // pods still have the original template
	return out
}

// Inherit returns the first release state of a SidecarSet in a workload, from the set's release state in another workload. ConfigMaps are
// not shared between namespaces, so a workload in another namespace inherits only the images.
func (rs *ReleaseState) Inherit(sameNamespace bool) (out ReleaseState) {
	for _, good := range rs.Proven() {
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
