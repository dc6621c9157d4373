package source

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/test/needs"
)

func TestIncrementalSetEqualsFreshOne(t *testing.T) {
	needs.Long(t)
	documents := []string{
		"---\n" + manifest("a", "1"), "---\n" + manifest("a", "2"), "---\n" + manifest("b", "1"), "---\n" + manifest("b", ""), "---\n{broken\n",
		deployment("a", 1, "i"), deployment("a", 3000, "i"), deployment("b", 3000, "i"), statefulSet("a", ""),
		document("v1", "Namespace", "shop, labels: {k: one}", ""), document("v1", "Namespace", "shop, labels: {k: two}", ""),
		document("v1", "Service", "a", "ports: [{port: 80}]"), document("example.com/v1", "Widget", "a", ""),
		document("networking.k8s.io/v1", "Ingress", "a", "defaultBackend: {service: {name: a, port: {number: 80}}}"),
		document("networking.k8s.io/v1", "Ingress", "a", ""), document("networking.k8s.io/v1", "IngressClass", "a", "controller: example.com/a"),
		document("networking.k8s.io/v1", "NetworkPolicy", "a", "podSelector: {}, ingress: [{ports: [{port: 80}]}]"),
		document("v1", "Pod", "c", "containers: [{name: c, image: i, ports: [{containerPort: 80}]}]"),
		"---\n" + manifest("a-0, ownerReferences: [{apiVersion: apps/v1, kind: StatefulSet, name: a, uid: u, controller: true}]", "1"),
	}
	rng, h := rand.New(rand.NewPCG(1, 2)), newLastGoodStore(objects.FileSource, nil)
	for step := range 1000 {
		for range 1 + rng.IntN(2) {
			switch name := fmt.Sprint("/", rng.IntN(5)); rng.IntN(8) {
			case 0, 1:
				h.forget(name)
			case 2:
				h.markUnreadable(name, name)
			default:
				text := documents[rng.IntN(len(documents))] + documents[rng.IntN(len(documents))]
				h.replace(name, parse(objects.FileSource, name, []byte(text)))
			}
		}
		h.keepDeparted()
		fresh := newLastGoodStore(objects.FileSource, nil)
		fresh.owner, fresh.budget.checkpointed = maps.Clone(h.owner), maps.Clone(h.budget.admitted) // the only state that depends on earlier updates
		for name, o := range h.origins {
			fresh.put(name, o)
		}
		want, got := fresh.buildSet(), h.buildSet()
		require.Equal(t, want.Problems, got.Problems, "step %d", step)
		require.True(t, got.Equal(&want), "step %d", step)
	}
}
