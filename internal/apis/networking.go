package apis

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	yaml3 "go.yaml.in/yaml/v3"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation/field"
	networkingapi "k8s.io/kubernetes/pkg/apis/networking/v1"
	networkingvalidation "k8s.io/kubernetes/pkg/apis/networking/validation"

	"nodelet.dev/nodelet/internal/apis/spelling"
)

// intendedNetworkingKind returns Ingress, IngressClass or NetworkPolicy if an object has that kind, even with a misspelled kind or
// apiVersion. Otherwise it returns "".
func intendedNetworkingKind(apiVersion, kind string) string {
	intended := spelling.Nearest(kind, []string{"Ingress", "IngressClass", "NetworkPolicy"})
	if !mayMeanGroup(apiVersion, networkingv1.GroupName) || kind != intended && !strings.HasPrefix(apiVersion, networkingv1.GroupName) {
		return ""
	}
	return intended
}

// checkNetworking returns the errors of an Ingress, an IngressClass or a NetworkPolicy, and nil for other kinds. They are the only
// stored-only kinds that are validated, because a machine's routes and its isolation depend on them. report is the result of
// attachStoredOnlyObject.
func (d *decoder) checkNetworking(n *yaml3.Node, h header, report Error) (errs []Error) {
	kind, version := intendedNetworkingKind(h.apiVersion, h.kind), networkingv1.SchemeGroupVersion
	isPolicy := kind == "NetworkPolicy"
	if kind == "" || h.name == "" && !isPolicy {
		return nil
	}
	add := func(path, reason, detail string) {
		errs = append(errs, Error{Line: d.tree.firstLine + lineOf(n, path) - 1, Field: path, Reason: reason, Detail: detail})
	}
	switch object := newBuiltin(version.WithKind(kind)); {
	case h.kind != kind:
		add("kind", "Kind", fmt.Sprintf("%s has no kind %+q; did you mean %q?", h.apiVersion, h.kind, kind))
	case h.apiVersion != version.String():
		add("apiVersion", "Kind", "must be "+version.String())
	case h.name == "":
		add("metadata.name", "Invalid", "must be set; generateName is not supported")
	case report.Reason == ReasonMalformed && report.Field == "": // it is too large, or has no JSON form
		add("", "Syntax", report.Detail)
	default:
		errs = slices.DeleteFunc(d.tree.decodeStrict(n, object), func(e Error) bool {
			return isPolicy && e.Field == "status" // Kubernetes 1.24 to 1.27 exported policies with that field
		})
		if len(errs) == 0 {
			for _, e := range validateNetworking(object) {
				add(e.Field, "Invalid", e.ErrorBody())
			}
		}
	}
	for i := range errs {
		errs[i].Kind = kind + "." + version.Group
	}
	return errs
}

// validateNetworking defaults an object of checkNetworking in place, and applies the rules of the API server.
func validateNetworking(object runtime.Object) field.ErrorList {
	switch o := object.(type) {
	case *networkingv1.Ingress:
		o.Namespace = cmp.Or(o.Namespace, corev1.NamespaceDefault)
		delete(o.Annotations, "kubernetes.io/ingress.class") // an edit may make it differ from ingressClassName
		return validateAs(o, networkingapi.Convert_v1_Ingress_To_networking_Ingress, networkingvalidation.ValidateIngressCreate)
	case *networkingv1.IngressClass:
		o.Namespace = ""
		networkingapi.SetObjectDefaults_IngressClass(o)
		return validateAs(o, networkingapi.Convert_v1_IngressClass_To_networking_IngressClass, networkingvalidation.ValidateIngressClass)
	case *networkingv1.NetworkPolicy:
		o.Namespace = cmp.Or(o.Namespace, corev1.NamespaceDefault)
		networkingapi.SetObjectDefaults_NetworkPolicy(o)
		return validateAs(o, networkingapi.Convert_v1_NetworkPolicy_To_networking_NetworkPolicy, validateNetworkPolicy)
	}
	return nil
}
