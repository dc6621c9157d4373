package kubeapi

import (
	"context"
	"fmt"
	"slices"
	"strings"

	authorizationv1 "k8s.io/api/authorization/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/apis/rbac"
	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/server"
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
	} else if s.allowsKubeletPath(user, a) || !isPodsPath(a.Path) && s.policy.Allows(user.Account, a) {
		return nil
	}
	target := fmt.Sprintf("resource %q in API group %q at the cluster scope", a.Resource, a.Group)
	if isPodsPath(a.Path) { // a rule for all non-resource URLs must not reveal the specs of pods
		target = `resource "nodes/pods" or "nodes/proxy" in API group "" at the cluster scope`
	} else if a.Path != "" {
		target = fmt.Sprintf("path %q", a.Path)
	} else if a.Namespace != "" {
		target = fmt.Sprintf("resource %q in API group %q in the namespace %q", a.Resource, a.Group, a.Namespace)
	}
	return apierrors.NewForbidden(schema.GroupResource{Group: a.Group, Resource: a.Resource}, a.Name,
		fmt.Errorf("user %q cannot %s %s%s", rbac.UserName(user.Account), a.Verb, target, why))
}

// whileAuthorized returns a context for a stream, which is canceled when RBAC no longer allows the request, or when the
// rules cannot be read.
func (h *handler) whileAuthorized(q request) (_ context.Context, stop func()) {
	if q.user.Pod == "" {
		return q.Context(), func() {}
	}
	attributes := q.attributes()
	return host.While(q.Context(), func(ctx context.Context) bool {
		st, err := h.store.state(ctx, watchBatchInterval, bookmarkPeriod)
		if err != nil || st.authorizePod(q.user, attributes) != nil {
			return false
		}
		select {
		case <-st.StateChanged:
		case <-ctx.Done():
		}
		return host.Sleep(ctx, watchBatchInterval)
	})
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
		slices.Contains([]string{"api", "apis", "openapi", "version", "healthz", "livez", "readyz"}, server.FirstSegment(a.Path))
}

// allowsKubeletPath applies the kubelet's rules to its paths.
func (s *state) allowsKubeletPath(user access.User, a rbac.Request) bool {
	return slices.ContainsFunc(nodeSubresources(a.Path), func(subresource string) bool {
		return slices.ContainsFunc(s.list("Node"), func(node objects.Object) bool {
			return s.policy.Allows(user.Account, rbac.Request{Verb: a.Verb, Resource: "nodes/" + subresource, Name: node.GetName()})
		})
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
