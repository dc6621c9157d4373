package source

import (
	"fmt"
	"strconv"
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
	h.checkReferences = references.Checker{}.Broken
	return h
}

func TestBrokenReferenceRejectsTheWholeFile(t *testing.T) {
	const rejected = "a a=1 !BrokenReference(kept)"
	h, bad := checkingStore(newLastGoodStore(objects.FileSource, nil)), selecting("web", "b")+labelled("web", "a", `"2"`)
	loadManifest(h, "/m", selecting("web", "a")+labelled("web", "a", `"1"`))
	s := loadManifest(h, "/m", bad)
	require.Equal(t, rejected, ends(s))
	require.Equal(t, rejected, ends(loadManifest(checkingStore(storeAfterRestart(t, s)), "/m", bad)), "after a reboot")

	h.replace("/renamed", parse(objects.FileSource, "/renamed", []byte(bad)))
	h.forget("/m")
	require.Equal(t, rejected, ends(h.buildSet()), "under another name")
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

func TestRejectedEditDelaysNoOtherFile(t *testing.T) {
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
		return references.Checker{}.Broken(before, after)
	}
	loadManifest(h, "/a", labelled("a", "a", "j"))
	require.ElementsMatch(t, []string{"deployment/a", "service/web"}, read)
}

// withKey returns an application whose Secret has one key, and whose pods require the key "password".
func withKey(name, key, image string) string {
	env := ", env: [{name: P, valueFrom: {secretKeyRef: {name: " + name + ", key: password}}}]"
	return selecting(name, name) + labelled(name, name, image+env) +
		"---\n{apiVersion: v1, kind: Secret, metadata: {name: " + name + "}, stringData: {" + key + ": x}}\n"
}

// deliverKeys replaces n files in one scan.
func deliverKeys(h *lastGoodStore, n int, key string) objects.Set {
	for i := range n {
		name := fmt.Sprint("app", i)
		h.replace("/"+name, parse(objects.FileSource, "/"+name, []byte(withKey(name, key, "i"))))
	}
	return h.buildSet()
}

func TestRejectedEditsAreNotCheckedAgainstUnrelatedFiles(t *testing.T) {
	const files = 20
	h, read := newLastGoodStore(objects.FileSource, nil), 0
	h.checkReferences = func(before, after []objects.Object) []objects.BrokenReference {
		read += len(after)
		return references.Checker{}.Broken(before, after)
	}
	loadManifest(h, "/other", withKey("other", "password", "i"))
	deliverKeys(h, files, "password")
	require.Len(t, deliverKeys(h, files, "pw").Problems, files)
	require.LessOrEqual(t, read, 6*files)

	read = 0
	require.Contains(t, ends(loadManifest(h, "/other", withKey("other", "password", "j"))), "other=j")
	require.Equal(t, 3, read)
}

func TestRejectedEditIsAcceptedWhenANewFileRepairsIt(t *testing.T) {
	h := checkingStore(newLastGoodStore(objects.FileSource, nil))
	loadManifest(h, "/service", selecting("web", "a"))
	loadManifest(h, "/blue", labelled("blue", "a", "i"))
	require.Equal(t, "a a=i !BrokenReference(kept)", ends(loadManifest(h, "/service", selecting("web", "b"))))
	require.Equal(t, "b a=i b=j", ends(loadManifest(h, "/green", labelled("green", "b", "j"))))
}

func TestTargetPortFollowsTheTemplateOfAnotherFile(t *testing.T) {
	files := func(port string) map[string]string {
		return map[string]string{
			"/service": strings.Replace(selecting("web", "a"), "80", "80, targetPort: "+port, 1),
			"/web":     labelled("web", "a", "i"+port+", ports: [{containerPort: 7000}]"),
		}
	}
	for _, order := range [][]string{{"/service", "/web"}, {"/web", "/service"}} {
		h := checkingStore(newLastGoodStore(objects.FileSource, nil))
		for _, port := range []string{"7000", "7100"} {
			for _, name := range order {
				h.replace(name, parse(objects.FileSource, name, []byte(files(port)[name])))
			}
			require.Equal(t, "a a=i"+port, ends(h.buildSet()), order)
		}
	}
}

func BenchmarkFilesThatLoseASecretKey(b *testing.B) {
	for _, files := range []int{125, 500} {
		b.Run(strconv.Itoa(files), func(b *testing.B) {
			h := checkingStore(newLastGoodStore(objects.FileSource, nil))
			for b.Loop() {
				b.StopTimer()
				deliverKeys(h, files, "password")
				b.StartTimer()
				require.Len(b, deliverKeys(h, files, "pw").Problems, files)
			}
		})
	}
}
