package agent

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/agent/executor"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/injection"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/source"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// Only selected pods get sidecars, and an agent restart does not repeat the injection.
func TestInjection(t *testing.T) {
	withAgent(t, fakecri.Options{}, []string{objects.FileSource}, func(s *testAgent) {
		sets := []*kruise.SidecarSet{s.newSidecarSet("logs", coldUpgradeSpec("log:1"))}
		s.sendWithSidecarSets(sets, selectedPod("web"), newPod("other"))
		require.Equal(t, "log=log:1 main=app:1", s.images("web"))
		require.Equal(t, "main=app:1", s.images("other"))
		p := s.getPod("web")
		require.Equal(t, "logs", p.Annotations[injection.AnnotationInjected])
		require.Contains(t, p.Spec.Containers[0].Env, corev1.EnvVar{Name: "IS_INJECTED", Value: "true"})
		cond := p.Status.Conditions[len(p.Status.Conditions)-1]
		require.Equal(t, pod.ConditionSidecarSetUpgradable, cond.Type)
		require.Equal(t, corev1.ConditionTrue, cond.Status)
		require.JSONEq(t, `{"logs":true}`, cond.Message)
		require.Equal(t, "1/1/1/1", podCounts(s.sidecarSetState("logs").Status))
		require.NotContains(t, s.eventCounts("logs"), "WithoutEffect", "the agent set the generation itself")
		before := len(s.calls("CreateContainer", ""))
		s.restart()
		require.Equal(t, "1/1/1/1", podCounts(s.sidecarSetState("logs").Status), "stored sets apply until the sources sync")
		s.sendWithSidecarSets(sets, selectedPod("web"), newPod("other"))
		s.advance(time.Minute)
		require.Len(t, s.calls("CreateContainer", ""), before)
		require.Equal(t, int64(1), s.sidecarSetState("logs").Status.ObservedGeneration)
	})
}

// If injection fails, the pod stays pending with a reason, and starts as soon as injection succeeds.
func TestInjectionFails(t *testing.T) {
	withAgent(t, fakecri.Options{}, []string{objects.FileSource}, func(s *testAgent) {
		clash := s.newSidecarSet("logs", "selector: {matchLabels: {app: web}}\ncontainers: [{name: main, image: x}]")
		s.sendWithSidecarSets([]*kruise.SidecarSet{clash}, selectedPod("web"))
		require.Empty(t, s.images("web"))
		p := s.getPod("web")
		require.Equal(t, "InjectionFailed", p.Status.Reason)
		require.Contains(t, p.Status.Message, `cannot inject SidecarSet logs: spec.containers[0] of the pod has the same name as sidecar "main"`)
		require.Len(t, s.eventsWithReason("web", "InjectionFailed"), 1)
		s.sendWithSidecarSets([]*kruise.SidecarSet{s.newSidecarSet("other", coldUpgradeSpec("log:1"))}, selectedPod("web"))
		require.Equal(t, "log=log:1 main=app:1", s.images("web"))
	})
}

// A pod from another source waits until the local manifests, which may declare SidecarSets, are read.
func TestPodWaitsForSidecarSetSource(t *testing.T) {
	withAgent(t, fakecri.Options{}, []string{objects.FileSource, source.HTTPName}, func(s *testAgent) {
		s.send(source.HTTPName, selectedPod("web"))
		require.Empty(t, s.images("web"))
		require.Equal(t, "SourcesNotReady", s.getPod("web").Status.Reason)
		s.sendWithSidecarSets([]*kruise.SidecarSet{s.newSidecarSet("logs", coldUpgradeSpec("log:1"))})
		require.Equal(t, "log=log:1 main=app:1", s.images("web"))
	})
}

