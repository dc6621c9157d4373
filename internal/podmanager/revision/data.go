package revision

import (
	"slices"
	"time"

	"nodelet.dev/nodelet/internal/pod"
)

// migrationTime is how long a container must run to have possibly migrated its data. Readiness says nothing about that,
// because databases migrate before they are ready.
const migrationTime = 10 * time.Second

// trackMigrations records, for each good revision, the pods in which a later one may have migrated data. The record
// outlasts that revision, so that the failure of the next one does not bring back the old program either.
func (j *judge) trackMigrations() {
	for i := range j.in.Pods {
		p := &j.in.Pods[i]
		if !p.hasData() {
			continue
		}
		older := j.Good
		if j.Proves(p) {
			older = j.Good[:j.find(p.Template)]
		}
		for k := range older {
			good := &older[k]
			migratedByOther := j.in.SharesData && len(good.MigratedIn) > 0
			if !slices.Contains(good.MigratedIn, p.name()) && (migratedByOther || j.mayHaveMigrated(p, good)) {
				good.MigratedIn = union(good.MigratedIn, []string{p.name()})
			}
		}
	}
	if good := &j.Good[len(j.Good)-1]; len(good.MigratedIn) == 0 {
		good.HadSuccessor = false
	}
}

// mayHaveMigrated reports whether a container that differs from a good revision has had the time to change a pod's data.
func (j *judge) mayHaveMigrated(p *Pod, good *Revision) bool {
	return slices.ContainsFunc(slices.Concat(p.Containers, p.successors(good)), func(c Container) bool {
		before := good.Containers[c.Name]
		sameSpec := p.Template == good.Template || c.SpecHash == before.SpecHash
		switch {
		case c.Set == "" && sameSpec && !c.Differs(before.Inputs):
			return false
		case c.MayHaveCompleted:
			return true
		case !c.HasData:
			return false
		}
		// The event of an exit may be late, so an inspection must confirm that the container still runs.
		return c.LongestRun >= migrationTime ||
			!c.RunningSince.IsZero() && j.confirmedAfter(p, pod.FromWallTime(c.RunningSince, j.in.Now), migrationTime)
	})
}

// successors returns the added sidecars with data, if they may have taken it over from a set or a container that is gone.
func (p *Pod) successors(good *Revision) []Container {
	_, gone := good.Sets.Changes(p.Sets)
	for name := range good.Containers {
		if !slices.ContainsFunc(p.Containers, func(c Container) bool { return c.Name == name }) {
			gone = append(gone, name)
		}
	}
	if len(gone) == 0 {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(p.Sidecars), func(c Container) bool { return !c.HasData || !good.Sets.Excludes(c.Set) })
}

func (p *Pod) hasData() bool {
	hasData := func(c Container) bool { return c.HasData }
	return slices.ContainsFunc(p.Containers, hasData) || slices.ContainsFunc(p.Sidecars, hasData)
}
