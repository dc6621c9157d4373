package agent

import (
	"slices"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/source"
)

// send delivers the complete desired state of a source.
func (s *testAgent) send(name string, pods ...*corev1.Pod) {
	s.sendSet(objects.Set{Source: name, Pods: pods})
}

func (s *testAgent) sendSet(set objects.Set) {
	for i, p := range set.Pods {
		set.Pods[i] = fromSource(set.Source, p)
	}
	// A sent set is immutable, and tests reuse their slices.
	set.Pods, set.Objects = slices.Clone(set.Pods), slices.Clone(set.Objects)
	set.Workloads, set.SidecarSets = slices.Clone(set.Workloads), slices.Clone(set.SidecarSets)
	s.sourceChannels[set.Source] <- set
	s.settle()
}

// fromSource marks a pod as coming from the named source.
func fromSource(name string, p *corev1.Pod) *corev1.Pod {
	p = p.DeepCopy()
	if p.Annotations == nil {
		p.Annotations = map[string]string{}
	}
	p.Annotations[pod.SourceAnnotation] = name
	if p.Annotations[pod.OriginAnnotation] == "" {
		p.Annotations[pod.OriginAnnotation] = "/" + name + "/" + p.Name
	}
	return p
}

var (
	fileSource         = []string{objects.FileSource}
	fileAndHTTPSources = []string{objects.FileSource, source.HTTPName}
)

// sendWithClasses delivers pods and PriorityClasses of the manifest directory.
func (s *testAgent) sendWithClasses(classes []*schedulingv1.PriorityClass, pods ...*corev1.Pod) {
	s.sendSet(objects.Set{Source: "file", Pods: pods, Objects: objects.Append(nil, classes...)})
}

// sendWith delivers pods with the objects of a manifest, including those that are stored but not reconciled.
func (s *testAgent) sendWith(manifest string, pods ...*corev1.Pod) {
	m := source.Parse("objects.yaml", []byte(manifest))
	require.Empty(s, m.Errors())
	s.sendSet(objects.Set{Source: objects.FileSource, Pods: pods, Objects: slices.Concat(m.Objects, m.StoredOnly)})
	s.advance(3 * time.Second)
}

// sendBesideWorkload delivers bare Pods and a Deployment, whose pod web-0 has the given spec.
func (s *testAgent) sendBesideWorkload(web *corev1.Pod, pods ...*corev1.Pod) {
	d := apis.DefaultWorkload(&appsv1.Deployment{
		ObjectMeta: metaOf("web"), Spec: appsv1.DeploymentSpec{Template: corev1.PodTemplateSpec{Spec: web.Spec}},
	})
	s.sendSet(objects.Set{Source: "file", Pods: pods, Workloads: []apps.Object{d}})
}

// displaceStoppedPod returns a pod that waits to resume, and the pod that took its resources while it was stopped.
func (s *testAgent) displaceStoppedPod() (a, b *corev1.Pod) {
	s.limitToThreeCPUs()
	a, b = podWithCPU("a", "2"), podWithCPU("b", "2")
	s.send("file", a, b)
	require.NoError(s, s.a.StopPod(s.Context(), "shop", "a", nil))
	s.advance(15 * time.Second)
	require.NoError(s, s.a.StartPod(s.Context(), "shop", "a"))
	s.advance(15 * time.Second)
	require.Equal(s, []string{"b main"}, s.running())
	return a, b
}
