package services

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"sigs.k8s.io/yaml"
)

func slice(t *testing.T, service, endpoints string) *discoveryv1.EndpointSlice {
	t.Helper()
	s := &discoveryv1.EndpointSlice{}
	require.NoError(t, yaml.UnmarshalStrict([]byte("{metadata: {namespace: shop, name: x, labels: {kubernetes.io/service-name: "+service+
		"}}, ports: [{name: '', protocol: TCP, port: 81}], endpoints: ["+endpoints+"]}"), s))
	return s
}

func TestManualEndpoints(t *testing.T) {
	const port, ready = "ports: [{port: 80, protocol: TCP}]", "{addresses: [192.0.2.1], hostname: one},"
	const down, terminating = "{addresses: [192.0.2.2], conditions: {ready: false}},", "{addresses: [192.0.2.3], conditions: {ready: false, terminating: true}},"
	resolve := func(spec, owner, endpoints string) []State {
		list := Allocate([]*corev1.Service{newService(t, "db", spec)}, nil, ranges)
		IndexEndpointSlices(nil, []*discoveryv1.EndpointSlice{slice(t, owner, endpoints)}).AttachEndpoints(list)
		return Resolve(list, nil, nil)
	}
	for _, c := range []struct{ spec, owner, endpoints, want string }{
		{port, "db", ready + ready + down + terminating, "[192.0.2.1:81] []"},
		{port, "db", down + terminating, "[192.0.2.3:81] []"},
		{port, "db", down, "[] []"},
		{port, "db", ready + "{addresses: ['2001:db8::1']}", "[192.0.2.1:81] [IPv6"},
		{port, "other", ready, "[] [it has no spec.selector and no endpoints"},
		{port + ", selector: {a: b}", "db", ready, "[] [EndpointSlice x is ignored"},
		{"ports: [{port: 80, protocol: TCP, name: sql}]", "db", ready, `[] [port 80 has no target: no ready endpoint has a TCP port with the name "sql"`},
		{"ports: [{port: 80, protocol: UDP}]", "db", ready, "[] [port 80 has no target"},
	} {
		s := resolve("{"+c.spec+"}", c.owner, c.endpoints)[0]
		require.Contains(t, fmt.Sprint(s.Ports[0].Endpoints, s.Problems), c.want)
	}
	require.Equal(t, "192.0.2.1\tone.db.shop.svc\tone.db.shop\n192.0.2.1\tdb.shop.svc\tdb.shop\n",
		NamesOf(resolve("{clusterIP: None}", "db", ready+down), "", nil).Hosts("default"))
}

func TestManualEndpointLimits(t *testing.T) {
	var list []Service
	var endpointSlices []*discoveryv1.EndpointSlice
	for _, name := range []string{"a", "b", "c"} {
		list = append(list, Service{Service: newService(t, name, "{ports: [{port: 1}, {port: 2}]}")})
		endpointSlices = append(endpointSlices, slice(t, name, strings.Repeat("{addresses: [192.0.2.1]},", 501)))
	}
	IndexEndpointSlices(nil, endpointSlices).AttachEndpoints(list)
	require.Len(t, list[1].ManualEndpoints, 500)
	require.Contains(t, list[1].Problems[0], "only 500 of 501")
	require.Empty(t, list[2].ManualEndpoints)
}
