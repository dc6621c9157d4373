package kubeapi

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	authorizationv1 "k8s.io/api/authorization/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/apis/rbac"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/server/kubeapi/access"
)

var (
	errReadOnly  = errors.New("nodelet's Kubernetes API is read-only")
	errNotServed = errors.New("nodelet does not serve this request")
	errViewOnly  = errors.New(
		"a credential from `nodelet kubeconfig --view` excludes Secrets, exec, attach, port forwarding and custom resources")
)

// authorize decides both requests and access reviews.
func authorize(user access.User, verb string, k *kind, subresource string) error {
	switch {
	case user.View && (k.id == apis.KindSecret || k.custom || isSession(subresource)):
		return errViewOnly
	case slices.Contains(k.verbs[subresource], verb):
		return nil
	case slices.Contains([]string{"create", "update", "patch", "delete", "deletecollection"}, verb):
		return errReadOnly
	}
	return errNotServed
}

// reviewDecoder decodes JSON and protobuf.
func reviewDecoder() runtime.Decoder {
	scheme := runtime.NewScheme()
	scheme.AddKnownTypes(authorizationv1.SchemeGroupVersion,
		&authorizationv1.SelfSubjectAccessReview{}, &authorizationv1.SelfSubjectRulesReview{})
	return serializer.NewCodecFactory(scheme).UniversalDeserializer()
}

// review serves kubectl auth can-i.
func (h *handler) review(w *response, q request) error {
	_ = w.control.SetReadDeadline(time.Now().Add(stallTimeout))
	body, err := io.ReadAll(io.LimitReader(q.Body, maxBody+1))
	switch {
	case err != nil:
		return apierrors.NewBadRequest(err.Error())
	case len(body) > maxBody:
		return apierrors.NewRequestEntityTooLargeError(fmt.Sprintf("limit is %d", maxBody))
	}
	want := q.kind.version.WithKind(q.kind.name)
	o, got, err := h.reviews.Decode(body, &want, nil)
	if err != nil || *got != want {
		return newStatusError(http.StatusBadRequest, "the body is not a %s", want.Kind)
	}
	st, err := h.currentState(q, false)
	if err != nil {
		return err
	}
	o.GetObjectKind().SetGroupVersionKind(want)
	switch o := o.(type) {
	case *authorizationv1.SelfSubjectAccessReview:
		o.Status = authorizationv1.SubjectAccessReviewStatus{Allowed: true}
		if err := st.reviewAccess(q.user, o.Spec); err != nil {
			o.Status = authorizationv1.SubjectAccessReviewStatus{Reason: err.Error()}
		}
	case *authorizationv1.SelfSubjectRulesReview:
		o.Status = st.rules(q.user, o.Spec.Namespace)
	}
	writeJSON(w, http.StatusCreated, o)
	return nil
}

func (s *state) reviewAccess(user access.User, spec authorizationv1.SelfSubjectAccessReviewSpec) error {
	if a := spec.NonResourceAttributes; a != nil && a.Verb == "get" &&
		(s.catalog.discovery[a.Path] != nil || isHealthPath(a.Path) || len(nodeSubresources(a.Path)) > 0) {
		return s.authorizePod(user, rbac.Request{Verb: a.Verb, Path: a.Path})
	}
	if a := spec.ResourceAttributes; a != nil {
		if k := s.catalog.find(schema.GroupVersionResource{Group: a.Group, Resource: a.Resource}); k != nil {
			return cmp.Or(authorize(user, a.Verb, k, a.Subresource), s.authorizePod(user, rbac.Request{
				Verb: a.Verb, Group: a.Group, Resource: resourcePath(a.Resource, a.Subresource), Namespace: a.Namespace, Name: a.Name,
			}))
		}
	}
	return errNotServed
}

func (s *state) rules(user access.User, namespace string) (out authorizationv1.SubjectRulesReviewStatus) {
	if user.Pod != "" {
		return s.podRules(user, namespace)
	}
	out.NonResourceRules = []authorizationv1.NonResourceRule{
		{Verbs: []string{"get"}, NonResourceURLs: []string{"/api", "/api/*", "/apis", "/apis/*", "/openapi/*", "/version"}},
	}
	for _, k := range s.catalog.kinds {
		for _, sub := range slices.Sorted(maps.Keys(k.verbs)) {
			verbs := slices.DeleteFunc(slices.Clone(k.verbs[sub]), func(verb string) bool { return authorize(user, verb, k, sub) != nil })
			if len(verbs) > 0 {
				out.ResourceRules = append(out.ResourceRules, authorizationv1.ResourceRule{
					Verbs: verbs, APIGroups: []string{k.version.Group}, Resources: []string{resourcePath(k.resource, sub)},
				})
			}
		}
	}
	return out
}

// refuseWrite returns an error that says how to make the change.
func (h *handler) refuseWrite(q request) error {
	advice := "put the object into a manifest and run `nodelet apply -f FILE`"
	if q.name != "" {
		o, err := h.get(q)
		switch {
		case err == nil:
			advice = adviceFor(q, o)
		case !apierrors.IsNotFound(err) || q.Method == http.MethodDelete:
			return err
		}
	} else if q.Method == http.MethodDelete {
		advice = "run `nodelet delete KIND/NAME`"
	}
	return newStatusError(http.StatusMethodNotAllowed, "%v: %s", errReadOnly, advice)
}

func adviceFor(q request, o objects.Object) string {
	flag := ""
	if q.namespace != "" {
		flag = " -n " + q.namespace
	}
	name := strings.ToLower(q.kind.name) + "/" + q.name
	origin, owner := pod.Origin(o), strings.ToLower(o.GetAnnotations()[apps.Annotation])
	from := name + " comes from " + origin
	if owner != "" {
		from = name + " belongs to " + owner + ", which comes from " + origin
	}
	switch {
	case q.kind.name == "Node":
		return "run `nodelet drain` or `nodelet undrain`; labels are the setting nodeLabels"
	case origin == "":
		return name + " is derived from the agent's state and has no manifest"
	case q.subresource == "ephemeralcontainers":
		return fmt.Sprintf("%s; run `nodelet debug %s%s --image IMAGE`", from, name, flag)
	case q.subresource == "token":
		return "tokens are issued only to pods; to log in to a dashboard, see `nodelet help kubectl`"
	case q.subresource == "eviction":
		return fmt.Sprintf("%s; run `nodelet stop %s%s`, or `nodelet drain` for all pods", from, name, flag)
	case q.Method == http.MethodDelete && o.GetAnnotations()[pod.SourceAnnotation] == "StatefulSet": // from a volumeClaimTemplate
		return fmt.Sprintf("%s belongs to a StatefulSet in %s; once no pod uses it, run `nodelet claims delete %s/%s`",
			name, origin, q.namespace, q.name)
	case strings.Contains(origin, "://"):
		return from + "; change the manifest at that URL"
	case q.Method == http.MethodDelete && q.kind.name == "Pod":
		return fmt.Sprintf("%s; run `nodelet delete %s%s`, or `nodelet restart %[2]s%[3]s`", from, name, flag)
	case q.Method == http.MethodDelete:
		return fmt.Sprintf("%s; run `nodelet delete %s%s`", from, cmp.Or(owner, name), flag)
	}
	advice := from + "; change the manifest and run `nodelet apply -f FILE`"
	if q.subresource == "" && slices.Contains([]string{"Deployment", "StatefulSet", "DaemonSet"}, q.kind.name) {
		advice += fmt.Sprintf(", or restart its pods with `nodelet restart %s%s`", name, flag)
	}
	return advice
}
