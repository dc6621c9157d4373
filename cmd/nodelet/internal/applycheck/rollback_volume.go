package applycheck

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/apis/pv"
	"nodelet.dev/nodelet/internal/controller/tags"
	"nodelet.dev/nodelet/internal/network/services"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// admitRollbackVolumes rejects an annotation rollback-volume that cannot work. It warns if the other manifests prevent every copy,
// which the user would otherwise learn only when a release runs without a copy. It adds notes on what the annotation cannot protect.
func (c *Checker) admitRollbackVolumes(plan *manifests.Plan, pods effectivePods) (errs error) {
	all := pods.all
	bindings := sync.OnceValue(func() map[types.NamespacedName]pv.Binding { return c.predictBindings(all) })
	mounts := sync.OnceValue(pods.lastingMounts)
	for _, o := range plan.Inputs {
		field := rollbackVolumeField(o)
		switch volume, err := apps.RollbackVolume(o); {
		case err != nil:
			errs = errors.Join(errs, fmt.Errorf("cannot accept %s: %w", field, err))
		case volume != "":
			claim := types.NamespacedName{Namespace: o.GetNamespace(), Name: apps.ClaimOfVolume(&declaredPod(o, 0).Spec, volume)}
			if why := whyClaimIsNeverCopied(objects.RefOf(o), bindings()[claim], mounts()[claim]); why != "" {
				plan.Warnings = append(plan.Warnings, fmt.Sprintf("%s: claim %s cannot be copied while %s", field, claim.Name, why))
			}
		}
	}
	plan.Notes = append(plan.Notes, rollbackVolumeNotes(all, plan.Inputs)...)
	return errs
}

// dropRollbackVolumeWarnings removes the warning that the annotation has no effect from the objects that admitRollbackVolumes
// rejects. That warning describes a file that reaches the agent by another route, and implies that the object is accepted.
func dropRollbackVolumeWarnings(inputs []*manifests.Manifest) {
	for _, in := range inputs {
		for _, o := range in.Objects {
			if _, err := apps.RollbackVolume(o); err == nil {
				continue
			}
			in.Problems = slices.DeleteFunc(in.Problems, func(p objects.Problem) bool {
				isAboutObject := p.Kind == apis.KindOf(o) && p.Object == pod.KeyOf(o)
				return isAboutObject && p.Warning() && p.Field == rollbackVolumePath
			})
		}
	}
}

const rollbackVolumePath = "metadata.annotations[" + pod.RollbackVolumeAnnotation + "]"

func rollbackVolumeField(o objects.Object) string {
	return fmt.Sprintf("%s %s: %s", apis.KindOf(o), pod.KeyOf(o), rollbackVolumePath)
}

// whyClaimIsNeverCopied returns "" for a claim in nodelet's own directory that only its owner mounts. A pending claim waits for a volume.
func whyClaimIsNeverCopied(owner objects.Ref, storage pv.Binding, mountedBy []objects.Ref) string {
	if storage.Volume.Path != "" || storage.Pending != "" {
		return "it uses a PersistentVolume"
	}
	for _, other := range mountedBy {
		if other != owner {
			return other.String() + " mounts it too"
		}
	}
	return ""
}

// rollbackVolumeNotes describes the risks that remain with the annotation, as far as they concern the applied objects. They are not
// warnings, because the design may be intended.
func rollbackVolumeNotes(all, applied []objects.Object) (notes []string) {
	for _, o := range all {
		volume, _ := apps.RollbackVolume(o)
		if volume == "" {
			continue
		}
		p := declaredPod(o, 0)
		claim, isApplied := apps.ClaimOfVolume(&p.Spec, volume), slices.Contains(applied, o)
		var risks []string
		others := applied
		if isApplied {
			risks, others = ownRisks(o, p, claim), all
		}
		for _, other := range others {
			if risk := riskFrom(other, p, claim); risk != "" && other.GetNamespace() == o.GetNamespace() {
				risks = append(risks, risk)
			}
		}
		for _, risk := range risks {
			notes = append(notes, rollbackVolumeField(o)+": "+risk)
		}
	}
	return notes
}

// ownRisks returns the risks that the workload's own pod causes.
func ownRisks(o objects.Object, p *corev1.Pod, claim string) (risks []string) {
	if p.Spec.HostNetwork {
		risks = append(risks, unreadyWritesRisk("the host network", claim))
	} else if ports := pod.HostPorts(&p.Spec); len(ports) > 0 {
		risks = append(risks, unreadyWritesRisk("host port "+ports[0].String(), claim))
	}
	writers := pod.ImagesWritingTo(&p.Spec, claim)
	for c := range pod.Containers(&p.Spec) {
		pullsNewBuilds := c.ImagePullPolicy == corev1.PullAlways && tags.CanMove(c.Image)
		if pullsNewBuilds && slices.Contains(writers, pod.OwnImage(c.Name, c.Image)) && !apps.FollowsTags(o) {
			risks = append(risks, fmt.Sprintf("container %s has imagePullPolicy Always, so a new build of %s starts without a copy of claim %s; "+
				"give each version its own tag, or set %s", c.Name, c.Image, claim, pod.FollowTagsAnnotation))
		}
	}
	return risks
}

// riskFrom returns the risk that another object of the namespace causes for a pod's claim, or "".
func riskFrom(other objects.Object, p *corev1.Pod, claim string) string {
	switch other := other.(type) {
	case *corev1.Service:
		if other.Spec.PublishNotReadyAddresses && (&services.Service{Service: other}).Selects(p) {
			return unreadyWritesRisk("Service "+other.Name+", which has publishNotReadyAddresses", claim)
		}
	case *batchv1.CronJob:
		if len(pod.ImagesWritingTo(&apis.TemplateOf(other).Spec, claim)) > 0 {
			return fmt.Sprintf("CronJob %s can write to claim %s, so a run during a release prevents the restore, and a run after a restore "+
				"still has the release's image; avoid releases at its hour", other.Name, claim)
		}
	}
	return ""
}

func unreadyWritesRisk(route, claim string) string {
	return "clients reach an unready pod through " + route + ", and a restore takes what they have written out of claim " + claim
}
