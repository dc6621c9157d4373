package proxy

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/knftables"
	"sigs.k8s.io/yaml"

	"nodelet.dev/nodelet/internal/network/services"
)

// TestRules compares the rules for Service and pod manifests with golden files. The arguments name the bridges that
// bypass netfilter.
func TestRules(t *testing.T) {
	datadriven.RunTest(t, "testdata/rules", func(t *testing.T, d *datadriven.TestData) string {
		t.Helper()
		var list []*corev1.Service
		var pods []services.Pod
		for document := range strings.SplitSeq(d.Input, "---\n") {
			if strings.Contains(document, "kind: Service") {
				s := &corev1.Service{}
				require.NoError(t, yaml.UnmarshalStrict([]byte(document), s))
				list = append(list, s)
				continue
			}
			p := &corev1.Pod{}
			require.NoError(t, yaml.UnmarshalStrict([]byte(document), p))
			pods = append(pods, services.Pod{Pod: p, Address: netip.MustParseAddr(p.Status.PodIP), Ready: true})
		}
		var n topology
		for _, arg := range d.CmdArgs {
			n.bridges = append(n.bridges, netip.MustParsePrefix(arg.Vals[0]))
		}
		tx := knftables.NewFake(knftables.IPv4Family, "nodelet").NewTransaction()
		allocated := services.Allocate(list, nil, services.Ranges{ClusterIPs: netip.MustParsePrefix("10.96.0.0/12")})
		write(tx, services.Resolve(allocated, pods, nil), n)
		return tx.String()
	})
}
