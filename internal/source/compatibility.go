package source

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/apis/rbac"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
)

// CompatibilityWarnings returns a warning for each object that behaves differently here than in a cluster, given the other objects
// and the setting podAPIAccess.
func CompatibilityWarnings(all []objects.Object, podAPIAccess bool) []objects.Problem {
	return newCompatChecker(func() []objects.Object { return all }, podAPIAccess).warnings()
}

// compatChecker tracks the objects that behave differently than in a cluster. The zero value reports nothing, which is
// correct without stored-only objects: those of kinds that nodelet does not reconcile, such as Ingress.
type compatChecker struct {
	policy          rbac.Policy
	kinds           map[string]bool // built in, or defined by a CustomResourceDefinition
	accounts        map[types.NamespacedName]*corev1.ServiceAccount
	ingressClasses  []string
	networkPolicies []objects.Object
	podAPIAccess    bool

	all         func() []objects.Object
	differences map[objects.Object]objects.Problem
}

func newCompatChecker(all func() []objects.Object, podAPIAccess bool) compatChecker {
	list := all()
	storedOnly := objects.OfType[*apis.StoredOnlyObject](list)
	if len(storedOnly) == 0 {
		return compatChecker{}
	}
	r := compatChecker{
		all: all, podAPIAccess: podAPIAccess, policy: rbac.New(list), kinds: map[string]bool{},
		accounts: map[types.NamespacedName]*corev1.ServiceAccount{}, differences: map[objects.Object]objects.Problem{},
	}
	for _, b := range apis.BuiltinResources() {
		r.kinds[b.String()] = true
	}
	for _, o := range storedOnly {
		switch account, _ := o.Typed.(*corev1.ServiceAccount); {
		case account != nil:
			r.accounts[pod.KeyOf(o)] = account
		case o.Defines != nil:
			r.kinds[o.Defines.String()] = true
		case apis.KindOf(o) == apis.KindIngressClass:
			r.ingressClasses = append(r.ingressClasses, o.Name)
		case apis.KindOf(o) == apis.KindNetworkPolicy:
			r.networkPolicies = append(r.networkPolicies, o)
		}
	}
	r.update(nil, list)
	return r
}

// update rechecks changed objects. A change to a stored-only object needs a new compatChecker instead.
func (r compatChecker) update(removed, added []objects.Object) {
	if r.all == nil || len(removed)+len(added) == 0 {
		return
	}
	for _, o := range removed {
		delete(r.differences, o)
	}
	for _, o := range slices.Concat(added, r.networkPolicies) { // these depend on the ports of pods
		delete(r.differences, o)
		if difference := r.difference(o); difference != "" {
			kind, _, _ := strings.Cut(apis.KindOf(o), ".")
			origin, i := pod.Origin(o), id{kind: kind, key: pod.KeyOf(o)}
			r.differences[o] = objects.Problem{
				Origin: origin, Reason: apis.ReasonNeedsCluster, Message: printable.Line(fmt.Sprintf("%s: %s: %s", origin, i, difference)),
			}
		}
	}
}

func (r compatChecker) warnings() []objects.Problem {
	warnings := slices.SortedFunc(maps.Values(r.differences), compareProblems)
	if more := len(warnings) - problemsMax; more > 1 {
		warnings = warnings[:problemsMax+1]
		warnings[problemsMax].Message = fmt.Sprintf("%d more objects behave differently than in a cluster", more)
	}
	return warnings
}

func (r compatChecker) difference(o objects.Object) string {
	if template := podTemplate(o); template != nil {
		return r.accountDifference(o.GetNamespace(), &template.Spec)
	}
	p, isStoredOnly := o.(*apis.StoredOnlyObject)
	switch kind := apis.KindOf(o); {
	case !isStoredOnly || !apis.CanWorkStandalone(p.GroupKind()):
	case kind == apis.KindIngress && !r.hasClass(p):
		return "not served, because no IngressClass is installed for it; see nodelet help ingress"
	case kind == apis.KindNetworkPolicy && r.restricts(p):
		return "not enforced, all traffic is allowed: network policies need a cluster"
	case !r.kinds[kind]:
		return "no CustomResourceDefinition defines " + kind + "; install it with its controller, or remove the object"
	}
	return ""
}

