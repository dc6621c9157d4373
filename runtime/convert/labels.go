package convert

import (
	"cmp"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"maps"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/values"
)

// Labels that sandboxes and containers carry. Tools such as crictl and log collectors read the io.kubernetes labels.
const (
	LabelPodName       = "io.kubernetes.pod.name"
	LabelPodNamespace  = "io.kubernetes.pod.namespace"
	LabelPodUID        = "io.kubernetes.pod.uid"
	LabelContainerName = "io.kubernetes.container.name"
	// LabelOwned names the program that owns an object; see Owner in runtime.Options. This package sets the label to the
	// agent's value, "true".
	LabelOwned = "nodelet.dev/owned"
)

// Annotations that sandboxes and containers carry.
const (
	AnnotationHash                = "io.kubernetes.container.hash"
	AnnotationRestartCount        = "io.kubernetes.container.restartCount"
	AnnotationTerminationPath     = "io.kubernetes.container.terminationMessagePath"
	AnnotationTerminationPolicy   = "io.kubernetes.container.terminationMessagePolicy"
	AnnotationPorts               = "io.kubernetes.container.ports"
	AnnotationPreStop             = "io.kubernetes.container.preStopHandler"
	AnnotationStopSignal          = "nodelet.dev/stop-signal"
	AnnotationPodGracePeriod      = "io.kubernetes.pod.terminationGracePeriod"
	AnnotationContainerKind       = "nodelet.dev/container-kind"
	AnnotationContainerImage      = "nodelet.dev/image"
	annotationContainerSpecHash   = "nodelet.dev/definition-hash" // nodelet's hash, if AnnotationHash holds the kubelet's hash
	annotationManifestName        = "nodelet.dev/manifest-name"   // the pod's name, if LabelPodName names the mirror pod
	annotationConfigHash          = "kubernetes.io/config.hash"   // the UID of a static pod
	AnnotationSpecHash            = "nodelet.dev/spec-hash"
	AnnotationSource              = "nodelet.dev/source"
	AnnotationOrigin              = "nodelet.dev/origin" // the manifest's path or URL
	annotationInputs              = "nodelet.dev/inputs" // see pod.Inputs
	AnnotationConfigDataHash      = "nodelet.dev/uses"   // hash of the ConfigMap and Secret data
	AnnotationResources           = "nodelet.dev/sizes"  // CPU and memory at creation
	AnnotationIDRange             = "nodelet.dev/users"  // host ID range of the user namespace
	AnnotationBootID              = "nodelet.dev/boot-id"
	AnnotationDevices             = "nodelet.dev/devices" // device IDs by resource, as JSON; compressed if large
	defaultTerminationGracePeriod = int64(corev1.DefaultTerminationGracePeriodSeconds)
)

// OwnedSelector selects the sandboxes and containers that have the agent's value of [LabelOwned].
func OwnedSelector() map[string]string { return map[string]string{LabelOwned: pod.SharedOwnerLabel} }

func identityLabels(p *corev1.Pod) map[string]string {
	return map[string]string{
		LabelPodName:      p.Name,
		LabelPodNamespace: p.Namespace,
		LabelPodUID:       string(p.UID),
		LabelOwned:        pod.SharedOwnerLabel,
	}
}

func identityAnnotations(p *corev1.Pod, specHash string) map[string]string {
	a := map[string]string{AnnotationPodGracePeriod: strconv.FormatInt(pod.GracePeriod(p), 10)}
	setIfNotEmpty(a, AnnotationSpecHash, specHash)
	setIfNotEmpty(a, AnnotationSource, pod.Source(p))
	setIfNotEmpty(a, AnnotationOrigin, pod.Origin(p))
	return a
}

// sandboxLabels returns the pod's labels, overridden by the identity labels.
func sandboxLabels(p *corev1.Pod) map[string]string {
	return labels.Merge(p.Labels, identityLabels(p))
}

// sandboxAnnotations returns the pod's annotations plus nodelet's annotations. A pod cannot set a reserved annotation, even
// if nodelet leaves that annotation empty.
func sandboxAnnotations(in SandboxInput) map[string]string {
	p := in.Pod
	annotations := maps.Clone(p.Annotations)
	if annotations == nil {
		annotations = map[string]string{}
	}
	for _, name := range []string{
		AnnotationSpecHash, AnnotationSource, AnnotationOrigin, AnnotationIDRange, AnnotationBootID, annotationManifestName,
	} {
		delete(annotations, name)
	}
	maps.Copy(annotations, identityAnnotations(p, in.SpecHash))
	if in.MirrorName != "" {
		annotations[annotationManifestName] = p.Name
		annotations[annotationConfigHash] = string(p.UID)
	}
	setIfNotEmpty(annotations, AnnotationIDRange, formatIDRange(in.Users))
	setIfNotEmpty(annotations, AnnotationBootID, in.Node.BootID)
	annotations[AnnotationResources] = pod.ResourcesOfPod(p).Encode()
	return annotations
}

