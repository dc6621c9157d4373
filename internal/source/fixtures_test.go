package source

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

const (
	selector    = "selector: {matchLabels: {app: a}}, "
	template    = "template: {metadata: {labels: {app: a}}, spec: {containers: [{name: c, image: IMAGE}]}}"
	jobTemplate = "template: {spec: {restartPolicy: Never, containers: [{name: c, image: IMAGE}]}}"
	claimSpec   = "accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}"
	volumeSpec  = "accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, "
)

// document returns one YAML document. Further metadata may follow the name.
func document(apiVersion, kind, name, spec string) string {
	return fmt.Sprintf("---\napiVersion: %s\nkind: %s\nmetadata: {name: %s}\nspec: {%s}\n", apiVersion, kind, name, spec)
}

func deployment(name string, replicas int, image string) string {
	return document("apps/v1", "Deployment", name, fmt.Sprintf("replicas: %d, ", replicas)+selector+strings.Replace(template, "IMAGE", image, 1))
}

func statefulSet(name, more string, claims ...string) string {
	for i, claim := range claims {
		claims[i] = "{metadata: {name: " + claim + "}, spec: {storageClassName: nodelet.dev/local, " + claimSpec + "}}"
	}
	return document("apps/v1", "StatefulSet", name, more+selector+template+", volumeClaimTemplates: ["+strings.Join(claims, ",")+"]")
}

func loadManifest(h *lastGoodStore, origin, text string) objects.Set {
	h.replace(origin, parse(objects.FileSource, origin, []byte(text)))
	return h.buildSet()
}

// storeAfterRestart returns the store of an agent that read the workloads and ConfigMaps of origin /m from its state file.
func storeAfterRestart(t *testing.T, s objects.Set) *lastGoodStore {
	t.Helper()
	var stored []objects.Object
	add := func(o objects.Object) {
		raw, err := json.Marshal(o)
		require.NoError(t, err)
		read := apis.New(apis.KindOf(o)).(objects.Object)
		require.NoError(t, json.Unmarshal(raw, read))
		stored = append(stored, read)
	}
	for _, o := range s.Workloads {
		add(o)
	}
	for _, o := range s.SidecarSets {
		add(o)
	}
	for _, o := range s.Objects {
		add(o)
	}
	return newLastGoodStore(objects.FileSource, map[string][]objects.Object{"/m": stored})
}

func names[T objects.Object](objects []T) []string {
	var out []string
	for _, o := range objects {
		out = append(out, o.GetName())
	}
	return out
}

func messages(problems []objects.Problem) string {
	var out []string
	for _, p := range problems {
		out = append(out, p.Message)
	}
	return strings.Join(out, "\n")
}

// pods returns a manifest for words such as "a=1". The image "typo" has a misspelt field, and "syntax" cannot be parsed. The
// word "garbage" is a document without a name.
func pods(words string) string {
	var text strings.Builder
	for word := range strings.FieldsSeq(words) {
		name, image, _ := strings.Cut(word, "=")
		switch text.WriteString("---\n"); {
		case word == "garbage":
			text.WriteString("{{{\n")
		case image == "typo":
			text.WriteString(strings.Replace(manifest(name, "1"), "image:", "imaeg:", 1))
		case image == "syntax":
			text.WriteString(manifest(name, "1") + "  - [\n")
		default:
			text.WriteString(manifest(name, image))
		}
	}
	return text.String()
}

func podsOf(s objects.Set) string { return summary(objects.Set{Pods: s.Pods}) }

// restarted returns the store of an agent that has stored a set.
func restarted(s objects.Set) *lastGoodStore {
	stored := map[string][]objects.Object{}
	for _, p := range s.Pods {
		stored[pod.Origin(p)] = append(stored[pod.Origin(p)], p)
	}
	return newLastGoodStore(objects.FileSource, stored)
}

type files map[string]string // by name, in the form that the function pods takes

// deliver writes the files, and then removes the others.
func deliver(h *lastGoodStore, next files, gap time.Duration) objects.Set {
	h.now = h.now.Add(time.Minute)
	for name, words := range next {
		h.replace(name, parse(objects.FileSource, name, []byte(pods(words))))
	}
	h.now = h.now.Add(gap)
	for name := range h.origins {
		if _, stays := next[name]; !stays {
			h.forget(name)
		}
	}
	return h.buildSet()
}
