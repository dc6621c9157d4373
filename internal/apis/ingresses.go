package apis

import (
	"cmp"
	"fmt"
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

// checkIngress returns the errors of an Ingress or an IngressClass, and nil for other kinds. They are the only stored-only kinds
// that are validated, because a machine's routes depend on them. report is the result of attachStoredOnlyObject.
func (d *decoder) checkIngress(n *yaml3.Node, h header, report Error) (errs []Error) {
	kind, version := spelling.Nearest(h.kind, []string{"Ingress", "IngressClass"}), networkingv1.SchemeGroupVersion
	if kind == "" || h.name == "" || !mayMeanGroup(h.apiVersion, version.Group) ||
		h.kind != kind && !strings.HasPrefix(h.apiVersion, version.Group) {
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
	case report.Reason == ReasonMalformed && report.Field == "": // it is too large, or has no JSON form
		add("", "Syntax", report.Detail)
	default:
		if errs = d.tree.decodeStrict(n, object); len(errs) == 0 {
			for _, e := range validateIngress(object) {
				add(e.Field, "Invalid", e.ErrorBody())
			}
		}
	}
	for i := range errs {
		errs[i].Kind = kind + "." + version.Group
	}
	return errs
}

// validateIngress defaults an Ingress or an IngressClass in place, and applies the rules of the API server.
func validateIngress(object runtime.Object) field.ErrorList {
	switch o := object.(type) {
	case *networkingv1.Ingress:
		o.Namespace = cmp.Or(o.Namespace, corev1.NamespaceDefault)
		delete(o.Annotations, "kubernetes.io/ingress.class") // an edit may make it differ from ingressClassName
		return validateAs(o, networkingapi.Convert_v1_Ingress_To_networking_Ingress, networkingvalidation.ValidateIngressCreate)
	case *networkingv1.IngressClass:
		o.Namespace = ""
		networkingapi.SetObjectDefaults_IngressClass(o)
		return validateAs(o, networkingapi.Convert_v1_IngressClass_To_networking_IngressClass, networkingvalidation.ValidateIngressClass)
	}
	return nil
}
