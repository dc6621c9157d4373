package kubeapi

import (
	"reflect"
	"strings"

	"k8s.io/apimachinery/pkg/runtime/schema"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
)

// catalog is the kinds that are served, and their discovery documents. It is immutable.
type catalog struct {
	version   string
	custom    []apis.Resource
	kinds     []*kind
	discovery map[string]any // by path
}

// newCatalog returns the built-in kinds and the custom ones. Of two resources with the same name, the first is served.
func newCatalog(custom []apis.Resource, version string) *catalog {
	c := &catalog{version: version, custom: custom, kinds: kinds()}
	taken := map[schema.GroupResource]bool{}
	for _, k := range c.kinds {
		taken[k.groupResource()] = true
	}
	builtin := apis.BuiltinResources()
	for i, r := range append(builtin, custom...) {
		if name := (schema.GroupResource{Group: r.Group, Resource: r.Plural}); !taken[name] {
			taken[name] = true
			c.kinds = append(c.kinds, storedOnlyKinds(r, i >= len(builtin))...)
		}
	}
	c.discovery = discoveryDocuments(c.kinds, version)
	return c
}

// storedOnlyKinds returns the kinds of a resource whose objects are stored but not reconciled.
func storedOnlyKinds(r apis.Resource, custom bool) (out []*kind) {
	for _, version := range r.Versions {
		out = append(out, group(schema.GroupVersion{Group: r.Group, Version: version}, &kind{
			id: r.String(), name: r.Kind, resource: r.Plural, shortNames: strings.Join(r.ShortNames, " "),
			clusterScoped: r.ClusterScoped, custom: custom,
		})...)
	}
	return out
}

// update returns the catalog for a snapshot's objects.
func (c *catalog) update(list []objects.Object) *catalog {
	if custom := customResources(list); !reflect.DeepEqual(custom, c.custom) {
		return newCatalog(custom, c.version)
	}
	return c
}

// customResources returns the resources that CRDs define, and guessed ones for custom objects without a CRD.
func customResources(list []objects.Object) (out []apis.Resource) {
	known := map[schema.GroupKind]bool{}
	for _, r := range apis.BuiltinResources() {
		known[r.GroupKind] = true
	}
	storedOnly := objects.OfType[*apis.StoredOnlyObject](list)
	for _, o := range storedOnly {
		if r := o.Defines; r != nil && !known[r.GroupKind] {
			known[r.GroupKind], out = true, append(out, *r)
		}
	}
	for _, o := range storedOnly {
		if !known[o.GroupKind()] {
			known[o.GroupKind()], out = true, append(out, apis.GuessResource(o.GroupVersionKind()))
		}
	}
	return out
}

// find returns the kind of a resource, or nil. An empty version matches any.
func (c *catalog) find(resource schema.GroupVersionResource) *kind {
	for _, k := range c.kinds {
		if k.groupResource() == resource.GroupResource() && (resource.Version == "" || k.version.Version == resource.Version) {
			return k
		}
	}
	return nil
}
