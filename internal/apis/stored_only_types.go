package apis

import (
	"encoding/json"
	"maps"
	"sync" //nolint:depguard // OnceValue only defers a constant

	admissionv1 "k8s.io/api/admissionregistration/v1"
	autoscalingv1 "k8s.io/api/autoscaling/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	certificatesv1 "k8s.io/api/certificates/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	flowcontrolv1 "k8s.io/api/flowcontrol/v1"
	networkingv1 "k8s.io/api/networking/v1"
	nodev1 "k8s.io/api/node/v1"
	policyv1 "k8s.io/api/policy/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	storagev1 "k8s.io/api/storage/v1"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	utilruntime "k8s.io/apimachinery/pkg/util/runtime"
	apiregistrationv1 "k8s.io/kube-aggregator/pkg/apis/apiregistration/v1"
	kjson "sigs.k8s.io/json"
)

// builtinTypes has the Go types of BuiltinResources.
//
//nolint:gochecknoglobals // read-only; most commands never need it
var builtinTypes = sync.OnceValue(func() *runtime.Scheme {
	scheme, groups := runtime.NewScheme(), runtime.NewSchemeBuilder(
		admissionv1.AddToScheme, apiextensionsv1.AddToScheme, apiregistrationv1.AddToScheme, autoscalingv1.AddToScheme,
		autoscalingv2.AddToScheme, certificatesv1.AddToScheme, coordinationv1.AddToScheme, corev1.AddToScheme, flowcontrolv1.AddToScheme,
		networkingv1.AddToScheme, nodev1.AddToScheme, policyv1.AddToScheme, rbacv1.AddToScheme, storagev1.AddToScheme)
	utilruntime.Must(groups.AddToScheme(scheme))
	return scheme
})

// newBuiltin returns an empty object of a kind and version of BuiltinResources.
func newBuiltin(kind schema.GroupVersionKind) runtime.Object {
	object, err := builtinTypes().New(kind)
	utilruntime.Must(err)
	return object
}

// whyUndecodable returns a value for StoredOnlyObject.Unservable. It tries each version, because the API serves the same
// fields in all of them.
func (o *StoredOnlyObject) whyUndecodable() string {
	r, builtin := BuiltinResource(o.GroupKind())
	if !builtin {
		return ""
	}
	fields := maps.Clone(o.Fields)
	delete(fields, "status") // the status of a manifest is not served
	body, err := json.Marshal(fields)
	for i := 0; err == nil && i < len(r.Versions); i++ {
		err = kjson.UnmarshalCaseSensitivePreserveInts(body, newBuiltin(r.WithVersion(r.Versions[i])))
	}
	if err != nil {
		return "clients could not decode it: " + err.Error()
	}
	return ""
}