// A cold upgrade pulls the image and then recreates only the sidecar, one pod at a time. Editing the pod keeps its
// sidecars.
func TestColdUpgrade(t *testing.T) {
	withAgent(t, fakecri.Options{}, []string{objects.FileSource}, func(s *testAgent) {
		pods := []*corev1.Pod{selectedPod("a"), selectedPod("b")}
		s.sendWithSidecarSets([]*kruise.SidecarSet{s.newSidecarSet("logs", coldUpgradeSpec("log:1"))}, pods...)
		s.advance(time.Minute)
		uid, oldStatuses := s.uid("a"), s.getPod("a").Status.ContainerStatuses
		s.sendWithSidecarSets([]*kruise.SidecarSet{s.newSidecarSet("logs", coldUpgradeSpec("log:2"))}, pods...)
		s.advance(2 * time.Minute)
		require.Equal(t, "log=log:2 main=app:1", s.images("a"))
		require.Equal(t, "log=log:2 main=app:1", s.images("b"))
		require.Equal(t, uid, s.uid("a"))
		for _, st := range s.getPod("a").Status.ContainerStatuses {
			at := slices.IndexFunc(oldStatuses, func(o corev1.ContainerStatus) bool { return o.Name == st.Name })
			require.Equal(t, st.Name == "main", st.ContainerID == oldStatuses[at].ContainerID)
		}
		require.Equal(t, "2/2/2/2", podCounts(s.sidecarSetState("logs").Status))
		require.Equal(t, []string{"SidecarUpdate"}, reasons(s.eventsWithReason("a", "SidecarUpdate")))
		s.sendWithSidecarSets([]*kruise.SidecarSet{s.newSidecarSet("logs", coldUpgradeSpec("log:2"))},
			editedPod(pods[0], func(p *corev1.Pod) { p.Spec.Containers[0].Image = "app:2" }), pods[1])
		s.advance(time.Minute)
		require.Equal(t, "log=log:2 main=app:2", s.images("a"))
		require.Equal(t, uid, s.uid("a"))
	})
}

// reasons returns the reason of each "reason message" event.
func reasons(events []string) []string {
	var out []string
	for _, e := range events {
		out = append(out, strings.Fields(e)[0])
	}
	return out
}

// A failed pull halts the rollout and leaves the old sidecar running. A valid image resumes the rollout.
func TestColdUpgradeFails(t *testing.T) {
	withAgent(t, fakecri.Options{}, []string{objects.FileSource}, func(s *testAgent) {
		pods := []*corev1.Pod{selectedPod("a"), selectedPod("b")}
		s.sendWithSidecarSets([]*kruise.SidecarSet{s.newSidecarSet("logs", coldUpgradeSpec("log:1"))}, pods...)
		s.advance(time.Minute)
		s.cri.Inject(fakecri.Fault{RPC: "PullImage", Image: "log:bad", Times: -1, Err: status.Error(codes.NotFound, "no such tag")})
		s.sendWithSidecarSets([]*kruise.SidecarSet{s.newSidecarSet("logs", coldUpgradeSpec("log:bad"))}, pods...)
		s.advance(5 * time.Minute)
		require.Equal(t, "log=log:1 main=app:1", s.images("a"), "the old sidecar keeps running")
		set := s.sidecarSetState("logs")
		require.Equal(t, "2/0/2/0", podCounts(set.Status))
		require.Equal(t, "Old", set.Pods[0].State)
		require.Contains(t, set.Pods[0].Error, "log: ErrImagePull: ")
		require.Equal(t, "Old", set.Pods[1].State)
		s.sendWithSidecarSets([]*kruise.SidecarSet{s.newSidecarSet("logs", coldUpgradeSpec("log:3"))}, pods...)
		s.advance(5 * time.Minute)
		require.Equal(t, "2/2/2/2", podCounts(s.sidecarSetState("logs").Status))
		require.Equal(t, "log=log:3 main=app:1", s.images("a"))
	})
}