func containerLabels(p *corev1.Pod, name string) map[string]string {
	labels := identityLabels(p)
	labels[LabelContainerName] = name
	return labels
}

func containerAnnotations(in ContainerInput) map[string]string {
	a := deviceAnnotations(in.Devices)
	maps.Copy(a, identityAnnotations(in.Pod, in.SpecHash))
	c := in.Container
	a[AnnotationHash] = pod.ContainerSpecHash(in.Pod, c)
	if pod.FromCluster(in.Pod) {
		a[annotationContainerSpecHash], a[AnnotationHash] = a[AnnotationHash], kubeletHash(c)
	}
	a[AnnotationRestartCount] = strconv.FormatUint(uint64(in.Attempt), 10)
	a[AnnotationContainerKind] = in.Kind.String()
	a[AnnotationContainerImage] = c.Image
	a[AnnotationResources] = pod.ResourcesOfContainer(&in.Pod.Spec, c).Encode()
	if in.Objects != nil {
		setIfNotEmpty(a, AnnotationConfigDataHash, in.UsesKey.Hash(in.Pod, c, in.Objects, ""))
		setIfNotEmpty(a, values.SecretVariablesAnnotation, values.SecretVariables(in.Pod, c, in.Objects))
		if pod.HasRevision(in.Pod, c) {
			setIfNotEmpty(a, annotationInputs, values.Inputs(in.Pod, c, in.Objects, values.Key(in.UsesKey)).Annotation())
		}
	}
	setIfNotEmpty(a, AnnotationTerminationPath, c.TerminationMessagePath)
	setIfNotEmpty(a, AnnotationTerminationPolicy, string(c.TerminationMessagePolicy))
	if len(c.Ports) > 0 {
		// API types always encode.
		if text, err := json.Marshal(c.Ports); err == nil {
			a[AnnotationPorts] = string(text)
		}
	}
	if c.Lifecycle != nil && c.Lifecycle.StopSignal != nil {
		a[AnnotationStopSignal] = string(*c.Lifecycle.StopSignal)
	}
	if h := pod.HookOf(c, pod.PreStop); h != nil {
		if text, err := pod.EncodeHandler(resolveNamedPorts(c, h)); err == nil {
			a[AnnotationPreStop] = text
		}
	}
	return a
}

// MarkDraft gives a container a hash that matches no spec, so that the planner removes the container instead of starting it. The hash
// keeps its version, because hashes of different versions count as equal.
func MarkDraft(config *runtimeapi.ContainerConfig) {
	version, _, _ := strings.Cut(cmp.Or(config.GetAnnotations()[annotationContainerSpecHash], config.GetAnnotations()[AnnotationHash]), "-")
	delete(config.GetAnnotations(), annotationContainerSpecHash)
	config.Annotations[AnnotationHash] = version + "-draft"
}

// kubeletHash returns the container hash that kruise-daemon reports and OpenKruise's manager recomputes from the spec.
// It covers the whole container, as in kubelets up to 1.30, because OpenKruise 1.8 does not know the later form.
func kubeletHash(c *corev1.Container) string {
	h := fnv.New32a()
	if text, err := json.Marshal(c); err == nil { // API types always encode
		h.Write(fmt.Appendf(nil, "([]uint8)%d", text)) // the kubelet hashes a go-spew dump of the bytes
	}
	return strconv.FormatUint(uint64(h.Sum32()), 16)
}

func setIfNotEmpty(m map[string]string, key, value string) {
	if value != "" {
		m[key] = value
	}
}

// resolveNamedPorts returns a hook with numeric ports, so that it can run without the spec.
func resolveNamedPorts(c *corev1.Container, h *corev1.LifecycleHandler) *corev1.LifecycleHandler {
	h = h.DeepCopy()
	for _, port := range c.Ports {
		if h.HTTPGet != nil && h.HTTPGet.Port.String() == port.Name {
			h.HTTPGet.Port = intstr.FromInt32(port.ContainerPort)
		}
		if h.TCPSocket != nil && h.TCPSocket.Port.String() == port.Name {
			h.TCPSocket.Port = intstr.FromInt32(port.ContainerPort)
		}
	}
	return h
}
