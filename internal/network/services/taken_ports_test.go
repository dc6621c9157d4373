package services

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
)

func TestOnlyANewRequestForATakenPortIsReported(t *testing.T) {
	const (
		fixed    = "{type: NodePort, ports: [{port: 80, nodePort: 30080}]}"
		other    = "{type: NodePort, ports: [{port: 80, nodePort: 30081}]}"
		anyPort  = "{type: NodePort, ports: [{port: 80}]}"
		udp      = "{type: NodePort, ports: [{port: 80, nodePort: 30080, protocol: UDP}]}"
		balancer = "{type: LoadBalancer, ports: [{port: 80}]}"
		internal = "{ports: [{port: 80}]}"

		bHoldsNodePort = "a: nodePort 30080 belongs to Service shop/b"
		bHoldsHostPort = "a: host port 80 is used by Service shop/b"
	)
	list := func(specs [2]string) (out []*corev1.Service) {
		for i, spec := range specs {
			if spec != "" {
				out = append(out, newService(t, []string{"a", "b"}[i], spec))
			}
		}
		return out
	}
	bHas30080 := map[types.NamespacedName]Allocation{{Namespace: "shop", Name: "b"}: {NodePorts: map[string]int32{"TCP/80": 30080}}}
	for name, c := range map[string]struct {
		before, after [2]string
		stored        map[types.NamespacedName]Allocation
		want          string
	}{
		"node port":              {before: [2]string{"", fixed}, after: [2]string{fixed, fixed}, want: bHoldsNodePort},
		"LoadBalancer":           {before: [2]string{"", balancer}, after: [2]string{balancer, balancer}, want: bHoldsHostPort},
		"both are new":           {after: [2]string{fixed, fixed}, want: "b: nodePort 30080 belongs to Service shop/a"},
		"edit":                   {before: [2]string{other, fixed}, after: [2]string{fixed, fixed}, want: bHoldsNodePort},
		"allocated port":         {[2]string{"", anyPort}, [2]string{fixed, anyPort}, bHas30080, bHoldsNodePort},
		"holder names its port":  {before: [2]string{"", anyPort}, after: [2]string{"", fixed}, stored: bHas30080},
		"earlier conflict":       {before: [2]string{fixed, fixed}, after: [2]string{fixed, fixed}, stored: bHas30080},
		"another protocol":       {before: [2]string{"", fixed}, after: [2]string{udp, fixed}},
		"exchange":               {before: [2]string{other, fixed}, after: [2]string{fixed, other}},
		"rename":                 {before: [2]string{"", balancer}, after: [2]string{balancer, ""}},
		"holder becomes private": {before: [2]string{internal, balancer}, after: [2]string{balancer, internal}},
	} {
		var got []string
		for _, p := range NewlyTakenPorts(list(c.before), list(c.after), c.stored, ranges) {
			got = append(got, p.Service.Name+": "+p.Cause)
		}
		require.Equal(t, c.want, strings.Join(got, "; "), name)
	}
}
