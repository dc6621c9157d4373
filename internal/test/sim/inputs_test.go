package sim

import (
	"cmp"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/values"
	"nodelet.dev/nodelet/runtime"
	"nodelet.dev/nodelet/runtime/convert"
)

// This file models what a container starts from besides its spec: a build of its image, and ConfigMap values.

// imageIDPrefix and the name of a build form an image ID.
const imageIDPrefix = "sha256:"

var hashKey = values.Key("simulator")

// resolve returns the build that an image name or ID refers to. Without an entry in tags, a name is its own build.
func (m *nodeModel) resolve(image string) string { return cmp.Or(m.tags[image], buildOf(image)) }

func buildOf(imageID string) string { return strings.TrimPrefix(imageID, imageIDPrefix) }

func (c *container) build() string { return buildOf(c.ImageID) }

// containerInputs is what the runtime client resolves when it creates a container.
type containerInputs struct {
	pod.Inputs
	configHash string
	value      string // see container.value
}

func (w *simulation) resolveInputs(req runtime.ContainerRequest) (in containerInputs, err error) {
	if n := w.objectNode; n != nil {
		pinned := values.ForContainer(req.Pod, req.Name, n.objectCache)
		if err := convert.CheckEnvSources(req.Pod, pinned); err != nil {
			return in, err
		}
		if c, _ := pod.Find(&req.Pod.Spec, req.Name); pod.FromWorkload(req.Pod) || pod.Injected(c) {
			in.Inputs = values.Inputs(req.Pod, c, n.objectCache, hashKey)
		}
		in.configHash = n.configHash(req.Pod, req.Name, "")
		if settings, found := pinned.ConfigMap(pod.RefKey(req.Pod, settingsName)); found && req.Name == w.releases.app.reader {
			in.value = settings.Data[settingsKey]
		}
	}
	in.ImageID, in.PinHash = req.ImageRef, pod.PinOf(req.Pod, req.Name).Hash()
	return in, nil
}

// hasOutdatedInputs reports whether the pod manager replaces a container for its build or its value. That is no reason if
// the user never changes either.
func (k *worker) hasOutdatedInputs(c *container) bool {
	r := k.a.w.releases
	return r != nil && (c.Name == releasedContainer || c.Name == r.app.reader) && pod.IsOutdated(k.input.Pod, c.ID)
}

// configHash hashes the values for restart-on-change, as the agent does.
func (n *objectNode) configHash(p *corev1.Pod, container, previous string) string {
	c, _ := pod.Find(&p.Spec, container)
	if n == nil || c == nil {
		return ""
	}
	return hashKey.StartupHash(p, c, n.objectCache, previous)
}
