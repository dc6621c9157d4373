package kubeapi

import (
	"net/http"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"nodelet.dev/nodelet/internal/apis/rbac"
	"nodelet.dev/nodelet/internal/server/kubeapi/access"
)

// request is a parsed request.
type request struct {
	*http.Request
	user access.User
	// resource is zero for a path such as /version. kind is nil until the resource is found.
	resource                     schema.GroupVersionResource
	kind                         *kind
	namespace, name, subresource string
	// rest is the path after the subresource.
	rest string
}

// parseRequest parses /api/VERSION or /apis/GROUP/VERSION, followed by [/namespaces/NAMESPACE]/RESOURCE[/NAME[/SUBRESOURCE]].
func parseRequest(r *http.Request) request {
	q := request{Request: r, user: access.UserOf(r.Context())}
	parts := strings.Split(strings.Trim(r.URL.Path, "/"), "/")
	switch {
	case slices.Contains(parts, ""):
		return q
	case len(parts) > 2 && parts[0] == "api":
		q.resource.Version, parts = parts[1], parts[2:]
	case len(parts) > 3 && parts[0] == "apis":
		q.resource.Group, q.resource.Version, parts = parts[1], parts[2], parts[3:]
	default:
		return q
	}
	if len(parts) > 2 && parts[0] == "namespaces" {
		q.namespace, parts = parts[1], parts[2:]
	}
	if len(parts) > 3 {
		q.rest = "/" + strings.Join(parts[3:], "/")
	}
	parts = append(parts, "", "")
	q.resource.Resource, q.name, q.subresource = parts[0], parts[1], parts[2]
	return q
}

// fitsKind reports whether the path has the form that its kind requires.
func (q request) fitsKind() bool {
	switch {
	case q.kind == nil, q.rest != "" && q.subresource != "proxy":
		return false
	case q.kind.clusterScoped:
		return q.namespace == ""
	}
	return q.namespace != "" || q.name == ""
}

func (q request) verb() string {
	switch {
	case q.Method == http.MethodPost:
		return "create"
	case q.Method == http.MethodPut:
		return "update"
	case q.Method == http.MethodPatch, q.Method == http.MethodDelete:
		return strings.ToLower(q.Method)
	case q.Method != http.MethodGet:
		return strings.ToUpper(q.Method) // a method named list is not the verb
	case q.name != "", q.resource.Empty():
		return "get"
	case q.flag("watch"):
		return "watch"
	}
	return "list"
}

// flag parses a boolean parameter as the API server does.
func (q request) flag(name string) (set bool) {
	values := q.URL.Query()[name]
	_ = runtime.Convert_Slice_string_To_bool(&values, &set, nil) // it accepts any text
	return set
}

// attributes returns what the API server would pass to its authorizer.
func (q request) attributes() rbac.Request {
	if q.resource.Empty() {
		return rbac.Request{Verb: q.verb(), Path: q.URL.Path}
	}
	a := rbac.Request{
		Verb: q.verb(), Group: q.resource.Group, Resource: resourcePath(q.resource.Resource, q.subresource), Namespace: q.namespace, Name: q.name,
	}
	if a.Resource == "namespaces" && a.Namespace == "" { // a Role can grant access to its own Namespace
		a.Namespace = q.name
	}
	if selector, err := fields.ParseSelector(q.URL.Query().Get("fieldSelector")); err == nil && a.Name == "" {
		a.Name, _ = selector.RequiresExactMatch("metadata.name")
	}
	return a
}

// resourcePath returns a name such as pods or pods/log.
func resourcePath(resource, subresource string) string {
	return strings.TrimSuffix(resource+"/"+subresource, "/")
}
