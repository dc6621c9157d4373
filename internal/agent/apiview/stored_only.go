package apiview

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
)

// addStoredOnly adds the objects that nodelet does not run, with the statuses that their clients wait for.
func (p *projection) addStoredOnly() {
	all := objects.OfType[*apis.StoredOnlyObject](p.StoredOnly)
	clusterScoped := map[schema.GroupKind]bool{}
	for _, o := range all {
		if r := o.Defines; r != nil {
			_, builtin := apis.BuiltinResource(r.GroupKind)
			clusterScoped[r.GroupKind] = r.ClusterScoped && !builtin
		}
	}
	for _, o := range all {
		if o.Unservable != "" {
			continue
		}
		if o = objects.Copy(o); clusterScoped[o.GroupKind()] {
			o.Namespace = ""
		}
		if o.DefaultedSpec != nil {
			o.Fields = map[string]json.RawMessage{"spec": o.DefaultedSpec}
		}
		p.add(o.APIVersion, o.Kind, o)
		m := p.historyOf(o.UID)
		if o.Fields["spec"] != nil { // controllers skip updates that keep the generation
			if old, _ := m.spec.(json.RawMessage); !bytes.Equal(old, o.Fields["spec"]) {
				m.generation++
			}
			m.spec, o.Generation = o.Fields["spec"], m.generation
		}
		if status := p.storedOnlyStatus(o); status != nil {
			o.Fields = maps.Clone(o.Fields)
			o.Fields["status"] = status
		}
	}
}

func (p *projection) storedOnlyStatus(o *apis.StoredOnlyObject) (status json.RawMessage) {
	switch r := o.Defines; {
	case apis.KindOf(o) == apis.KindIngress: // a controller copies this from its Service, and retries while they differ
		status, _ = json.Marshal(corev1.ServiceStatus{LoadBalancer: p.loadBalancer()}) // API types always encode
	case r != nil: // the names are DNS labels, so %q is JSON
		status = fmt.Appendf(nil, `{"acceptedNames":{"kind":%q,"plural":%q},"storedVersions":[%q],"conditions":[`+
			`{"type":"NamesAccepted","status":"True"},{"type":"Established","status":"True"}]}`, r.Kind, r.Plural, r.Versions[0])
	}
	return status
}