// A change that cannot be applied in place causes a condition and an event. Reverting it clears the condition.
func TestNotUpgradableShown(t *testing.T) {
	withAgent(t, fakecri.Options{}, []string{objects.FileSource}, func(s *testAgent) {
		s.sendWithSidecarSets([]*kruise.SidecarSet{s.newSidecarSet("logs", coldUpgradeSpec("log:1"))}, selectedPod("a"))
		s.advance(time.Minute)
		other := strings.Replace(coldUpgradeSpec("log:1"), "name: log,", "name: log, args: [x],", 1)
		s.sendWithSidecarSets([]*kruise.SidecarSet{s.newSidecarSet("logs", other)}, selectedPod("a"))
		cond := s.sidecarCondition("a", pod.ConditionSidecarSetUpgradable)
		require.Equal(t, corev1.ConditionFalse, cond.Status)
		require.Equal(t, "UpdateImmutableField", cond.Reason)
		require.JSONEq(t, `{"logs":false}`, cond.Message)
		why := s.sidecarCondition("a", pod.ConditionSidecarSetOutdated)
		require.Equal(t, "SidecarSet logs cannot change spec.containers[log].args while the pod runs", why.Message)
		require.Equal(t, cond.LastTransitionTime, why.LastTransitionTime)
		require.Equal(t, "spec.containers[log].args", s.sidecarSetState("logs").Pods[0].Error)
		require.Contains(t, s.eventsWithReason("a", "NotUpgradablePods")[0], "spec.containers[log].args cannot change")
		require.Contains(t, s.eventsWithReason("logs", "NotUpgradablePods")[0], "Pod shop/a: SidecarSet logs cannot update")
		s.sendWithSidecarSets([]*kruise.SidecarSet{s.newSidecarSet("logs", coldUpgradeSpec("log:1"))}, selectedPod("a"))
		require.Equal(t, corev1.ConditionTrue, s.sidecarCondition("a", pod.ConditionSidecarSetUpgradable).Status)
		require.Empty(t, s.sidecarCondition("a", pod.ConditionSidecarSetOutdated))
	})
}

// In a hot upgrade, the standby container (slot) takes over, and then the old one gets the empty image. The pod stays
// ready, even across an agent restart.
func TestHotUpgrade(t *testing.T) {
	withAgent(t, fakecri.Options{}, []string{objects.FileSource}, func(s *testAgent) {
		s.sendWithSidecarSets([]*kruise.SidecarSet{s.newSidecarSet("mesh", hotUpgradeSpec("mesh:1"))}, selectedPod("a"))
		s.advance(time.Minute)
		require.Equal(t, "main=app:1 mesh-1=mesh:1 mesh-2=empty:1", s.images("a"))
		s.cri.Inject(fakecri.Fault{RPC: "StartContainer", Container: "mesh-2"})
		s.sendWithSidecarSets([]*kruise.SidecarSet{s.newSidecarSet("mesh", hotUpgradeSpec("mesh:2"))}, selectedPod("a"))
		require.Equal(t, "main=app:1 mesh-1=mesh:1", s.images("a"), "the new slot does not start")
		require.Equal(t, corev1.ConditionTrue, s.sidecarCondition("a", corev1.PodReady).Status)
		require.Equal(t, map[string]string{"mesh": "mesh-1 Starting"}, s.sidecarSetState("mesh").Pods[0].Slots)
		s.restart()
		s.sendWithSidecarSets([]*kruise.SidecarSet{s.newSidecarSet("mesh", hotUpgradeSpec("mesh:2"))}, selectedPod("a"))
		s.advance(2 * time.Minute)
		require.Equal(t, "main=app:1 mesh-1=empty:1 mesh-2=mesh:2", s.images("a"))
		require.Equal(t, map[string]string{"mesh": "mesh-2"}, s.sidecarSetState("mesh").Pods[0].Slots)
		require.Equal(t, "1/1/1/1", podCounts(s.sidecarSetState("mesh").Status))
		started := s.getPod("a")
		require.JSONEq(t, `{"mesh":"mesh-2"}`, started.Annotations[injection.AnnotationWorking])
		version := started.Annotations["version.sidecarset.kruise.io/mesh-2"]
		s.restart()
		s.sendWithSidecarSets([]*kruise.SidecarSet{s.newSidecarSet("mesh", hotUpgradeSpec("mesh:3"))}, selectedPod("a"))
		s.advance(2 * time.Minute)
		require.Equal(t, "main=app:1 mesh-1=mesh:3 mesh-2=empty:1", s.images("a"))
		require.Greater(t, s.getPod("a").Annotations["version.sidecarset.kruise.io/mesh-1"], version, "version numbers are never reused")
	})
}

