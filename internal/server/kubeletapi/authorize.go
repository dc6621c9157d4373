package kubeletapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/server"
)

// The default cache periods of decisions, as in the kubelet.
const (
	allowedFor = 5 * time.Minute
	refusedFor = 30 * time.Second
)

// mastersGroup may do everything, in every cluster.
const mastersGroup = "system:masters"

// guard lets only those through whom the cluster knows and allows what they ask for.
type guard struct {
	next          http.Handler
	authenticator *authenticator
	authorizer    *authorizer
}

// ServeHTTP implements [http.Handler].
func (g *guard) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	user, err := g.authenticator.authenticate(r)
	if err == nil {
		err = g.authorizer.authorize(r.Context(), user, r)
	}
	if err == nil {
		g.next.ServeHTTP(w, r.WithContext(server.WithUser(r.Context(), user.Username)))
		return
	}
	code := http.StatusServiceUnavailable // the cluster did not answer
	if refusal, ok := errors.AsType[*agentapi.StatusError](err); ok {
		code = refusal.Code
	}
	klog.V(2).InfoS("Refused a request", "method", r.Method, "path", r.URL.Path, "from", r.RemoteAddr, "code", code, "err", err)
	http.Error(w, err.Error(), code)
}

// authorizer asks the cluster what users may do with this node.
type authorizer struct {
	node string
	reviews[authorizationv1.SubjectAccessReviewSpec, bool]
}

func newAuthorizer(o Options) *authorizer {
	a := &authorizer{node: o.Facts.Name}
	c := o.Config.Load().Authorization.Webhook
	allowed, refused := durationOr(c.CacheAuthorizedTTL, allowedFor), durationOr(c.CacheUnauthorizedTTL, refusedFor)
	a.reviews = newReviews(func(ctx context.Context, spec authorizationv1.SubjectAccessReviewSpec) (bool, time.Duration, error) {
		var review authorizationv1.SubjectAccessReview // decoding into the request would write to the cached user's groups
		err := o.Cluster.Authorization.Post().Resource("subjectaccessreviews").
			Body(&authorizationv1.SubjectAccessReview{Spec: spec}).Do(ctx).Into(&review)
		if err != nil {
			return false, 0, fmt.Errorf("cannot ask the cluster whether user %q is allowed this: %w", spec.User, err)
		}
		if review.Status.Allowed {
			return true, allowed, nil
		}
		return false, refused, nil
	})
	return a
}

func durationOr(configured *metav1.Duration, standard time.Duration) time.Duration {
	if configured != nil {
		return configured.Duration
	}
	return standard
}

func firstSegment(r *http.Request) string {
	first, _, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	return first
}

// authorize returns nil when the user may make the request.
func (a *authorizer) authorize(ctx context.Context, user authenticationv1.UserInfo, r *http.Request) error {
	if slices.Contains(user.Groups, mastersGroup) {
		return nil
	}
	verb, subresources := attributesOf(r)
	if verb == "" {
		return agentapi.Refuse(http.StatusMethodNotAllowed, "method %s is not served", r.Method)
	}
	var unknown error
	for _, subresource := range subresources {
		spec := authorizationv1.SubjectAccessReviewSpec{
			User: user.Username, UID: user.UID, Groups: user.Groups, Extra: map[string]authorizationv1.ExtraValue{},
			ResourceAttributes: &authorizationv1.ResourceAttributes{
				Verb: verb, Version: "v1", Resource: "nodes", Subresource: subresource, Name: a.node,
			},
		}
		for key, values := range user.Extra {
			spec.Extra[key] = authorizationv1.ExtraValue(values)
		}
		allowed, err := a.ask(ctx, spec)
		if allowed {
			return nil
		}
		unknown = errors.Join(unknown, err)
	}
	if unknown != nil {
		return unknown
	}
	return agentapi.Refuse(http.StatusForbidden,
		"user %q cannot %s nodes/%s of node %q: grant it by a ClusterRole with verb %[2]s on nodes/%[3]s",
		user.Username, verb, subresources[0], a.node)
}

// attributesOf returns the verb of a request in the words of the API, empty for one that is not served, and the
// subresources of the node that it is about: one of them has to be allowed.
func attributesOf(r *http.Request) (verb string, subresources []string) {
	verb = map[string]string{
		http.MethodGet: "get", http.MethodPost: "create", http.MethodPut: "update", http.MethodPatch: "patch", http.MethodDelete: "delete",
	}[r.Method]
	const anything = "proxy"
	switch first := firstSegment(r); first {
	case "stats", "metrics":
		return verb, []string{first}
	case "logs":
		return verb, []string{"log"}
	case "pods", "runningpods":
		return verb, []string{"pods", anything}
	case "healthz", "configz":
		return verb, []string{first, anything}
	}
	return verb, []string{anything}
}
