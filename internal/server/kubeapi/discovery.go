package kubeapi

import (
	"maps"
	"runtime"
	"slices"
	"strconv"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	utilversion "k8s.io/apimachinery/pkg/util/version"
	"k8s.io/apimachinery/pkg/version"
)

// discoveryDocuments returns the responses by path: the version, discovery and OpenAPI.
func discoveryDocuments(all []*kind, gitVersion string) map[string]any {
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
	byVersion, versions := map[schema.GroupVersion][]*kind{}, map[string][]string{}
	var names []string // clients resolve an ambiguous name to the first group
	for _, k := range all {
		if name := k.version.Group; byVersion[k.version] == nil && name != "" {
			if versions[name] == nil {
				names = append(names, name)
			}
			versions[name] = append(versions[name], k.version.Version)
		}
		byVersion[k.version] = append(byVersion[k.version], k)
	}
	for _, name := range names {
		g := metav1.APIGroup{TypeMeta: typeMeta("APIGroup"), Name: name}
		for _, v := range slices.Backward(slices.SortedFunc(slices.Values(versions[name]), version.CompareKubeAwareVersionStrings)) {
			g.Versions = append(g.Versions, metav1.GroupVersionForDiscovery{GroupVersion: name + "/" + v, Version: v})
		}
		g.PreferredVersion = g.Versions[0]
		out["/apis/"+name], groups.Groups = g, append(groups.Groups, g)
	}
	for groupVersion, list := range byVersion {
		resources := &metav1.APIResourceList{TypeMeta: typeMeta("APIResourceList"), GroupVersion: groupVersion.String()}
		prefix, paths, schemas := list[0].prefix(), map[string]any{}, map[string]any{}
		for _, k := range list {
			resources.APIResources = append(resources.APIResources, k.apiResources()...)
			paths[prefix+"/"+k.resource+"/{name}"], schemas[k.name] = k.openAPI()
		}
		out[prefix] = resources
		out["/openapi/v3"+prefix] = map[string]any{
			"openapi": "3.0.0", "info": map[string]string{"title": "nodelet", "version": gitVersion}, "paths": paths,
			"components": map[string]any{"schemas": schemas},
		}
		openAPI[prefix[1:]] = map[string]string{"serverRelativeURL": "/openapi/v3" + prefix}
	}
	return out
}

func (k *kind) apiResources() (out []metav1.APIResource) {
	for _, sub := range slices.Sorted(maps.Keys(k.verbs)) {
		r := metav1.APIResource{Name: resourcePath(k.resource, sub), Kind: k.name, Namespaced: !k.clusterScoped, Verbs: k.verbs[sub]}
		if sub == "" {
			r.SingularName, r.ShortNames = strings.ToLower(k.name), strings.Fields(k.shortNames)
		}
		if sub == "" && k.inAll {
			r.Categories = []string{"all"}
		}
		out = append(out, r)
	}
	return out
}

// openAPI declares server-side field validation instead of schemas. Otherwise kubectl apply and edit would fail before
// they send the request whose error explains what to do.
func (k *kind) openAPI() (path, definition map[string]any) {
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
