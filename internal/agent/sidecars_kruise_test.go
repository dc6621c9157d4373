package agent

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/unshare"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// This file covers the scenarios of OpenKruise's SidecarSet end-to-end tests that no other test in this package covers.

const fullSidecarSpec = `
selector: {matchLabels: {app: web}}
volumes: [{name: info, downwardAPI: {items: [{path: labels, fieldRef: {fieldPath: metadata.labels}}]}}]
containers:
- name: late
  image: late:1
  podInjectPolicy: AfterAppContainer
  shareVolumePolicy: {type: enabled}
  volumeMounts: [{name: info, mountPath: /info}]
  transferEnv: [{sourceContainerName: main, envName: HOME}, {sourceContainerNameFrom: {fieldRef: {fieldPath: "metadata.labels['from']"}}, envNames: [PORT]}, {sourceContainerNameFrom: {fieldRef: {fieldPath: "metadata.annotations['from']"}}, envNames: [ZONE]}]
- {name: early, image: "early:1"}
`

// podWithMountsAndEnv returns a pod with mounts to share and variables to transfer.
func podWithMountsAndEnv(name string) *corev1.Pod {
	return editedPod(selectedPod(name), func(p *corev1.Pod) {
		p.Labels["from"] = "main"
		p.Annotations = map[string]string{"from": "main"}
		p.Spec.Volumes = []corev1.Volume{{Name: "data", EmptyDir: &corev1.EmptyDirVolumeSource{}}}
		c := &p.Spec.Containers[0]
		c.Env = []corev1.EnvVar{{Name: "HOME", Value: "/home"}, {Name: "PORT", Value: "80"}, {Name: "ZONE", Value: "z"}, {Name: "SUB", Value: "s"}}
		c.VolumeMounts = []corev1.VolumeMount{{Name: "data", MountPath: "/data", SubPathExpr: "$(SUB)"}}
	})
}

// Injection covers container order, the set's volumes, shared mounts with their path variables, and transferEnv by
// name, label and annotation.
func TestKruiseInjection(t *testing.T) {
	unshare.Require(t)
	withAgent(t, fakecri.Options{}, []string{objects.FileSource}, func(s *testAgent) {
		s.sendWithSidecarSets([]*kruise.SidecarSet{s.newSidecarSet("rich", fullSidecarSpec)}, podWithMountsAndEnv("web"))
		require.Equal(t, "early=early:1 late=late:1 main=app:1", s.images("web"))
		p := s.getPod("web")
		var names []string
		for _, c := range p.Spec.Containers {
			names = append(names, c.Name)
		}
		require.Equal(t, []string{"early", "main", "late"}, names)
		late := p.Spec.Containers[2]
		var paths, env []string
		for _, m := range late.VolumeMounts {
			paths = append(paths, m.MountPath)
		}
		for _, e := range late.Env {
			env = append(env, e.Name+"="+e.Value)
		}
		require.Equal(t, []string{"/info", "/data"}, paths)
		require.Equal(t, []string{"SUB=s", "IS_INJECTED=true", "HOME=/home", "PORT=80", "ZONE=z"}, env)
		require.Empty(t, p.Spec.Containers[0].VolumeMounts, "this sidecar has no shareVolumePolicy")
		s.sendWithSidecarSets(nil) // unmounts the volume
		s.advance(time.Minute)
	})
}

// With the NotUpdate strategy, a native sidecar is injected and starts before the pod's own containers.
func TestKruiseNative(t *testing.T) {
	withAgent(t, fakecri.Options{}, []string{objects.FileSource}, func(s *testAgent) {
		set := s.newSidecarSet("native", "selector: {matchLabels: {app: web}}\ninitContainers: [{name: proxy, image: \"proxy:1\", restartPolicy: Always}]\nupdateStrategy: {type: NotUpdate}")
		s.sendWithSidecarSets([]*kruise.SidecarSet{set}, selectedPod("web"))
		require.Equal(t, "main=app:1 proxy=proxy:1", s.images("web"))
		started := s.calls("StartContainer", "web")
		require.Equal(t, "proxy", started[0].Container)
		require.Equal(t, "1/1/1/1", podCounts(s.sidecarSetState("native").Status))
	})
}

