package source

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
)

// unpublishChanged marks a LoadBalancer that newly chooses its address with [pod.UnpublishedAnnotation]. nodelet apply refuses such a
// Service. The agent accepts its file, so that the application starts on a restored machine, and other pods reach the Service.
//
// Only a Service that is published can stay published. That also holds for an undo, whose manifest may never have been published.
func (s *lastGoodStore) unpublishChanged(content *parsedManifest, r Ratcheted) {
	var published objects.Object
	installed, _ := s.installedVersion(r.id).(*corev1.Service)
	if installed != nil && installed.Spec.Type == corev1.ServiceTypeLoadBalancer && installed.Annotations[pod.UnpublishedAnnotation] == "" {
		published = installed
		if content.isRestored {
			published = r.Object
		}
	}
	if errs, warnings := r.Judge(published, s.joinsCluster); len(errs) > 0 {
		r.Object.GetAnnotations()[pod.UnpublishedAnnotation] = r.Errors[0].Field
	} else {
		content.report(warnings...)
	}
}

// ignoredBalancerIP turns the error about loadBalancerIP into a warning, for a node of a cluster. Such a node ignores every way to
// choose an address.
func ignoredBalancerIP(errs []objects.Problem) (warnings []objects.Problem) {
	for _, p := range errs {
		if p.Field == apis.FieldLoadBalancerIP {
			p.Reason = apis.ReasonNeedsCluster
			p.Message = printable.Line(fmt.Sprintf("%s: %s: %s is ignored in a local manifest; create the Service in the cluster",
				p.Origin, id{Kind: p.Kind, NamespacedName: p.Object}, p.Field))
			warnings = append(warnings, p)
		}
	}
	return warnings
}
