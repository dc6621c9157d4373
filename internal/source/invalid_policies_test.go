package source

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
)

func problemsWithReason(set objects.Set, reason string) []objects.Problem {
	return slices.DeleteFunc(slices.Clone(set.Problems), func(p objects.Problem) bool { return p.Reason != reason })
}

func TestInstalledPolicyIsEnforcedOrAProblem(t *testing.T) {
	valid := document("networking.k8s.io/v1", "NetworkPolicy", "a", "ingress: [{ports: [{port: 80}]}]")
	for _, c := range []struct{ old, replacement, want string }{
		{"port: 80", "port: http", ""},
		{"spec:", "status: {}\nspec:", ""},
		{"name: a", "name: a, labels: {a: b c}", ""},
		{"ingress:", "podSelector: {matchLabels: {a: b, a: b}}, ingress:", ""},
		{"ingress:", "ingress: [{from: [{}]}], ingress:", ""}, // the last value counts, as with kubectl
		{"{port: 80}", "&p {port: 80}, {<<: *p, port: 81}", ""},
		{"{port: 80}", "80", "cannot unmarshal number"},
		{"port: 80", "port: 80, protocol: HTTP", "spec.ingress[0].ports[0].protocol"},
		{"port: 80", "port: 80800", "spec.ingress[0].ports[0].port"},
		{"ingress:", "podSelector: {matchExpressions: [{key: a, operator: in}]}, ingress:", "operator"},
		{"ingress:", "podSelecter: {}, ingress:", `unknown field "spec.podSelecter"`},
		{"spec:", "Spec:", `unknown field "Spec"`},
		{"spec:", "egress: [{}]\nspec:", `unknown field "egress"`},
		{"k8s.io", "k8.io", "apiVersion and kind must be"},
		{"NetworkPolicy", "Networkpolicy", "apiVersion and kind must be"},
	} {
		t.Run(c.replacement, func(t *testing.T) {
			text := strings.Replace(valid, c.old, c.replacement, 1)
			require.NotEqual(t, valid, text)
			restored, reread := upgradedStore(t, text).buildSet(), loadManifest(upgradedStore(t, text), "/m", text)
			for _, set := range []objects.Set{restored, reread} {
				require.Empty(t, errorsOf(set))
				policy := objects.OfType[*apis.StoredOnlyObject](set.Objects)[0]
				require.Equal(t, c.want == "", policy.DefaultedSpec != nil)
				problems := problemsWithReason(set, objects.ReasonInvalidPolicy)
				require.Len(t, problems, min(len(c.want), 1))
				for _, p := range problems {
					require.Contains(t, p.Message, "default/a: not enforced, because it is invalid")
					require.Contains(t, p.Message, c.want)
				}
			}
		})
	}
}

func TestPoliciesOfOtherProjectsAreNotValidated(t *testing.T) {
	for apiVersion, kind := range map[string]string{
		"projectcalico.org/v3": "NetworkPolicy", "crd.antrea.io/v1beta1": "NetworkPolicy", "cilium.io/v2": "CiliumNetworkPolicy",
		"policy.networking.k8s.io/v1alpha1": "AdminNetworkPolicy", "networking.gke.io/v1alpha1": "FQDNNetworkPolicy",
	} {
		set := loadManifest(newLastGoodStore(objects.FileSource, nil), "/m", document(apiVersion, kind, "a", "selector: all()"))
		require.Empty(t, errorsOf(set), apiVersion)
		require.Empty(t, problemsWithReason(set, objects.ReasonInvalidPolicy), apiVersion)
	}
}