// After a set is deleted, new pods do not get its sidecars. Running pods keep them, unless the set requested their
// removal.
func TestSidecarSetDeleted(t *testing.T) {
	withAgent(t, fakecri.Options{}, []string{objects.FileSource}, func(s *testAgent) {
		keep, remove := s.newSidecarSet("keep", coldUpgradeSpec("log:1")), s.newSidecarSet("remove", hotUpgradeSpec("mesh:1"), "nodelet.dev/on-delete: Remove")
		s.sendWithSidecarSets([]*kruise.SidecarSet{keep, remove}, selectedPod("a"))
		s.advance(time.Minute)
		require.Equal(t, "log=log:1 main=app:1 mesh-1=mesh:1 mesh-2=empty:1", s.images("a"))
		s.sendWithSidecarSets(nil, selectedPod("a"), selectedPod("b"))
		s.advance(time.Minute)
		require.Equal(t, "log=log:1 main=app:1", s.images("a"))
		require.Equal(t, "main=app:1", s.images("b"))
		s.restart()
		s.sendWithSidecarSets(nil, selectedPod("a"), selectedPod("b"))
		require.Equal(t, "log=log:1 main=app:1", s.images("a"))
		require.Empty(t, s.a.SidecarSets())
		s.sendWithSidecarSets(nil, selectedPod("b"))
		s.advance(time.Minute)
		s.sendWithSidecarSets(nil, selectedPod("b"))
		revisions, err := s.a.store.LoadEntries(executor.RevisionCollection)
		require.NoError(t, err)
		require.Empty(t, revisions, "unused revisions are deleted")
	})
}

// After the state file is lost, running pods are adopted with their sidecars, and the active slot is not disturbed.
func TestSidecarsWithoutState(t *testing.T) {
	withAgent(t, fakecri.Options{}, []string{objects.FileSource}, func(s *testAgent) {
		sets := func(image string) []*kruise.SidecarSet {
			return []*kruise.SidecarSet{s.newSidecarSet("mesh", hotUpgradeSpec(image))}
		}
		s.sendWithSidecarSets(sets("mesh:1"), selectedPod("a"))
		s.advance(time.Minute)
		s.sendWithSidecarSets(sets("mesh:2"), selectedPod("a"))
		s.advance(time.Minute)
		require.Equal(t, "main=app:1 mesh-1=empty:1 mesh-2=mesh:2", s.images("a"))
		before := len(s.calls("CreateContainer", ""))
		s.stop()
		s.cfg.RootDirectory += "-other"
		s.start()
		s.sendWithSidecarSets(append(sets("mesh:2"), s.newSidecarSet("later", "selector: {matchLabels: {app: web}}\ncontainers: [{name: later, image: x}]")), selectedPod("a"))
		s.advance(time.Minute)
		require.Equal(t, "main=app:1 mesh-1=empty:1 mesh-2=mesh:2", s.images("a"))
		require.Len(t, s.calls("CreateContainer", ""), before)
		require.Equal(t, "NotInjected", s.sidecarSetState("later").Pods[0].State)
	})
}

