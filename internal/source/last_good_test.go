package source

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	"pgregory.net/rapid"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// For any sequence of edits: no pod name appears twice, a manifest file (origin) owns a name for as long as it defines
// it, and a pod is removed only if its owner is removed, or is valid and omits it (INV-25).
func TestLastGoodProperties(t *testing.T) {
	origins, names := []string{"a", "b", "c"}, []string{"x", "y"}
	key := func(name string) id {
		return id{Kind: apis.KindPod, Namespace: "default", Name: name}
	}
	rapid.Check(t, func(t *rapid.T) {
		h := newLastGoodStore(objects.FileSource, nil)
		previous := map[string]string{} // pod name -> origin
		for range rapid.IntRange(1, 20).Draw(t, "steps") {
			origin := rapid.SampledFrom(origins).Draw(t, "origin")
			removable := map[string]bool{} // pods that this edit may remove
			switch rapid.SampledFrom([]string{"replace", "replace", "fail", "forget"}).Draw(t, "what") {
			case "fail":
				h.markUnreadable(origin, "x")
			case "forget":
				h.forget(origin)
				removable["x"], removable["y"] = true, true
			case "replace":
				now := parsedManifest{incomplete: rapid.Bool().Draw(t, "unknown")}
				for _, name := range names {
					switch rapid.SampledFrom([]string{"good", "broken", "absent"}).Draw(t, name) {
					case "good":
						p := &corev1.Pod{
							Name: name, Namespace: "default", Annotations: map[string]string{pod.OriginAnnotation: origin},
						}
						now.items = append(now.items, item{id: key(name), value: p})
					case "broken":
						now.broken = append(now.broken, key(name))
					case "absent":
						removable[name] = !now.incomplete
					}
				}
				h.replace(origin, now)
			}
			current := map[string]string{}
			for _, p := range h.buildSet().Pods {
				if current[p.Name] != "" {
					t.Fatalf("%s is delivered twice", p.Name)
				}
				current[p.Name] = h.owner[key(p.Name)]
			}
			for name, from := range previous {
				if current[name] != from && (from != origin || !removable[name]) {
					t.Fatalf("the origin of %s changed unexpectedly from %q to %q", name, from, current[name])
				}
			}
			previous = current
		}
	})
}
