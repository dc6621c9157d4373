package source

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/references"
)

func selecting(name, label string) string {
	return document("v1", "Service", name, "selector: {app: "+label+"}, ports: [{port: 80}]")
}

func labelled(name, label, image string) string {
	return strings.ReplaceAll(deployment(name, 1, image), "app: a", "app: "+label)
}

// ends returns the selectors, the labels and images, and the problems of a set.
func ends(s objects.Set) string {
	var b strings.Builder
	for _, service := range objects.OfType[*corev1.Service](s.Objects) {
		fmt.Fprint(&b, service.Spec.Selector["app"], " ")
	}
	for _, o := range s.Workloads {
		fmt.Fprint(&b, apis.TemplateOf(o).Labels["app"], "=", apis.TemplateOf(o).Spec.Containers[0].Image, " ")
	}
	return strings.TrimSpace(b.String() + summary(s))
}

func checkingStore(h *lastGoodStore) *lastGoodStore {
	h.checkReferences = references.Broken
	return h
}

func TestBrokenReferenceHoldsBackTheWholeFile(t *testing.T) {
	const held = "a a=1 !BrokenReference(kept)"
	h, bad := checkingStore(newLastGoodStore(objects.FileSource, nil)), selecting("web", "b")+labelled("web", "a", `"2"`)
	loadManifest(h, "/m", selecting("web", "a")+labelled("web", "a", `"1"`))
	s := loadManifest(h, "/m", bad)
	require.Equal(t, held, ends(s))
	require.Equal(t, held, ends(loadManifest(checkingStore(storeAfterRestart(t, s)), "/m", bad)), "after a reboot")

	h.replace("/renamed", parse(objects.FileSource, "/renamed", []byte(bad)))
	h.forget("/m")
	require.Equal(t, held, ends(h.buildSet()), "under another name")
	require.Equal(t, "a a=3", ends(loadManifest(h, "/renamed", selecting("web", "a")+labelled("web", "a", `"3"`))))
}

func TestFilesThatAreValidTogetherArriveInAnyOrder(t *testing.T) {
	next := map[string]string{"/service": selecting("web", "b"), "/web": labelled("web", "b", "i")}
	for _, order := range [][]string{{"/service", "/web"}, {"/web", "/service"}} {
		h := checkingStore(newLastGoodStore(objects.FileSource, nil))
		loadManifest(h, "/service", selecting("web", "a"))
		loadManifest(h, "/web", labelled("web", "a", "i"))
		loadManifest(h, "/other", selecting("x", "x")+labelled("x", "x", "i"))
		loadManifest(h, "/other", selecting("x", "typo")+labelled("x", "x", "i"))
		require.Equal(t, "a x a=i x=i !BrokenReference(kept) !BrokenReference(kept)", ends(loadManifest(h, order[0], next[order[0]])))
		require.Equal(t, "b x b=i x=i !BrokenReference(kept)", ends(loadManifest(h, order[1], next[order[1]])))
	}
}

func TestHeldEditDelaysNoOtherFile(t *testing.T) {
	h := checkingStore(newLastGoodStore(objects.FileSource, nil))
	loadManifest(h, "/service", selecting("web", "a"))
	loadManifest(h, "/web", labelled("web", "a", "i"))
	loadManifest(h, "/service", selecting("web", "b"))
	require.Equal(t, "a a=j !BrokenReference(kept)", ends(loadManifest(h, "/web", labelled("web", "a", "j"))))
	h.forget("/web")
	require.Equal(t, "b", ends(h.buildSet()), "nothing is left to break")
}

func TestPodsOfAnotherFileKeepAServiceWorking(t *testing.T) {
	h := checkingStore(newLastGoodStore(objects.FileSource, nil))
	loadManifest(h, "/service", selecting("web", "a"))
	loadManifest(h, "/blue", labelled("blue", "a", "i"))
	loadManifest(h, "/green", labelled("green", "a", "j"))
	require.Equal(t, "a b=i a=j", ends(loadManifest(h, "/blue", labelled("blue", "b", "i"))))
	require.Equal(t, "a b=i a=j !BrokenReference(kept)", ends(loadManifest(h, "/green", labelled("green", "b", "j"))))
}

func TestEditOfAWorkloadIsNotCheckedAgainstUnrelatedOnes(t *testing.T) {
	h := newLastGoodStore(objects.FileSource, nil)
	loadManifest(h, "/service", selecting("web", "a"))
	for _, name := range []string{"a", "b", "c"} {
		loadManifest(h, "/"+name, labelled(name, name, "i"))
	}
	var read []string
	h.checkReferences = func(before, after []objects.Object) []objects.BrokenReference {
		for _, o := range after {
			read = append(read, objects.RefOf(o).String())
		}
		return references.Broken(before, after)
	}
	loadManifest(h, "/a", labelled("a", "a", "j"))
	require.ElementsMatch(t, []string{"deployment/a", "service/web"}, read)
}
