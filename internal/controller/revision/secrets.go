package revision

import (
	"maps"
	"slices"
	"time"

	"nodelet.dev/nodelet/internal/pod"
)

// A revision does not include Secrets, but a wrong Secret is a common cause of a failure. This file records with which Secret values
// a revision has worked, so that messages can name that cause. No decision depends on the record.

// provenSecrets identifies the newest Secret values with which a container has worked.
type provenSecrets struct {
	// Hash is the container's [pod.Inputs.SecretsHash], and ReadAt is when the container started with those values.
	Hash   string    `json:"hash"`
	ReadAt time.Time `json:"readAt,omitzero"`
}

// SecretsEdit says that a container has started with other Secret values than those with which it has worked in the good revision.
type SecretsEdit struct {
	// Container is the name in the template.
	Container string
	// After is when the good container read its values. The hash does not tell which Secret differs, but that Secret was edited later.
	After time.Time
}

// SecretsEditsOfFailure returns the edits that the failed container and the init containers of its pod have got. An edit is no longer
// listed once the good revision has worked with it too.
func (rs *ReleaseState) SecretsEditsOfFailure() []SecretsEdit {
	if rs.Failure == nil {
		return nil
	}
	return rs.secretsEdits(rs.Failure.SecretsHashes)
}

// SecretsEditsOfUnready returns the edits that the unready containers and the init containers of a pod have got.
func (rs *ReleaseState) SecretsEditsOfUnready(containers []Container) []SecretsEdit {
	return rs.secretsEdits(secretsHashes(containers, func(c Container) bool { return !c.Ready }))
}

func (rs *ReleaseState) secretsEdits(hashes map[string]string) (edits []SecretsEdit) {
	for _, name := range slices.Sorted(maps.Keys(hashes)) {
		if proven := rs.LastGood().Secrets[name]; !pod.SameHash(proven.Hash, hashes[name]) {
			edits = append(edits, SecretsEdit{Container: name, After: proven.ReadAt})
		}
	}
	return edits
}

// secretsHashes returns the hashes of the containers that have failed. It adds the init containers, which may have written a Secret's
// value into a file for those containers.
func secretsHashes(containers []Container, hasFailed func(Container) bool) (hashes map[string]string) {
	for _, c := range containers {
		if c.SecretsHash != "" && (c.Init || hasFailed(c)) {
			if hashes == nil {
				hashes = map[string]string{}
			}
			hashes[c.Name] = c.SecretsHash
		}
	}
	return hashes
}

// recordSecretsHashes stores in the failure the Secret values from which its container has started.
func (j *judge) recordSecretsHashes(failure *Failure) {
	for _, p := range j.pods(func(p *Pod) bool { return p.name() == failure.Pod && p.Reached }) {
		hasFailed := func(c Container) bool { return failure.Container == "" || failure.Container == c.NameInPod }
		failure.SecretsHashes = secretsHashes(p.Containers, hasFailed)
	}
}

// confirmSecrets records the newer Secret values of a ready pod that runs a good revision, once the pod has worked with them.
func (j *judge) confirmSecrets(p *Pod, good *Revision) {
	secrets := withSecretsOf(p, good.Secrets)
	if maps.Equal(secrets, good.Secrets) || !j.isAvailable(p) {
		return
	}
	isProbed := slices.ContainsFunc(p.Containers, func(c Container) bool { return c.Spec != nil && c.Spec.ReadinessProbe != nil })
	if good.Secrets == nil || isProbed || j.confirmedAfter(p, p.ReadySince, unprobedSecretsTime) {
		good.Secrets = secrets
	}
}

// withSecretsOf returns known, or a copy in which the containers of a pod that have started with newer values replace their entries.
func withSecretsOf(p *Pod, known map[string]provenSecrets) map[string]provenSecrets {
	for _, c := range p.Containers {
		readAt := c.RunningSince
		if c.Init {
			readAt = p.firstStart()
		}
		if old := known[c.Name]; c.SecretsHash != "" && c.SecretsHash != old.Hash && !readAt.Before(old.ReadAt) {
			known = maps.Collect(maps.All(known))
			known[c.Name] = provenSecrets{Hash: c.SecretsHash, ReadAt: readAt.UTC()}
		}
	}
	return known
}

// firstStart returns the start of the oldest running container. The init containers have completed just before it.
func (p *Pod) firstStart() (first time.Time) {
	for _, c := range p.Containers {
		first = pod.EarliestTime(first, c.RunningSince)
	}
	return first
}