// namespaceSelector matches the configured namespace labels. Only new pods get the sidecars.
func TestKruiseNamespaces(t *testing.T) {
	withAgent(t, fakecri.Options{}, []string{objects.FileSource}, func(s *testAgent) {
		sets := []*kruise.SidecarSet{
			s.newSidecarSet("logs", "namespaceSelector: {matchLabels: {team: red}}\n"+coldUpgradeSpec("log:1")),
			s.newSidecarSet("named", strings.Replace("namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: other}}\n"+coldUpgradeSpec("log:2"), "name: log,", "name: own,", 1)),
		}
		s.sendWithSidecarSets(sets, selectedPod("old"))
		require.Equal(t, "main=app:1", s.images("old"))
		cfg := s.cfg
		cfg.NamespaceLabels = map[string]map[string]string{"shop": {"team": "red"}}
		s.a.current.Store(cfg)
		s.reconfigure()
		elsewhere := editedPod(selectedPod("far"), func(p *corev1.Pod) { p.Namespace = "other" })
		s.sendWithSidecarSets(sets, selectedPod("old"), selectedPod("new"), elsewhere)
		require.Equal(t, "main=app:1", s.images("old"))
		require.Equal(t, "log=log:1 main=app:1", s.images("new"))
		require.Equal(t, "main=app:1 own=log:2", s.images("far"))
		require.Equal(t, "1/1/1/1", podCounts(s.sidecarSetState("logs").Status))
	})
}

// A pod that matches both a canary set and its base gets only the canary.
func TestKruiseCanary(t *testing.T) {
	withAgent(t, fakecri.Options{}, []string{objects.FileSource}, func(s *testAgent) {
		base := s.newSidecarSet("base", coldUpgradeSpec("log:1"))
		canary := s.newSidecarSet("canary", "selector: {matchLabels: {app: web, canary: \"yes\"}}\ncontainers: [{name: log, image: \"log:2\"}]\nupdateStrategy: {type: NotUpdate}",
			`apps.kruise.io/sidecarset-canary: "true"`, "apps.kruise.io/sidecarset-base: base")
		canaryPod := editedPod(selectedPod("a"), func(p *corev1.Pod) { p.Labels["canary"] = "yes" })
		s.sendWithSidecarSets([]*kruise.SidecarSet{base, canary}, canaryPod)
		require.Equal(t, "log=log:2 main=app:1", s.images("a"))
		require.Equal(t, "0/0/0/0", podCounts(s.sidecarSetState("base").Status))
		require.Equal(t, "1/1/1/1", podCounts(s.sidecarSetState("canary").Status))
		s.sendWithSidecarSets([]*kruise.SidecarSet{base, canary}, canaryPod, selectedPod("b"))
		require.Equal(t, "log=log:1 main=app:1", s.images("b"))
	})
}

// If one of two sets is not upgradable, the pod's condition is False but the other set is still updated. Fixing the
// first set makes it True.
func TestKruiseTwoSets(t *testing.T) {
	withAgent(t, fakecri.Options{}, []string{objects.FileSource}, func(s *testAgent) {
		other := func(image string) *kruise.SidecarSet {
			return s.newSidecarSet("other", strings.Replace(coldUpgradeSpec(image), "name: log,", "name: other,", 1))
		}
		edited := strings.Replace(coldUpgradeSpec("log:2"), "name: log,", "name: log, args: [x],", 1)
		s.sendWithSidecarSets([]*kruise.SidecarSet{s.newSidecarSet("logs", coldUpgradeSpec("log:1")), other("o:1")}, selectedPod("web"))
		s.advance(time.Minute)
		s.sendWithSidecarSets([]*kruise.SidecarSet{s.newSidecarSet("logs", edited), other("o:2")}, selectedPod("web"))
		s.advance(time.Minute)
		require.Equal(t, "log=log:1 main=app:1 other=o:2", s.images("web"))
		cond := s.sidecarCondition("web", pod.ConditionSidecarSetUpgradable)
		require.Equal(t, corev1.ConditionFalse, cond.Status)
		require.JSONEq(t, `{"logs":false,"other":true}`, cond.Message)
		s.sendWithSidecarSets([]*kruise.SidecarSet{s.newSidecarSet("logs", coldUpgradeSpec("log:2")), other("o:2")}, selectedPod("web"))
		s.advance(time.Minute)
		require.Equal(t, "log=log:2 main=app:1 other=o:2", s.images("web"))
		require.Equal(t, corev1.ConditionTrue, s.sidecarCondition("web", pod.ConditionSidecarSetUpgradable).Status)
	})
}

