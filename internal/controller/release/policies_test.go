package release

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/network/policies"
)

// policy returns NetworkPolicies for words such as a:80, each of which opens a port.
func policy(words, annotation string) string {
	var text strings.Builder
	for word := range strings.FieldsSeq(words) {
		name, port, _ := strings.Cut(word, ":")
		fmt.Fprintf(&text, "{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: %s, annotations: {%s}}, "+
			"spec: {ingress: [{ports: [{port: %s}]}]}}\n---\n", name, annotation, port)
	}
	return text.String()
}

// policiesIn lists the policies in the form of policy, and their previous versions in brackets.
func policiesIn(list []objects.Object) string {
	var words []string
	for format, found := range map[string][]policies.Policy{"%s:%s": policies.Of(list), "(%s:%s)": policies.PreviousOf(list)} {
		for _, p := range found {
			words = append(words, fmt.Sprintf(format, p.Key.Name, p.Spec.Ingress[0].Ports[0].Port))
		}
	}
	slices.Sort(words)
	return strings.Join(words, " ")
}

func TestPreviousPoliciesPermitUntilTheHooksHaveSucceeded(t *testing.T) {
	for name, c := range map[string]struct{ releases, want string }{
		"unchanged":            {"a:1", "a:1"},
		"added":                {"a:1 b:2", "a:1 b:2"},
		"edited":               {"a:2", "(a:1) a:2"},
		"removed":              {"", "(a:1)"},
		"renamed":              {"b:2", "(a:1) b:2"},
		"edited twice":         {"a:2; a:3", "(a:1) a:3"},
		"edited, and removed":  {"a:2; ", "(a:1)"},
		"removed, and added":   {"; a:3", "(a:1) a:3"},
		"edited, and reverted": {"a:2; a:1", "a:1"},
	} {
		for _, origin := range []string{"/m", "/renamed"} {
			t.Run(name+origin, func(t *testing.T) {
				n := newNode()
				n.deliver(map[string]string{"/m": chart("v1") + policy("a:1", "")})
				n.failing = true
				var files map[string]string
				var last string
				for last = range strings.SplitSeq(c.releases, ";") {
					files = map[string]string{origin: chart("v2") + policy(last, "")}
					n.deliver(files)
				}
				require.Equal(t, c.want, policiesIn(n.inForce.Objects))
				inForce, releases := n.inForce.Objects, n.Histories()[0].Releases

				n.restart()
				n.deliver(files)
				require.Equal(t, c.want, policiesIn(n.inForce.Objects))
				require.Equal(t, releases, n.Histories()[0].Releases)
				require.ElementsMatch(t, inForce, n.inForce.Objects)

				n.failing = false
				for _, n.inForce = range n.Resume() {
				}
				require.Equal(t, strings.TrimSpace(last), policiesIn(n.inForce.Objects))
			})
		}
	}
}

func TestPolicyChangesAtOnceWithoutAHookToWaitFor(t *testing.T) {
	n := newNode()
	n.deliver(map[string]string{"/m": chart("v1") + policy("a:1", ""), "/other": policy("b:1", "")})
	n.deliver(map[string]string{"/m": chart("v1") + policy("a:2", ""), "/other": policy("b:1", "")})
	n.failing = true
	n.deliver(map[string]string{"/m": chart("v2") + policy("a:2", ""), "/other": policy("b:2", "")})
	require.Equal(t, "a:2 b:2", policiesIn(n.inForce.Objects))
}

func TestPreviousPoliciesOfARejectedFileEndWithItsHooks(t *testing.T) {
	n := newNode()
	n.deliver(map[string]string{"/m": chart("v1") + policy("a:1 b:1", "")})
	n.failing = true
	n.deliver(map[string]string{"/m": chart("v2") + policy("a:2", "")})
	n.restart()
	lastGood := n.inForce
	lastGood.Problems = []objects.Problem{{Origin: "/m", KeptLastGood: true}}
	require.Equal(t, "(a:1) (b:1) a:2", policiesIn(n.Accept(lastGood, time.Unix(2, 0))[0].Objects))
	n.failing = false
	require.Equal(t, "a:2", policiesIn(n.Resume()[0].Objects))
}

func TestKeptPolicyLosesItsPreviousVersion(t *testing.T) {
	n := newNode()
	n.deliver(map[string]string{"/m": chart("v1") + policy("a:1", keep)})
	n.failing = true
	n.deliver(map[string]string{"/m": chart("v2") + policy("a:2", keep)})
	n.deliver(map[string]string{"/m": chart("v3")})
	require.Equal(t, "(a:1) a:2", policiesIn(n.inForce.Objects))
	require.NotContains(t, n.apps["/m"].latest().Changed, "networkpolicy.networking.k8s.io/a")
	require.Equal(t, "a:2", policiesIn(n.Backup(nil).Installed))
}

func TestInvalidPreviousSpecIsIgnored(t *testing.T) {
	for _, spec := range []string{"{", `{"ingres": []}`} {
		n := newNode()
		n.deliver(map[string]string{"/m": policy("a:1", apis.RemovedPolicyAnnotation+": 'true', "+apis.PreviousSpecAnnotation+": '"+spec+"'")})
		require.Equal(t, "a:1", policiesIn(n.inForce.Objects))
	}
}
