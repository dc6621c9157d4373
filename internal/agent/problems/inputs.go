package problems

import (
	"cmp"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
)

// This file names the edited objects that may have caused a failure, and that no revision records: the Secrets, and for a hook also
// the ConfigMaps.

// lastEdit is when a release has last added an object, and when a release has last changed it.
type lastEdit struct {
	added, changed time.Time
	changedBy      apps.Provenance
}

// lastEditsOf covers all manifests, because Secrets often have their own file.
func lastEditsOf(releases map[string][]apps.Release) map[string]lastEdit {
	edits := map[string]lastEdit{}
	for _, history := range releases {
		for i := range history {
			r := &history[i]
			for _, name := range r.Added {
				edit := edits[name]
				edit.added = pod.Latest(edit.added, r.Time)
				edits[name] = edit
			}
			for _, name := range r.Changed {
				if r.Time.After(edits[name].changed) {
					edits[name] = lastEdit{added: edits[name].added, changed: r.Time, changedBy: r.Provenance}
				}
			}
		}
	}
	return edits
}

// attribute names the release of a failure. If a later edit of another file's ConfigMap or Secret is among the changes, the verdict
// names the commit of that edit, because that is the commit to revert.
func (in *inventory) attribute(failed *failedRelease, release *apps.Release, namespace string) {
	failed.Release, failed.Provenance = release.Number, release.Provenance
	newest := release.Time
	for _, c := range failed.Changes {
		ref := objects.Ref{Kind: c.What, Namespace: namespace, Name: c.Name}
		if edit := in.lastEdits()[ref.String()]; edit.changed.After(newest) {
			newest, failed.Provenance = edit.changed, edit.changedBy
		}
	}
}

// reader is a spec whose containers read objects from a namespace.
type reader struct {
	namespace string
	spec      *corev1.PodSpec
}

func readerOf(w *workload.Progress) reader {
	return reader{namespace: w.Key.Namespace, spec: &apis.TemplateOf(w.Object).Spec}
}

// references returns the objects of a kind that the spec names.
func (r reader) references(kind string) []objects.Ref {
	p := &corev1.Pod{Spec: *r.spec}
	p.Namespace = r.namespace
	return slices.DeleteFunc(objects.ReferencesOf(p), func(ref objects.Ref) bool { return ref.Kind != kind })
}

// only returns the part of the spec that one container reads.
func (r reader) only(container string) reader {
	part := reader{namespace: r.namespace, spec: &corev1.PodSpec{}}
	if c, _ := pod.Find(r.spec, container); c != nil {
		part.spec.Containers = []corev1.Container{*c}
		part.spec.Volumes = slices.DeleteFunc(slices.Clone(r.spec.Volumes), func(v corev1.Volume) bool {
			return !slices.ContainsFunc(c.VolumeMounts, func(m corev1.VolumeMount) bool { return m.Name == v.Name })
		})
	}
	return part
}

// editedSecrets names the Secrets of containers whose hashes show other values. If the history of releases has no edit of them any
// more, it names all Secrets of such a container, unless a change of the container's spec explains its hash.
func (in *inventory) editedSecrets(r reader, edits []revision.SecretsEdit, changes []apps.Change) []apps.Change {
	var named []objects.Ref
	for _, edit := range edits {
		read := r.only(edit.Container).references(objects.Secret)
		edited := slices.DeleteFunc(slices.Clone(read), func(ref objects.Ref) bool {
			last := in.lastEdits()[ref.String()]
			return !last.changed.After(edit.After) && !last.added.After(edit.After)
		})
		if len(edited) == 0 && !slices.Contains(changes, revision.SpecChange(edit.Container)) {
			edited = read
		}
		named = append(named, edited...)
	}
	return asChanges(named)
}

// editedSecretsOfUnready names the Secrets with which a pod of a settled workload has started, but has not worked.
func (s *subject) editedSecretsOfUnready(p *corev1.Pod) []apps.Change {
	w := s.workload
	if w == nil || w.State.Rollout.ReleaseState.State != revision.Settled {
		return nil
	}
	return s.editedSecrets(readerOf(w), w.State.Rollout.ReleaseState.SecretsEditsOfUnready(w.OwnedPods[p.Name].Containers), nil)
}

// editedInputsOfHook names the objects of a hook that were changed after the last complete release of its application. No container
// of an earlier run is left for a comparison.
func (in *inventory) editedInputsOfHook(hook *workload.Progress) []apps.Change {
	var since time.Time
	own := in.releaseOf(hook).Number
	for i, release := range in.Releases[pod.Origin(hook.Object)] {
		if i == 0 || release.Number < own && release.Result == apps.RolloutComplete {
			since = release.Time
		}
	}
	read := slices.Concat(readerOf(hook).references(objects.Secret), readerOf(hook).references(objects.ConfigMap))
	return asChanges(slices.DeleteFunc(read, func(ref objects.Ref) bool { return !in.lastEdits()[ref.String()].changed.After(since) }))
}

func asChanges(refs []objects.Ref) (changes []apps.Change) {
	for _, ref := range refs {
		changes = append(changes, apps.Change{What: ref.Kind, Name: ref.Name})
	}
	slices.SortFunc(changes, func(a, b apps.Change) int { return cmp.Compare(a.String(), b.String()) })
	return slices.Compact(changes)
}

func listChanges(changes []apps.Change) string {
	return printable.List(printable.Strings(changes), ", ", changesMax)
}

func adviceOnSecrets(secrets []apps.Change) string {
	if len(secrets) == 0 {
		return ""
	}
	return "correct any wrong value in " + listChanges(secrets)
}

// warnOfSecrets says what the edited Secrets of a failed release mean for the pods of the previous version, or returns "".
func (r *failedRevision) warnOfSecrets(secrets []apps.Change) string {
	const notRestored = "no rollback restores a Secret"
	var read []apps.Change
	for _, p := range r.previous(r.pods) {
		read = append(read, asChanges(reader{spec: &p.Spec}.references(objects.Secret))...)
	}
	shared := slices.DeleteFunc(slices.Clone(secrets), func(c apps.Change) bool { return !slices.Contains(read, c) })
	switch {
	case len(secrets) == 0:
		return ""
	case len(shared) == 0:
		return notRestored
	case len(r.previous(r.serving)) > 0:
		return notRestored + ", so the serving pods get the edited " + listChanges(shared) + " at their next restart, and may then fail too"
	}
	return notRestored + ", so the previous version starts with the edited " + listChanges(shared) + " too"
}