// New pods get the named older version while updates are paused, and the latest one once they resume.
func TestKruiseCustomVersion(t *testing.T) {
	withAgent(t, fakecri.Options{}, []string{objects.FileSource}, func(s *testAgent) {
		set := func(image, more string) []*kruise.SidecarSet {
			return []*kruise.SidecarSet{s.newSidecarSet("logs", coldUpgradeSpec(image)+"\n"+more)}
		}
		s.sendWithSidecarSets(set("log:1", "customVersion: stable"))
		pinned := "customVersion: next\ninjectionStrategy: {revision: {customVersion: stable}}\n"
		s.sendWithSidecarSets(set("log:2", pinned+"updateStrategy: {paused: true}"), selectedPod("web"))
		s.advance(time.Minute)
		require.Equal(t, "log=log:1 main=app:1", s.images("web"))
		require.Equal(t, "1/0/1/0", podCounts(s.sidecarSetState("logs").Status))
		s.sendWithSidecarSets(set("log:2", pinned), selectedPod("web"))
		s.advance(time.Minute)
		require.Equal(t, "log=log:2 main=app:1", s.images("web"))
		s.sendWithSidecarSets(set("log:2", "injectionStrategy: {revision: {customVersion: gone}}"), selectedPod("web"), selectedPod("new"))
		require.Contains(t, strings.Join(s.eventsWithReason("logs", "FailedValidation"), "\n"), `"gone"; the previous version remains active`)
		s.advance(time.Minute)
		require.Equal(t, "log=log:2 main=app:1", s.images("new"))
	})
}

func TestNewSidecarSetWithUnknownPinBlocksNoPod(t *testing.T) {
	withAgent(t, fakecri.Options{}, []string{objects.FileSource}, func(s *testAgent) {
		sets := []*kruise.SidecarSet{s.newSidecarSet("logs", coldUpgradeSpec("log:1")+"\ninjectionStrategy: {revision: {revisionName: gone}}")}
		s.sendWithSidecarSets(sets, selectedPod("web"))
		require.Equal(t, "main=app:1", s.images("web"))
		require.Contains(t, strings.Join(s.eventsWithReason("logs", "FailedValidation"), "\n"), `revision "gone" not found`)
		s.restart()
		s.sendWithSidecarSets(sets, selectedPod("web"), selectedPod("new"))
		require.Equal(t, "main=app:1", s.images("new"))
		require.Empty(t, s.a.SidecarSets())
	})
}

// Injection patches annotations, subject to the whitelist ConfigMap if it exists.
func TestKruisePatches(t *testing.T) {
	withAgent(t, fakecri.Options{}, []string{objects.FileSource}, func(s *testAgent) {
		patched := func(key string) *kruise.SidecarSet {
			return s.newSidecarSet("patch-"+key, strings.Replace(coldUpgradeSpec("log:1"), "name: log,", "name: log-"+key+",", 1)+
				"\npatchPodMetadata: [{annotations: {"+key+": '{\"b\":2}'}, patchPolicy: MergePatchJson}]")
		}
		list := &corev1.ConfigMap{
			Namespace: "kruise-system", Name: "kruise-configuration", Annotations: map[string]string{pod.SourceAnnotation: objects.FileSource},
			Data: map[string]string{"SidecarSet_PatchPodMetadata_WhiteList": `{"rules": [{"allowedAnnotationKeyExprs": ["^mine$"]}]}`},
		}
		webPod := editedPod(selectedPod("web"), func(p *corev1.Pod) { p.Annotations = map[string]string{"mine": `{"a":1}`} })
		s.sendSet(objects.Set{Source: objects.FileSource, Pods: []*corev1.Pod{webPod}, Objects: []objects.Object{list}, SidecarSets: []*kruise.SidecarSet{patched("mine"), patched("other")}})
		require.JSONEq(t, `{"a":1,"b":2}`, s.getPod("web").Annotations["mine"])
		require.Empty(t, s.getPod("web").Annotations["other"])
		require.NotEmpty(t, s.eventsWithReason("patch-other", "FailedValidation"))
	})
}

// resourcesPolicy derives a sidecar's resources from the pod's.
func TestKruiseResources(t *testing.T) {
	withAgent(t, fakecri.Options{}, []string{objects.FileSource}, func(s *testAgent) {
		set := s.newSidecarSet("logs", `
selector: {matchLabels: {app: web}}
containers:
- name: log
  image: log:1
  resourcesPolicy: {targetContainersMode: sum, resourcesExpr: {requests: {cpu: "max(cpu * 50%, 10m)"}}}`)
		webPod := editedPod(selectedPod("web"), func(p *corev1.Pod) {
			p.Spec.Containers[0].Resources.Requests = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("200m")}
		})
		s.sendWithSidecarSets([]*kruise.SidecarSet{set}, webPod)
		require.Equal(t, "100m", s.getPod("web").Spec.Containers[0].Resources.Requests.Cpu().String())
	})
}

