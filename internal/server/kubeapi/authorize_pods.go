package kubeapi

import (
	"fmt"
	"slices"
	"strings"

	authorizationv1 "k8s.io/api/authorization/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/apis/rbac"
	"nodelet.dev/nodelet/internal/server/kubeapi/access"
)

// authorizePod applies RBAC to a request or access review made with a pod's ServiceAccount token. It allows everything
// for other users.
func (s *state) authorizePod(user access.User, a rbac.Request) error {
	if user.Pod == "" || isPublic(a) {
		return nil
	}
	_, subresource, _ := strings.Cut(a.Resource, "/")
	why := ""
	if !isRead(a.Verb) || isSession(subresource) {
		why = ": on nodelet, a token allows only get, list and watch"
	} else if s.policy.Allows(user.Account, a) || s.allowsKubeletPath(user, a) {
		return nil
	}
	target := fmt.Sprintf("resource %q in API group %q at the cluster scope", a.Resource, a.Group)
	if a.Path != "" {
		target = fmt.Sprintf("path %q", a.Path)
	} else if a.Namespace != "" {
		target = fmt.Sprintf("resource %q in API group %q in the namespace %q", a.Resource, a.Group, a.Namespace)
	}
	return apierrors.NewForbidden(schema.GroupResource{Group: a.Group, Resource: a.Resource}, a.Name,
		fmt.Errorf("user %q cannot %s %s%s", rbac.UserName(user.Account), a.Verb, target, why))
}

func isRead(verb string) bool { return verb == "get" || verb == "list" || verb == "watch" }

// isSession reports whether a subresource gives access to the processes or the network of a pod.
func isSession(subresource string) bool {
	return subresource == "exec" || subresource == "attach" || subresource == "portforward"
}

// isPublic reports whether a cluster's default bindings allow a request to every authenticated user.
func isPublic(a rbac.Request) bool {
	if a.Path == "" {
		return a.Verb == "create" && a.Group == authorizationv1.GroupName &&
			(a.Resource == "selfsubjectaccessreviews" || a.Resource == "selfsubjectrulesreviews")
	}
	return a.Verb == "get" &&
		slices.Contains([]string{"api", "apis", "openapi", "version", "healthz", "livez", "readyz"}, firstSegment(a.Path))
}

// allowsKubeletPath applies the kubelet's rule to its paths: /metrics needs nodes/metrics, and /stats needs nodes/stats.
func (s *state) allowsKubeletPath(user access.User, a rbac.Request) bool {
	return isMetricsPath(a.Path) && slices.ContainsFunc(s.list("Node"), func(node objects.Object) bool {
		return s.policy.Allows(user.Account, rbac.Request{Verb: a.Verb, Resource: "nodes/" + firstSegment(a.Path), Name: node.GetName()})
	})
}

// podRules returns the rules of a pod's account in a namespace, reduced to the verbs that a token allows.
func (s *state) podRules(user access.User, namespace string) (out authorizationv1.SubjectRulesReviewStatus) {
	for _, r := range s.policy.Rules(user.Account, namespace) {
		verbs := slices.DeleteFunc([]string{"get", "list", "watch"}, func(verb string) bool {
			return !slices.Contains(r.Verbs, verb) && !slices.Contains(r.Verbs, rbacv1.VerbAll)
		})
		switch {
		case len(verbs) == 0:
		case len(r.NonResourceURLs) > 0:
			out.NonResourceRules = append(out.NonResourceRules, authorizationv1.NonResourceRule{Verbs: verbs, NonResourceURLs: r.NonResourceURLs})
		default:
			out.ResourceRules = append(out.ResourceRules, authorizationv1.ResourceRule{
				Verbs: verbs, APIGroups: r.APIGroups, Resources: r.Resources, ResourceNames: r.ResourceNames,
			})
		}
	}
	return out
}
