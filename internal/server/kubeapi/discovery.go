package kubeapi

import (
	"maps"
	"runtime"
	"slices"
	"strconv"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	utilversion "k8s.io/apimachinery/pkg/util/version"
	"k8s.io/apimachinery/pkg/version"
)

// documents returns the constant responses by path: the version, discovery and OpenAPI.
func documents(all []*kind, gitVersion string) map[string]any {
	v := utilversion.MustParseGeneric(gitVersion)
	typeMeta := func(kind string) metav1.TypeMeta { return metav1.TypeMeta{APIVersion: "v1", Kind: kind} }
	groups, openAPI := &metav1.APIGroupList{TypeMeta: typeMeta("APIGroupList")}, map[string]any{}
	out := map[string]any{
		"/version": version.Info{
			Major: strconv.Itoa(int(v.Major())), Minor: strconv.Itoa(int(v.Minor())), GitVersion: gitVersion,
			GoVersion: runtime.Version(), Compiler: runtime.Compiler, Platform: runtime.GOOS + "/" + runtime.GOARCH,
		},
		"/api":        metav1.APIVersions{TypeMeta: typeMeta("APIVersions"), Versions: []string{"v1"}},
		"/apis":       groups,
		"/openapi/v3": map[string]any{"paths": openAPI},
	}
	var resources *metav1.APIResourceList
	var paths, schemas map[string]any
	for _, k := range all { // ordered by group
		if prefix := k.prefix(); out[prefix] == nil {
			resources = &metav1.APIResourceList{TypeMeta: typeMeta("APIResourceList"), GroupVersion: k.version.String()}
			out[prefix], paths, schemas = resources, map[string]any{}, map[string]any{}
			out["/openapi/v3"+prefix] = map[string]any{
				"openapi": "3.0.0", "info": map[string]string{"title": "nodelet", "version": gitVersion}, "paths": paths,
				"components": map[string]any{"schemas": schemas},
			}
			openAPI[prefix[1:]] = map[string]string{"serverRelativeURL": "/openapi/v3" + prefix}
			if name := k.version.Group; name != "" {
				only := []metav1.GroupVersionForDiscovery{{GroupVersion: k.version.String(), Version: k.version.Version}}
				g := metav1.APIGroup{TypeMeta: typeMeta("APIGroup"), Name: name, Versions: only, PreferredVersion: only[0]}
				out["/apis/"+name], groups.Groups = g, append(groups.Groups, g)
			}
		}
		resources.APIResources = append(resources.APIResources, k.apiResources()...)
		paths[k.prefix()+"/"+k.resource+"/{name}"], schemas[k.name] = k.openAPI()
	}
	return out
}

func (k *kind) apiResources() (out []metav1.APIResource) {
	for _, sub := range slices.Sorted(maps.Keys(k.verbs)) {
		r := metav1.APIResource{Name: k.path(sub), Kind: k.name, Namespaced: !k.clusterScoped, Verbs: k.verbs[sub]}
		if sub == "" {
			r.SingularName, r.ShortNames = strings.ToLower(k.name), strings.Fields(k.short)
		}
		if sub == "" && k.all {
			r.Categories = []string{"all"}
		}
		out = append(out, r)
	}
	return out
}

// path returns a name such as pods or pods/log.
func (k *kind) path(subresource string) string {
	return strings.TrimSuffix(k.resource+"/"+subresource, "/")
}

// openAPI declares server-side field validation instead of schemas. Otherwise kubectl apply and edit would fail before
// they send the request whose error explains what to do.
func (k *kind) openAPI() (path, schema map[string]any) {
	const extension = "x-kubernetes-group-version-kind"
	gvk := metav1.GroupVersionKind(k.version.WithKind(k.name))
	patch := map[string]any{
		extension: gvk, "parameters": []map[string]string{{"name": "fieldValidation", "in": "query"}},
		"requestBody": map[string]any{"content": map[string]any{}},
	}
	return map[string]any{"patch": patch}, map[string]any{
		extension: []any{gvk}, "type": "object", "description": "nodelet serves no schemas; see `nodelet explain-support`.",
	}
}
