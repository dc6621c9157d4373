package source

import (
	"encoding/json"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

func TestBalancerThatNewlyChoosesItsAddressIsNotPublished(t *testing.T) {
	service := func(spec string) string { return document("v1", "Service", "a", "ports: [{port: 80}], "+spec) }
	balancer := func(spec string) string { return service("type: LoadBalancer, " + spec) }
	const ip, class = "spec.loadBalancerIP", "spec.loadBalancerClass"
	plain, withIP, withClass := balancer(""), balancer("loadBalancerIP: 192.0.2.1"), balancer("loadBalancerClass: vpn")
	annotated := func(annotations string) string {
		return document("v1", "Service", "a, annotations: {"+annotations+"}", "ports: [{port: 80}], type: LoadBalancer")
	}
	exported := annotated(pod.UnpublishedAnnotation + ": a")
	for name, c := range map[string]struct {
		// installed is what an earlier nodelet stored. want is the field that keeps the last delivery from being published.
		installed  string
		deliveries []string
		want       string
	}{
		"new address":           {"", []string{withIP}, ip},
		"new class":             {"", []string{withClass}, class},
		"annotated address":     {"", []string{annotated("metallb.io/loadBalancerIPs: 10.0.0.1")}, "metadata.annotations[metallb.io/loadBalancerIPs]"},
		"annotated pool":        {plain, []string{annotated("metallb.universe.tf/address-pool: vpn")}, "metadata.annotations[metallb.universe.tf/address-pool]"},
		"internal scheme":       {"", []string{annotated("networking.gke.io/load-balancer-type: Internal")}, "metadata.annotations[networking.gke.io/load-balancer-type]"},
		"external scheme":       {"", []string{annotated("service.beta.kubernetes.io/aws-load-balancer-scheme: internet-facing")}, ""},
		"not internal":          {"", []string{annotated("service.beta.kubernetes.io/azure-load-balancer-internal: 'false'")}, ""},
		"installed annotation":  {annotated("lbipam.cilium.io/ips: a"), []string{annotated("b: c, lbipam.cilium.io/ips: a")}, ""},
		"edited annotation":     {annotated("lbipam.cilium.io/ips: a"), []string{annotated("lbipam.cilium.io/ips: b")}, "metadata.annotations[lbipam.cilium.io/ips]"},
		"empty address":         {"", []string{balancer("loadBalancerIP: ''")}, ""},
		"other type":            {"", []string{service("type: NodePort, loadBalancerIP: 192.0.2.1")}, ""},
		"delivered again":       {"", []string{withIP, balancer("loadBalancerIP: 192.0.2.1, selector: {a: b}")}, ip},
		"corrected":             {"", []string{withIP, plain}, ""},
		"exported":              {"", []string{exported}, ""},
		"added":                 {plain, []string{withIP}, ip},
		"installed address":     {withIP, []string{balancer("loadBalancerIP: 192.0.2.1, selector: {a: b}")}, ""},
		"installed class":       {withClass, []string{withClass}, ""},
		"another address":       {withIP, []string{balancer("loadBalancerIP: 192.0.2.2")}, ip},
		"a second field":        {withIP, []string{balancer("loadBalancerIP: 192.0.2.1, loadBalancerClass: vpn")}, ip},
		"becomes a balancer":    {service("loadBalancerIP: 192.0.2.1"), []string{withIP}, ip},
		"undo keeps it open":    {withIP, []string{plain, RestoredMark + withIP}, ""},
		"undo opens nothing":    {"", []string{withIP, service(""), RestoredMark + withIP}, ip},
		"undo while withheld":   {"", []string{withIP, RestoredMark + withIP}, ip},
		"undo without any file": {"", []string{RestoredMark + withIP}, ip},
	} {
		t.Run(name, func(t *testing.T) {
			check := func(set objects.Set) *corev1.Service {
				require.Empty(t, errorsOf(set))
				s := objects.OfType[*corev1.Service](set.Objects)[0]
				require.Equal(t, c.want, s.Annotations[pod.UnpublishedAnnotation])
				problems := problemsWithReason(set, objects.ReasonUnpublished)
				require.Len(t, problems, min(len(c.want), 1))
				for _, p := range problems {
					require.Regexp(t, "Service default/a: not published .*"+regexp.QuoteMeta(c.want)+".*hostPort with hostIP", p.Message)
					require.NotContains(t, messages(set.Problems), "tolerated")
				}
				return s
			}
			h, text := upgradedStore(t, pods("a=1")+c.installed), ""
			var set objects.Set
			for _, delivery := range c.deliveries {
				text = delivery + pods("a=2")
				set = loadManifest(h, "/m", text)
			}
			require.Equal(t, "a=2", podsOf(set), "the rest of the file is applied")

			var stored corev1.Service
			require.NoError(t, json.Unmarshal([]byte(jsonOf(t, check(set))), &stored))
			restarted := newLastGoodStore(objects.FileSource, map[string][]objects.Object{"/m": {&stored}})
			check(loadManifest(restarted, "/m", text))
			restarted.forget("/m")
			restarted.buildSet()
			check(loadManifest(restarted, "/renamed", text))
		})
	}
}

func TestClusterNodeIgnoresTheAddressOfABalancer(t *testing.T) {
	h := newLastGoodStore(objects.FileSource, nil)
	h.joinsCluster = true
	set := loadManifest(h, "/m", document("v1", "Service", "a",
		"type: LoadBalancer, ports: [{port: 80}], loadBalancerIP: 192.0.2.1, loadBalancerClass: vpn"))
	require.NotContains(t, set.Objects[0].GetAnnotations(), pod.UnpublishedAnnotation)
	require.Len(t, set.Problems, 1)
	require.True(t, set.Problems[0].Warning())
	require.Contains(t, set.Problems[0].Message, "spec.loadBalancerIP is ignored")
}