func (r compatChecker) hasClass(ingress *apis.StoredOnlyObject) bool {
	var spec struct {
		Class string `json:"ingressClassName"`
	}
	_ = json.Unmarshal(ingress.Fields["spec"], &spec) // an Ingress without a class name matches any IngressClass
	return slices.ContainsFunc(r.ingressClasses, func(name string) bool { return spec.Class == "" || name == spec.Class })
}

func (r compatChecker) accountDifference(namespace string, spec *corev1.PodSpec) string {
	account := rbac.AccountOf(namespace, spec)
	rules := r.policy.Rules(account, rbac.AnyNamespace)
	if len(rules) == 0 || !rbac.Automounts(spec, r.accounts[account]) {
		return ""
	}
	var differences []string
	if !r.podAPIAccess {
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

// networkRule is an ingress or egress rule of a NetworkPolicy.
type networkRule struct {
	From  []json.RawMessage `json:"from"`
	To    []json.RawMessage `json:"to"`
	Ports []struct {
		Protocol corev1.Protocol     `json:"protocol"`
		Port     *intstr.IntOrString `json:"port"`
		EndPort  int32               `json:"endPort"`
	} `json:"ports"`
}

func (n networkRule) allowsAll() bool { return len(n.From)+len(n.To)+len(n.Ports) == 0 }

// allowsPort reports whether any peer may connect to a port.
func (n networkRule) allowsPort(port corev1.ContainerPort) bool {
	for _, p := range n.Ports {
		if cmp.Or(p.Protocol, corev1.ProtocolTCP) == cmp.Or(port.Protocol, corev1.ProtocolTCP) &&
			(p.Port == nil || p.Port.String() == port.Name ||
				p.Port.IntVal <= port.ContainerPort && port.ContainerPort <= max(p.Port.IntVal, p.EndPort)) {
			return len(n.From) == 0
		}
	}
	return false
}

// restricts reports whether a NetworkPolicy would block any egress, or ingress to a declared port. The default policy
// of many charts blocks neither.
func (r compatChecker) restricts(policy *apis.StoredOnlyObject) bool {
	var spec struct {
		PodSelector metav1.LabelSelector `json:"podSelector"`
		PolicyTypes []string             `json:"policyTypes"`
		Ingress     []networkRule        `json:"ingress"`
		Egress      []networkRule        `json:"egress"`
	}
	decodeErr := json.Unmarshal(policy.Fields["spec"], &spec)
	selector, err := metav1.LabelSelectorAsSelector(&spec.PodSelector)
	switch {
	case decodeErr != nil || err != nil,
		(len(spec.Egress) > 0 || slices.Contains(spec.PolicyTypes, "Egress")) && !slices.ContainsFunc(spec.Egress, networkRule.allowsAll):
		return true
	case slices.Equal(spec.PolicyTypes, []string{"Egress"}), slices.ContainsFunc(spec.Ingress, networkRule.allowsAll):
		return false
	}
	ports := r.declaredPorts(policy.Namespace, selector)
	return len(ports) == 0 || slices.ContainsFunc(ports, func(port corev1.ContainerPort) bool {
		return !slices.ContainsFunc(spec.Ingress, func(n networkRule) bool { return n.allowsPort(port) })
	})
}

func (r compatChecker) declaredPorts(namespace string, selector labels.Selector) (ports []corev1.ContainerPort) {
	for _, o := range r.all() {
		template := apis.TemplateOf(o)
		if p, ok := o.(*corev1.Pod); ok {
			template = &corev1.PodTemplateSpec{ObjectMeta: p.ObjectMeta, Spec: p.Spec}
		}
		if template != nil && o.GetNamespace() == namespace && selector.Matches(labels.Set(template.Labels)) {
			for c := range pod.Containers(&template.Spec) {
				ports = append(ports, c.Ports...)
			}
		}
	}
	return ports
}
