package fakeapi

import (
	"net/url"

	certificatesv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
)

// filter selects the objects of a list or watch.
type filter struct {
	namespace string // empty for all
	labels    labels.Selector
	fields    fields.Selector
}

func parseFilter(k kind, namespace string, query url.Values) (filter, error) {
	f := filter{namespace: namespace}
	var err error
	if f.labels, err = labels.Parse(query.Get("labelSelector")); err != nil {
		return f, apierrors.NewBadRequest(err.Error())
	}
	if f.fields, err = fields.ParseSelector(query.Get("fieldSelector")); err != nil {
		return f, apierrors.NewBadRequest(err.Error())
	}
	for _, r := range f.fields.Requirements() {
		switch {
		case r.Field == "metadata.name", r.Field == "metadata.namespace" && k.namespaced:
		case k.Kind == "Pod" && (r.Field == "spec.nodeName" || r.Field == "status.phase"):
		case k.Kind == "ClusterTrustBundle" && r.Field == "spec.signerName":
		default:
			return f, apierrors.NewBadRequest("field label not supported: " + r.Field)
		}
	}
	return f, nil
}

func (f filter) matches(o Object) bool {
	if o == nil || f.namespace != "" && o.GetNamespace() != f.namespace {
		return false
	}
	set := fields.Set{"metadata.name": o.GetName(), "metadata.namespace": o.GetNamespace()}
	if p, ok := o.(*corev1.Pod); ok {
		set["spec.nodeName"], set["status.phase"] = p.Spec.NodeName, string(p.Status.Phase)
	}
	if b, ok := o.(*certificatesv1.ClusterTrustBundle); ok {
		set["spec.signerName"] = b.Spec.SignerName
	}
	return (f.labels == nil || f.labels.Matches(labels.Set(o.GetLabels()))) && (f.fields == nil || f.fields.Matches(set))
}
