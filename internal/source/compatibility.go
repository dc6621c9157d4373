package source

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/apis/rbac"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
)

// CompatibilityWarnings returns a warning for each object that behaves differently here than in a cluster, given the other objects
// and the setting podAPIAccess.
func CompatibilityWarnings(all []objects.Object, podAPIAccess bool) []objects.Problem {
	c := newCompatChecker(func() []objects.Object { return all }, podAPIAccess)
	return slices.SortedFunc(maps.Values(c.differences), compareProblems)
}

// compatChecker tracks the objects that behave differently than in a cluster. The zero value reports nothing.
type compatChecker struct {
	policy         rbac.Policy
	kinds          map[string]bool // built in, or defined by a CustomResourceDefinition
	accounts       map[types.NamespacedName]*corev1.ServiceAccount
	ingressClasses []string
	schemas        Schemas
	podAPIAccess   bool

	all         func() []objects.Object
	differences map[objects.Object]objects.Problem
	hazards     map[objects.Object][]Hazard
	// dependents are the objects whose warning depends on the pods of other objects.
	dependents map[objects.Object]bool
}

func newCompatChecker(all func() []objects.Object, podAPIAccess bool) compatChecker {
	list := all()
	c := compatChecker{
		all: all, podAPIAccess: podAPIAccess, policy: rbac.New(list), schemas: SchemasOf(list), kinds: map[string]bool{},
		accounts: map[types.NamespacedName]*corev1.ServiceAccount{}, differences: map[objects.Object]objects.Problem{},
		hazards: map[objects.Object][]Hazard{}, dependents: map[objects.Object]bool{},
	}
	for _, b := range apis.BuiltinResources() {
		c.kinds[b.String()] = true
	}
	for _, o := range objects.OfType[*apis.StoredOnlyObject](list) {
		switch account, _ := o.Typed.(*corev1.ServiceAccount); {
		case account != nil:
			c.accounts[pod.KeyOf(o)] = account
		case o.Defines != nil:
			c.kinds[o.Defines.String()] = true
		case apis.KindOf(o) == apis.KindIngressClass:
			c.ingressClasses = append(c.ingressClasses, o.Name)
		}
	}
	c.update(nil, list)
	return c
}

// update rechecks changed objects. A change to a stored-only object needs a new compatChecker instead.
func (c compatChecker) update(removed, added []objects.Object) {
	if c.all == nil || len(removed)+len(added) == 0 {
		return
	}
	for _, o := range removed {
		delete(c.differences, o)
		delete(c.hazards, o)
		delete(c.dependents, o)
	}
	groups := sync.OnceValue(func() []podGroup { return podGroups(c.all()) })
	users := sync.OnceValue(func() usersByClaim { return claimUsersOf(groups()) })
	for _, o := range slices.AppendSeq(slices.Clip(added), maps.Keys(c.dependents)) {
		delete(c.differences, o)
		c.hazards[o] = hazardsOf(o, func() usersByClaim {
			c.dependents[o] = true
			return users()
		})
		if len(c.hazards[o]) == 0 {
			delete(c.hazards, o)
		}
		if p, found := c.withheldProblem(o); found {
			c.differences[o] = p
			continue
		}
		difference := c.difference(o, func() []podGroup {
			c.dependents[o] = true
			return groups()
		})
		reason := apis.ReasonNeedsCluster
		if stored, ok := o.(*apis.StoredOnlyObject); ok && stored.Unservable != "" {
			reason, difference = apis.ReasonMalformed, "not served, because "+stored.Unservable
		}
		if difference != "" {
			kind, _, _ := strings.Cut(apis.KindOf(o), ".")
			origin, i := pod.Origin(o), id{Kind: kind, NamespacedName: pod.KeyOf(o)}
			c.differences[o] = objects.Problem{
				Origin: origin, Reason: reason, Message: printable.Line(fmt.Sprintf("%s: %s: %s", origin, i, difference)),
				Subject: i.String(), Detail: difference,
			}
		}
	}
}

// withheldProblem returns the problem of an object that is in force, but does not have its effect because of a value that apply refuses.
func (c compatChecker) withheldProblem(o objects.Object) (p objects.Problem, found bool) {
	var detail string
	switch o := o.(type) {
	case *apis.StoredOnlyObject:
		if why := o.WhyInvalidPolicy(); why != "" {
			p.Kind, p.Reason, detail = o.Kind, objects.ReasonInvalidPolicy, "not enforced, because "+why
		} else if unknown := c.schemas.UnknownFields(o); len(unknown) > 0 {
			p.Kind, p.Reason, detail = o.Kind, objects.ReasonUnknownCustomField, DescribeUnknownFields(unknown)
		}
	case *corev1.Service:
		if p.Field = o.Annotations[pod.UnpublishedAnnotation]; p.Field != "" {
			p.Kind, p.Reason = apis.KindService, objects.ReasonUnpublished
			detail = "not published on the machine, because " + p.Field + " is not supported; " + apis.BalancerAddressAdvice
		}
	}
	if detail == "" {
		return p, false
	}
	p.Origin, p.Object = pod.Origin(o), pod.KeyOf(o)
	p.Message = printable.Line(fmt.Sprintf("%s: %s: %s", p.Origin, id{Kind: p.Kind, NamespacedName: p.Object}, detail))
	return p, true
}

