package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// The resources and variables that a sidecar derives from its pod are fixed at injection. Resizes, label changes, image
// updates and agent restarts do not recompute them.
func TestDerivedSidecarFieldsAreFixed(t *testing.T) {
	withAgent(t, fakecri.Options{}, []string{objects.FileSource}, func(s *testAgent) {
		set := func(image string) []*kruise.SidecarSet {
			return []*kruise.SidecarSet{s.newSidecarSet("logs", `
selector: {matchLabels: {app: web}}
containers:
- name: log
  image: "`+image+`"
  resourcesPolicy: {targetContainersMode: sum, resourcesExpr: {requests: {cpu: "cpu * 50%"}, limits: {memory: "200Mi - memory"}}}
  transferEnv: [{sourceContainerNameFrom: {fieldRef: {fieldPath: "metadata.labels['from']"}}, envName: HOME}]`)}
		}
		web := func(cpu, memory, from string) *corev1.Pod {
			return editedPod(selectedPod("a"), func(p *corev1.Pod) {
				p.Labels["from"] = from
				p.Spec.Containers[0].Env = []corev1.EnvVar{{Name: "HOME", Value: "/h"}}
				p.Spec.Containers[0].Resources = corev1.ResourceRequirements{
					Requests: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse(cpu)},
					Limits:   corev1.ResourceList{corev1.ResourceMemory: resource.MustParse(memory)},
				}
			})
		}
		requireSpec := func(image, cpu, memory string) {
			t.Helper()
			s.advance(time.Minute)
			spec := s.getPod("a").Spec
			require.Equal(t, "log="+image+" main=app:1", s.images("a"))
			require.Equal(t, "50m 100Mi", spec.Containers[0].Resources.Requests.Cpu().String()+" "+spec.Containers[0].Resources.Limits.Memory().String())
			require.Contains(t, spec.Containers[0].Env, corev1.EnvVar{Name: "HOME", Value: "/h"})
			require.Equal(t, cpu+" "+memory, spec.Containers[1].Resources.Requests.Cpu().String()+" "+spec.Containers[1].Resources.Limits.Memory().String())
		}
		s.sendWithSidecarSets(set("log:1"), web("100m", "100Mi", "main"))
		requireSpec("log:1", "100m", "100Mi")
		created := len(s.calls("CreateContainer", ""))
		s.sendWithSidecarSets(set("log:1"), web("200m", "100Mi", "nobody"))
		requireSpec("log:1", "200m", "100Mi")
		s.sendWithSidecarSets(set("log:1"), web("200m", "300Mi", "nobody"))
		requireSpec("log:1", "200m", "300Mi")
		s.restart()
		s.sendWithSidecarSets(set("log:1"), web("200m", "300Mi", "nobody"))
		requireSpec("log:1", "200m", "300Mi")
		require.Len(t, s.calls("CreateContainer", ""), created)
		s.sendWithSidecarSets(set("log:2"), web("200m", "300Mi", "nobody"))
		requireSpec("log:2", "200m", "300Mi")
	})
}
