package source

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/references"
	"nodelet.dev/nodelet/internal/test/needs"
)

// randomFile returns one of a few files, each with one object whose references take random values.
func randomFile(r *rand.Rand) (name, text string) {
	pick := func(values ...string) string { return values[r.IntN(len(values))] }
	name, label, port := pick("p", "q"), pick("a", "b"), pick("http", "web")
	secretKey := "env: [{name: P, valueFrom: {secretKeyRef: {name: " + pick("p", "q") + ", key: " + pick("k", "l") + "}}}]"
	kind := pick("service", "service", "workload", "workload", "secret", "secret", "ingress", "sidecars")
	switch kind {
	case "service":
		text = document("v1", "Service", name, fmt.Sprintf("selector: {app: %s}, ports: [{port: %s, targetPort: %s}]", label, pick("80", "81"), port))
	case "workload":
		text = labelled(name, label, "i, ports: [{name: "+port+", containerPort: 80}], "+secretKey)
	case "secret":
		text = "{apiVersion: v1, kind: Secret, metadata: {name: " + name + "}, stringData: {" + pick("k: v", "l: v", "k: v, l: v") + "}}"
	case "ingress":
		text = document("networking.k8s.io/v1", "Ingress", name,
			"defaultBackend: {service: {name: "+pick("p", "q")+", port: {number: "+pick("80", "81")+"}}}")
	default:
		text = document("apps.kruise.io/v1beta1", "SidecarSet", name,
			"selector: {matchLabels: {app: "+label+"}}, containers: [{name: side-"+name+", image: i, "+secretKey+"}]")
	}
	return "/" + kind + "-" + name, text
}

// allObjects returns the objects in force, with those of an origin replaced by its pending edit if there is one.
func allObjects(s *lastGoodStore, edited string) (all []objects.Object) {
	for name, o := range s.origins {
		if name == edited {
			o = s.pendingEdits[name]
		}
		all = append(all, valuesOf(slices.Collect(maps.Values(o.items)))...)
	}
	slices.SortFunc(all, objects.Compare)
	return all
}

// The store checks an edit against a part of the objects, and retries only some rejected edits. It must reach the results of a check
// of all objects.
func TestScopeDoesNotChangeTheResult(t *testing.T) {
	needs.Long(t)
	errorsOf := func(before, after []objects.Object) []objects.BrokenReference {
		return slices.DeleteFunc(references.Checker{}.Broken(before, after), func(b objects.BrokenReference) bool { return b.IsWarning })
	}
	rejections := 0
	for seed := range uint64(40) {
		r, s := rand.New(rand.NewPCG(seed, 0)), checkingStore(newLastGoodStore(objects.FileSource, nil))
		var history strings.Builder
		for range 50 {
			before, wasPending := allObjects(s, ""), len(s.pendingEdits)
			name, text := randomFile(r)
			if r.IntN(8) == 0 {
				text = "is deleted"
				s.forget(name)
				s.buildSet()
			} else {
				loadManifest(s, name, text)
			}
			fmt.Fprintln(&history, name, text)
			now := allObjects(s, "")
			if wasPending == 0 { // otherwise the step may have accepted several edits, one after the other
				require.Empty(t, errorsOf(before, now), "seed %d accepted a broken reference:\n%s", seed, &history)
			}
			for name := range s.pendingEdits {
				rejections++
				require.NotEmpty(t, errorsOf(now, allObjects(s, name)), "seed %d rejects %s needlessly:\n%s", seed, name, &history)
			}
		}
	}
	require.Greater(t, rejections, 100)
}