// warnings returns the merged warnings. The limit applies afterwards, so that many objects of one kind do not displace the others.
func (c compatChecker) warnings() []objects.Problem {
	warnings := objects.MergeProblems(slices.SortedFunc(maps.Values(c.differences), compareProblems))
	if more := len(warnings) - problemsMax; more > 1 {
		warnings = warnings[:problemsMax+1]
		warnings[problemsMax].Message = fmt.Sprintf("%d more warnings about objects that behave differently than in a cluster", more)
	}
	return warnings
}

// hazardProblems returns the first problemsMax hazards as problems.
func (c compatChecker) hazardProblems() (problems []objects.Problem) {
	for _, hazards := range c.hazards {
		for _, h := range hazards {
			problems = append(problems, h.problem())
		}
	}
	slices.SortFunc(problems, compareProblems)
	return problems[:min(len(problems), problemsMax)]
}

// difference describes how an object behaves differently, or returns "". It calls groups only if the result depends on
// other objects' pods.
func (c compatChecker) difference(o objects.Object, groups func() []podGroup) string {
	if g := podGroupOf(o); g.template != nil {
		both := []string{c.accountDifference(o.GetNamespace(), &g.template.Spec), g.affinityDifference(groups)}
		return strings.Join(slices.DeleteFunc(both, func(s string) bool { return s == "" }), "; ")
	}
	p, isStoredOnly := o.(*apis.StoredOnlyObject)
	switch kind := apis.KindOf(o); {
	case isEmptyTokenSecret(o):
		return "gets no token, because tokens are issued only to pods; to log in to a dashboard, see nodelet help kubectl"
	case !isStoredOnly || !apis.CanWorkStandalone(p.GroupKind()):
	case kind == apis.KindIngress && !c.hasClass(p):
		return "not served, because no IngressClass is installed for it; see nodelet help ingress"
	case !c.kinds[kind]:
		return "no CustomResourceDefinition defines " + kind + "; install it with its controller, or remove the object; " +
			"a controller that writes objects needs a cluster"
	}
	return ""
}

// isEmptyTokenSecret reports whether an object is a Secret to which a cluster would add a ServiceAccount's token.
func isEmptyTokenSecret(o objects.Object) bool {
	s, isSecret := o.(*corev1.Secret)
	return isSecret && s.Type == corev1.SecretTypeServiceAccountToken &&
		len(s.Data[corev1.ServiceAccountTokenKey]) == 0 && s.StringData[corev1.ServiceAccountTokenKey] == ""
}

func (c compatChecker) hasClass(ingress *apis.StoredOnlyObject) bool {
	var spec struct {
		Class string `json:"ingressClassName"`
	}
	_ = json.Unmarshal(ingress.Fields["spec"], &spec) // an Ingress without a class name matches any IngressClass
	return slices.ContainsFunc(c.ingressClasses, func(name string) bool { return spec.Class == "" || name == spec.Class })
}

func (c compatChecker) accountDifference(namespace string, spec *corev1.PodSpec) string {
	account := rbac.AccountOf(namespace, spec)
	rules := c.policy.Rules(account, rbac.AnyNamespace)
	if len(rules) == 0 || !rbac.Automounts(spec, c.accounts[account]) {
		return ""
	}
	var differences []string
	if !c.podAPIAccess {
		differences = append(differences, "has RBAC rules, but its pods get no token until the configuration has podAPIAccess: true")
	}
	if written := writable(rules); len(written) > 0 {
		differences = append(differences,
			fmt.Sprintf("may write %.200s, but the API is read-only; writes need a cluster", strings.Join(written, ", ")))
	}
	if len(differences) == 0 {
		return ""
	}
	return "ServiceAccount " + account.Name + " " + strings.Join(differences, "; it ")
}

// writable returns the resources that rules allow writing. It omits events and status subresources, because controllers
// still work if those writes fail.
func writable(rules []rbacv1.PolicyRule) (resources []string) {
	writes := []string{rbacv1.VerbAll, "create", "update", "patch", "delete", "deletecollection"}
	for _, rule := range rules {
		if slices.ContainsFunc(rule.Verbs, func(verb string) bool { return slices.Contains(writes, verb) }) {
			resources = append(resources, rule.Resources...)
		}
	}
	slices.Sort(resources)
	return slices.DeleteFunc(slices.Compact(resources), func(name string) bool {
		return name == "events" || strings.HasSuffix(name, "/status")
	})
}
