package kubeletapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/server"
)

// The default cache periods of decisions, as in the kubelet.
const (
	defaultAllowTTL = 5 * time.Minute
	defaultDenyTTL  = 30 * time.Second
)

// recheckPeriod is how often an open request is checked again. Cached decisions apply.
const recheckPeriod = 5 * time.Second

// mastersGroup bypasses authorization, as in the API server.
const mastersGroup = "system:masters"

// authFilter authenticates and authorizes each request, for as long as it is open.
type authFilter struct {
	next          http.Handler
	authenticator *authenticator
	authorizer    *authorizer
	recheckPeriod time.Duration
}

// check returns the user of a request, and an error unless that user may make it.
func (f *authFilter) check(r *http.Request) (authenticationv1.UserInfo, error) {
	user, err := f.authenticator.authenticate(r)
	if err != nil {
		return user, err
	}
	return user, f.authorizer.authorize(r.Context(), user, r)
}

// whileAllowed returns a context that is canceled once a new request like r would be refused. An outage of the API
// server is no refusal.
func (f *authFilter) whileAllowed(r *http.Request) (_ context.Context, stop func()) {
	r = r.Clone(r.Context()) // the handler may modify the original
	return host.While(r.Context(), func(ctx context.Context) bool {
		if !host.Sleep(ctx, f.recheckPeriod) {
			return false
		}
		_, err := f.check(r.WithContext(ctx))
		_, refused := errors.AsType[*agentapi.StatusError](err)
		if refused {
			klog.InfoS("Closing a stream whose access has ended", "path", r.URL.Path, "from", r.RemoteAddr, "err", err)
		}
		return !refused
	})
}

// ServeHTTP implements [http.Handler].
func (f *authFilter) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	user, err := f.check(r)
	if err == nil {
		ctx, stop := f.whileAllowed(r)
		defer stop()
		f.next.ServeHTTP(w, r.WithContext(server.WithUser(ctx, user.Username)))
		return
	}
	code := http.StatusServiceUnavailable // the API server is unreachable
	if refusal, ok := errors.AsType[*agentapi.StatusError](err); ok {
		code = refusal.Code
	}
	klog.V(2).InfoS("Refused a request", "method", r.Method, "path", r.URL.Path, "from", r.RemoteAddr, "code", code, "err", err)
	http.Error(w, err.Error(), code)
}

// authorizer authorizes requests with SubjectAccessReviews.
type authorizer struct {
	node string
	reviewCache[authorizationv1.SubjectAccessReviewSpec, bool]
}

func newAuthorizer(o Options) *authorizer {
	a := &authorizer{node: o.NodeInfo.Name}
	c := o.Config.Load().Authorization.Webhook
	allowTTL, denyTTL := durationOr(c.CacheAuthorizedTTL, defaultAllowTTL), durationOr(c.CacheUnauthorizedTTL, defaultDenyTTL)
	a.reviewCache = newReviewCache(func(ctx context.Context, spec authorizationv1.SubjectAccessReviewSpec) (bool, time.Duration, error) {
		var review authorizationv1.SubjectAccessReview // decoding into the request would write to the cached user's groups
		err := o.Cluster.Authorization.Post().Resource("subjectaccessreviews").
			Body(&authorizationv1.SubjectAccessReview{Spec: spec}).Do(ctx).Into(&review)
		if err != nil {
			return false, 0, fmt.Errorf("cannot create a SubjectAccessReview for user %q: %w", spec.User, err)
		}
		if review.Status.Allowed {
			return true, allowTTL, nil
		}
		return false, denyTTL, nil
	})
	return a
}

func durationOr(configured *metav1.Duration, standard time.Duration) time.Duration {
	if configured != nil {
		return configured.Duration
	}
	return standard
}

// authorize returns nil when the user may make the request.
func (a *authorizer) authorize(ctx context.Context, user authenticationv1.UserInfo, r *http.Request) error {
	if slices.Contains(user.Groups, mastersGroup) {
		return nil
	}
	verb, subresources := attributesOf(r)
	if verb == "" {
		return agentapi.NewStatusError(http.StatusMethodNotAllowed, "method %s is not served", r.Method)
	}
	var reviewErr error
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
		allowed, err := a.get(ctx, spec)
		if allowed {
			return nil
		}
		reviewErr = errors.Join(reviewErr, err)
	}
	if reviewErr != nil {
		return reviewErr
	}
	return agentapi.NewStatusError(http.StatusForbidden,
		"user %q cannot %s nodes/%s of node %q: grant it by a ClusterRole with verb %[2]s on nodes/%[3]s",
		user.Username, verb, subresources[0], a.node)
}

// attributesOf returns a request's API verb, or "" for an unsupported method, and the node subresources of which the
// user needs any one.
func attributesOf(r *http.Request) (verb string, subresources []string) {
	verb = map[string]string{
		http.MethodGet: "get", http.MethodPost: "create", http.MethodPut: "update", http.MethodPatch: "patch", http.MethodDelete: "delete",
	}[r.Method]
	const proxy = "proxy"
	switch first := server.FirstSegment(r.URL.Path); first {
	case "stats", "metrics":
		return verb, []string{first}
	case "logs":
		return verb, []string{"log"}
	case "pods", "runningpods":
		return verb, []string{"pods", proxy}
	case "healthz", "configz":
		return verb, []string{first, proxy}
	}
	return verb, []string{proxy}
}
