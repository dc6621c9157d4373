package workload

import (
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/tags"
	"nodelet.dev/nodelet/internal/pod"
)

// restartedAt is the annotation that `kubectl rollout restart` sets.
const restartedAt = "kubectl.kubernetes.io/restartedAt"

// version is the template of a revision.
type version struct {
	template
	// id identifies the revision. [apps.RevisionOf] returns this ID for every pod that is generated from the template.
	id string
}

// declare sets r.declared to the desired revision. If the user has edited the workload, the failed builds of its followed tags
// are replaced by the good builds, so that the edit is not rolled out together with a build that is known to fail.
func (r *reconciler) declare() {
	state, releaseState := &r.out.State, r.rollout.ReleaseState
	r.declared = r.declaredRevision(state.withFollowedBuilds(r.spec))
	if len(state.Followed.Failed) > 0 && releaseState.IsEditedBy(r.desired()) {
		state.Followed = state.Followed.WithoutFailed(tags.KnownOf(releaseState))
		r.declared = r.declaredRevision(state.withFollowedBuilds(r.spec))
	}
}

// withFollowedBuilds returns a template in which each followed tag that has moved is replaced by the name of its new build. It
// also removes from the state the builds of tags that the template no longer has.
func (s *State) withFollowedBuilds(t *corev1.PodTemplateSpec) *corev1.PodTemplateSpec {
	if len(s.Followed.Builds) == 0 {
		return t
	}
	t = t.DeepCopy()
	var images []string
	for c := range pod.Containers(&t.Spec) {
		images = append(images, c.Image)
		c.Image = s.Followed.NameOf(c.Image)
	}
	s.Followed = s.Followed.Only(images)
	return t
}

// declaredRevision returns the revision that the manifest and the latest restart request ask for.
//
// nodelet 0.1.0 did not include mounted ConfigMaps in a revision, and 0.6.0 no mounted Secrets, so they computed other IDs for the same
// manifest. If the latest rollout has such an ID, that revision stays the desired revision until the user edits the template or a
// value. An upgrade of nodelet therefore starts no rollout.
func (r *reconciler) declaredRevision(spec *corev1.PodTemplateSpec) version {
	declared := r.in.revisionFor(spec, r.in.ConfigHash)
	desired := r.rollout.ReleaseState.Desired
	isEdited := desired.Template != "" && desired.Values.ValuesHash != r.in.Values.ValuesHash
	if isEdited || declared.id == r.rollout.Declared || declared.spec.Annotations[pod.ConfigHashAnnotation] == "" {
		return declared
	}
	earlierRevision := func(shorten func(string) string) version {
		return r.in.revisionFor(spec, func(p *corev1.Pod, container string) string { return shorten(r.in.ConfigHash(p, container)) })
	}
	withoutSecrets := earlierRevision(pod.WithoutMountedSecrets)
	if withoutSecrets.id != declared.id && !pod.SameHash(desired.Values.SecretsHash, r.in.Values.SecretsHash) {
		return declared
	}
	for _, earlier := range []version{withoutSecrets, earlierRevision(pod.WithoutMountedFiles)} {
		if apps.WithoutLabels(earlier.id) == apps.WithoutLabels(r.rollout.Declared) {
			return earlier
		}
	}
	return declared
}

func (in *Input) revisionFor(spec *corev1.PodTemplateSpec, configHash pod.ConfigHashFunc) version {
	p := in.template(in.Workload, spec).pod(0)
	token := in.State.Restart
	if at := spec.Annotations[restartedAt]; at != "" && token == "" {
		token = apps.ShortHash(at) // pods of state format 1 have this token
	}
	if token != "" {
		p.Annotations[pod.RestartAnnotation] = token + " *"
	}
	if configHashes := pod.FormatConfigHashes(p, configHash); configHashes != "" {
		p.Annotations[pod.ConfigHashAnnotation] = configHashes
	}
	if hash := pod.InitFilesHash(p, configHash); hash != "" {
		p.Annotations[pod.InitFilesAnnotation] = hash
	}
	return in.version(templateFrom(p))
}

// templateFrom returns a template for more pods of the revision of p.
func templateFrom(p *corev1.Pod) *corev1.PodTemplateSpec {
	t := &corev1.PodTemplateSpec{ObjectMeta: p.ObjectMeta, Spec: p.Spec}
	t.Annotations = apps.WithoutKeys(t.Annotations, pod.RestartOnLowerMemoryLimitAnnotation) // targetFor adds it per pod
	return t
}

// version adds the revision ID and the hash to a template that templateFrom has returned.
func (in *Input) version(spec *corev1.PodTemplateSpec) version {
	t := template{owner: in.Workload, spec: spec, suffix: in.PodNameSuffix, hash: hashLabel(apps.KindOf(in.Workload), spec.Labels)}
	return version{template: t, id: apps.RevisionOf(t.pod(0))}
}

// hashLabel returns the template hash in the labels of a pod whose workload has the given kind.
func hashLabel(kind string, labels map[string]string) string {
	if kind == "StatefulSet" || kind == "DaemonSet" {
		return labels[appsv1.ControllerRevisionHashLabelKey]
	}
	return labels[appsv1.DefaultDeploymentUniqueLabelKey]
}

// withRefreshedAnnotations updates the annotations that say where a pod's manifest is, and adds ConfigHashAnnotation to a pod
// that was created before that annotation existed. The pod's revision does not change. If no annotation changes, the result is p
// itself.
func (in *Input) withRefreshedAnnotations(p *corev1.Pod) *corev1.Pod {
	annotations := in.Workload.GetAnnotations()
	configHashes := p.Annotations[pod.ConfigHashAnnotation]
	if configHashes == "" {
		configHashes = pod.FormatConfigHashes(p, in.ConfigHash)
	}
	for key, value := range map[string]string{
		pod.SourceAnnotation:     annotations[pod.SourceAnnotation],
		pod.OriginAnnotation:     annotations[pod.OriginAnnotation],
		pod.ConfigHashAnnotation: configHashes,
	} {
		if p.Annotations[key] != value {
			p = p.DeepCopy()
			p.Annotations[key] = value
		}
	}
	return p
}

// withStopRequestOf returns a copy of a stored version with the StoppedAnnotation of the desired revision. A request to stop is
// not part of a revision, so it also applies to pods that are rolled back.
func (v version) withStopRequestOf(declared version) version {
	v.spec = new(*v.spec)
	v.spec.Annotations = apps.WithoutKeys(v.spec.Annotations, pod.StoppedAnnotation)
	if value, given := declared.spec.Annotations[pod.StoppedAnnotation]; given {
		v.spec.Annotations[pod.StoppedAnnotation] = value
	}
	return v
}
