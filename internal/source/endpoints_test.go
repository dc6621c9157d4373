package source

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"

	"nodelet.dev/nodelet/internal/apis/objects"
)

func endpoints(name, addresses, ports string) string {
	return "---\n{apiVersion: v1, kind: Endpoints, metadata: {name: " + name + "}, subsets: [{addresses: [" + addresses + "], ports: [" + ports + "]}]}\n"
}

func endpointSlice(list, ports string) string {
	return "---\n{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {name: db}, addressType: IPv4, endpoints: [" + list + "], ports: [" + ports + "]}\n"
}

func TestInvalidEndpointsKeepLastGoodVersion(t *testing.T) {
	const address, endpoint, port = "{ip: 192.0.2.7},", "{addresses: [192.0.2.7]},", "{port: 80},"
	for _, c := range []struct{ field, text string }{
		{"subsets[0].addresses[0].ip", endpoints("db", "{ip: 127.0.0.1}", port)},
		{"subsets[0].addresses[0].ip", endpoints("db", "{ip: db.example.com}", port)},
		{"subsets[0].addresses[0].hostname", endpoints("db", `{ip: 192.0.2.7, hostname: "a\nb"}`, port)},
		{"subsets[0].addresses", endpoints("db", strings.Repeat(address, 1001), port)},
		{"subsets[0].ports", endpoints("db", address, strings.Repeat("{name: a, port: 80},", 101))},
		{"endpoints[0].addresses", endpointSlice("{addresses: []}", port)},
		{"endpoints[0].addresses[0]", endpointSlice("{addresses: [192.0.2.07]}", port)},
		{"endpoints", endpointSlice(strings.Repeat(endpoint, 1001), port)},
		{"ports[0].port", endpointSlice(endpoint, "{port: 65616}")},
	} {
		h := newLastGoodStore(objects.FileSource, nil)
		require.Empty(t, loadManifest(h, "/m", endpoints("db", address, port)+endpointSlice(endpoint, port)).Problems)
		s := loadManifest(h, "/m", c.text)
		require.NotEmpty(t, s.Problems, c.field)
		require.Equal(t, c.field, s.Problems[0].Field)
		require.True(t, s.Problems[0].KeptLastGood, c.field)
		require.Equal(t, 2, len(objects.OfType[*corev1.Endpoints](s.Objects))+len(objects.OfType[*discoveryv1.EndpointSlice](s.Objects)))
	}
}