// A sidecar that would change the sandbox is not injected into a running pod, and the set's status gives the reason.
func TestLiveInjectionRefused(t *testing.T) {
	withAgent(t, fakecri.Options{}, []string{objects.FileSource}, func(s *testAgent) {
		s.sendWithSidecarSets(nil, selectedPod("web"))
		set := s.newSidecarSet("logs", `
selector: {matchLabels: {app: web}}
containers: [{name: log, image: "log:1", resources: {requests: {cpu: 10m}}, shareVolumeDevicePolicy: {type: enabled}}]`, "nodelet.dev/existing-pods: Inject")
		s.sendWithSidecarSets([]*kruise.SidecarSet{set}, selectedPod("web"))
		s.advance(time.Minute)
		require.Equal(t, "main=app:1", s.images("web"))
		require.Contains(t, s.sidecarSetState("logs").Pods[0].Error, "its QoS class would change from BestEffort to Burstable")
		require.Len(t, s.eventsWithReason("web", "InjectionFailed"), 1)
		require.Contains(t, strings.Join(s.eventsWithReason("logs", "WithoutEffect"), ""), "shareVolumeDevicePolicy")
	})
}

// A pod with a canary set never gets the base set, at creation or by live injection.
func TestCanaryOfExistingPods(t *testing.T) {
	withAgent(t, fakecri.Options{}, []string{objects.FileSource}, func(s *testAgent) {
		base := s.newSidecarSet("base", coldUpgradeSpec("log:1"), "nodelet.dev/existing-pods: Inject")
		canary := s.newSidecarSet("canary", "selector: {matchLabels: {canary: 'yes'}}\ncontainers: [{name: new, image: \"log:2\"}]\nupdateStrategy: {type: NotUpdate}",
			`apps.kruise.io/sidecarset-canary: "true"`, "apps.kruise.io/sidecarset-base: base")
		canaryPod := editedPod(selectedPod("a"), func(p *corev1.Pod) { p.Labels["canary"] = "yes" })
		s.sendWithSidecarSets(nil, selectedPod("b"))
		s.sendWithSidecarSets([]*kruise.SidecarSet{base, canary}, canaryPod, selectedPod("b"))
		s.advance(5 * time.Minute)
		require.Equal(t, "main=app:1 new=log:2", s.images("a"))
		require.Equal(t, "log=log:1 main=app:1", s.images("b"))
		require.EqualValues(t, 1, s.sidecarSetState("base").Status.MatchedPods)
	})
}

// Live injection is subject to admission like a new pod, and proceeds as soon as the node has enough resources.
func TestLiveInjectionNeedsResources(t *testing.T) {
	withAgent(t, fakecri.Options{}, []string{objects.FileSource}, func(s *testAgent) {
		s.stop()
		s.allocatable = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("1"), corev1.ResourceMemory: resource.MustParse("1Gi")}
		s.start()
		withCPU := func(p *corev1.Pod, cpu string) *corev1.Pod {
			return editedPod(p, func(p *corev1.Pod) {
				p.Spec.Containers[0].Resources.Requests = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse(cpu)}
			})
		}
		set := []*kruise.SidecarSet{s.newSidecarSet("logs",
			"selector: {matchLabels: {app: web}}\ncontainers: [{name: log, image: 'log:1', resources: {requests: {cpu: 700m}}}]", "nodelet.dev/existing-pods: Inject")}
		s.sendWithSidecarSets(nil, withCPU(selectedPod("a"), "200m"), withCPU(newPod("b"), "500m"))
		s.sendWithSidecarSets(set, withCPU(selectedPod("a"), "200m"), withCPU(newPod("b"), "500m"))
		s.advance(5 * time.Minute)
		require.Equal(t, "main=app:1", s.images("a"))
		require.Contains(t, s.sidecarSetState("logs").Pods[0].Error, "Not enough free resources on the node: cpu: requested 900m, other pods hold 500m of 1")
		require.Len(t, s.eventsWithReason("a", "InjectionFailed"), 1)
		s.sendWithSidecarSets(set, withCPU(selectedPod("a"), "200m"))
		s.advance(time.Minute)
		require.Equal(t, "log=log:1 main=app:1", s.images("a"))
	})
}