// A set that conflicts with another is reported, and takes effect when the other is deleted.
func TestConflictingSidecarSetIsRejected(t *testing.T) {
	withAgent(t, fakecri.Options{}, []string{objects.FileSource}, func(s *testAgent) {
		a, b := s.newSidecarSet("a", coldUpgradeSpec("log:1")), s.newSidecarSet("b", coldUpgradeSpec("log:2"))
		s.sendWithSidecarSets([]*kruise.SidecarSet{a, b}, selectedPod("web"))
		require.Equal(t, "log=log:1 main=app:1", s.images("web"))
		require.Len(t, s.a.SidecarSets(), 1)
		require.Contains(t, strings.Join(s.eventsWithReason("b", "FailedValidation"), "\n"), "SidecarSet a, which may select the same pods, has a container with this name")
		s.sendWithSidecarSets([]*kruise.SidecarSet{b}, selectedPod("new"))
		require.Equal(t, "log=log:2 main=app:1", s.images("new"))
	})
}

// No pod is updated until the pulls for the latest revision have succeeded or failed.
func TestSidecarImagesArePrePulled(t *testing.T) {
	// An instant pull could end before the second pod joins it, which would then pull again.
	o := fakecri.Options{Latency: map[string]time.Duration{"PullImage": time.Millisecond}}
	withAgent(t, o, []string{objects.FileSource}, func(s *testAgent) {
		s.sendWithSidecarSets([]*kruise.SidecarSet{s.newSidecarSet("logs", coldUpgradeSpec("log:1"))}, selectedPod("a"), selectedPod("b"))
		s.advance(time.Minute)
		s.cri.Inject(fakecri.Fault{RPC: "PullImage", Image: "log:2", Mode: fakecri.Slow, Delay: time.Minute})
		s.sendWithSidecarSets([]*kruise.SidecarSet{s.newSidecarSet("logs", coldUpgradeSpec("log:2"))}, selectedPod("a"), selectedPod("b"))
		s.advance(30 * time.Second)
		set := s.sidecarSetState("logs")
		require.Equal(t, "2/0/2/0", podCounts(set.Status))
		require.Equal(t, []string{"Old", "Old"}, []string{set.Pods[0].State, set.Pods[1].State})
		require.Equal(t, "pulling the images of revision "+set.Status.LatestRevision, set.Pods[0].Error)
		require.Empty(t, s.eventsWithReason("a", "SidecarUpdate"))
		s.advance(2 * time.Minute)
		require.Equal(t, "2/2/2/2", podCounts(s.sidecarSetState("logs").Status))
		require.Len(t, s.calls("PullImage", ""), 3, "the pods use the pre-pulled image")
		var object kruise.SidecarSet
		require.NoError(t, json.Unmarshal(s.sidecarSetState("logs").Object, &object))
		require.Equal(t, int32(2), object.Status.UpdatedReadyPods)
		require.Equal(t, injection.Hash(&object), object.Annotations[injection.AnnotationHash])
	})
}

// A remote source that has not synced since startup does not block updates of running pods.
func TestUnsyncedSourceDoesNotBlockSidecarUpdate(t *testing.T) {
	withAgent(t, fakecri.Options{}, []string{objects.FileSource, source.HTTPName}, func(s *testAgent) {
		s.cfg.PrepullImages = []string{"ahead:1"}
		s.restart()
		s.sendWithSidecarSets([]*kruise.SidecarSet{s.newSidecarSet("logs", coldUpgradeSpec("log:1"))}, selectedPod("a"))
		s.advance(time.Minute)
		s.sendWithSidecarSets([]*kruise.SidecarSet{s.newSidecarSet("logs", coldUpgradeSpec("log:2"))}, selectedPod("a"))
		s.advance(time.Minute)
		require.Equal(t, "log=log:2 main=app:1", s.images("a"))
		require.NotContains(t, s.pulled(), "ahead:1", "pre-pulls wait for the source's pods")
	})
}
