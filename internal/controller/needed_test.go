package controller

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

var webMeta = metav1.ObjectMeta{Namespace: "default", Name: "web"}

func claimVolume(name, claim string) corev1.Volume {
	return corev1.Volume{Name: name, PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: claim}}
}

// templateReferencing returns a template whose image, ConfigMap, pull secret and claim all have one name.
func templateReferencing(name string) corev1.PodTemplateSpec {
	ref := corev1.LocalObjectReference{Name: name}
	return corev1.PodTemplateSpec{Spec: corev1.PodSpec{
		Containers:       []corev1.Container{{Name: "main", Image: name, EnvFrom: []corev1.EnvFromSource{{ConfigMapRef: &corev1.ConfigMapEnvSource{LocalObjectReference: ref}}}}},
		ImagePullSecrets: []corev1.LocalObjectReference{ref}, Volumes: []corev1.Volume{claimVolume("v", name)}, DNSPolicy: corev1.DNSDefault,
	}}
}

func podReferencing(name string) *corev1.Pod {
	return testPod("web", func(p *corev1.Pod) { p.Spec = templateReferencing(name).Spec })
}

func setReferencing(name string) *kruise.SidecarSet {
	spec := templateReferencing(name).Spec
	return &kruise.SidecarSet{Name: "log", Spec: kruise.Spec{
		Containers: []kruise.Container{{Container: spec.Containers[0]}}, Volumes: spec.Volumes, ImagePullSecrets: spec.ImagePullSecrets, CustomVersion: name,
	}}
}

func managerAfterInitialRelist(t *testing.T, sources ...string) *Manager {
	t.Helper()
	m := testManager(t, sources...)
	m.pods.Apply(t0, podmanager.RuntimePodsListed{})
	return m
}

func describeUsers(users []objects.Referrer) string {
	var out []string
	for _, u := range users {
		text := fmt.Sprintf("%s %s", u.Owner.Kind, []string{"manifest", "pod", "revision", "injected"}[u.Use])
		if u.Superseded {
			text += " superseded"
		}
		out = append(out, text)
	}
	return strings.Join(out, ", ")
}

func TestReferences(t *testing.T) {
	remember := func(m *Manager, kind string, state workload.State) {
		m.workloads.states[apps.Key{Kind: kind, NamespacedName: podKey("web").NamespacedName}] = state
	}
	revise := func(m *Manager, names ...string) (h sidecarset.History) {
		for _, name := range names {
			h = h.Revise(setReferencing(name), t0)
		}
		m.sidecars.editHistories(func(s *historyState) { s.histories["log"] = h })
		return h
	}
	cronJob := &batchv1.CronJob{ObjectMeta: webMeta}
	cronJob.Spec.JobTemplate.Spec.Template = templateReferencing("a")
	deployment := &appsv1.Deployment{ObjectMeta: webMeta, Spec: appsv1.DeploymentSpec{Replicas: new(int32(0)), Template: templateReferencing("a")}}
	oldRevision := workload.State{Rollout: workload.Rollout{Current: new(templateReferencing("old"))}}
	oldRun := workload.State{Runs: map[string]workload.Run{"web-1": {Spec: batchv1.JobSpec{Template: templateReferencing("old")}}}}

	for name, tt := range map[string]struct {
		prepare func(m *Manager, set *objects.Set)
		want    map[string]string // the users of the image and the three objects of each name
	}{
		"a waiting pod": {
			func(_ *Manager, set *objects.Set) { set.Pods = []*corev1.Pod{podReferencing("a")} },
			map[string]string{"a": "Pod manifest"},
		},
		"a waiting pod of an unreadable file": {
			func(m *Manager, _ *objects.Set) {
				m.pods.Pods.Entries[podKey("web")] = &podmanager.Entry{}
				m.pods.Pods.Entries[podKey("web")].Desired = podReferencing("a")
			},
			map[string]string{"a": "Pod pod"},
		},
		"a postponed update of a bare pod": {
			func(m *Manager, set *objects.Set) {
				set.Pods = []*corev1.Pod{podReferencing("a")}
				run(m.pods, podReferencing("old"), podReferencing("old"))
			},
			map[string]string{"a": "Pod manifest", "old": "Pod pod superseded"},
		},
		"a terminating pod": {
			func(m *Manager, _ *objects.Set) {
				run(m.pods, podReferencing("a"), podReferencing("a"))
				m.pods.Apply(t0, podmanager.DeletePod{Key: podKey("web").NamespacedName})
			},
			map[string]string{"a": "Pod pod"},
		},
		"injected references are not marked as superseded": {
			func(m *Manager, set *objects.Set) {
				set.Pods = []*corev1.Pod{podReferencing("a")}
				run(m.pods, podReferencing("a"), podReferencing("added"))
			},
			map[string]string{"a": "Pod manifest", "added": "Pod injected"},
		},
		"workloads without pods": {
			func(_ *Manager, set *objects.Set) {
				set.Workloads = []apps.Object{
					cronJob, deployment, &appsv1.DaemonSet{ObjectMeta: webMeta, Spec: appsv1.DaemonSetSpec{Template: templateReferencing("a")}},
					&batchv1.Job{ObjectMeta: webMeta, Spec: batchv1.JobSpec{Suspend: new(true), Template: templateReferencing("a")}},
				}
			},
			map[string]string{"a": "CronJob manifest, DaemonSet manifest, Deployment manifest, Job manifest"},
		},
		"a rollback revision": {
			func(m *Manager, set *objects.Set) {
				set.Workloads = []apps.Object{deployment}
				remember(m, "Deployment", oldRevision)
			},
			map[string]string{"a": "Deployment manifest", "old": "Deployment revision superseded"},
		},
		"a revision whose source has not synced": {
			func(m *Manager, _ *objects.Set) {
				*m = *managerAfterInitialRelist(t, objects.FileSource, "http")
				remember(m, "Deployment", oldRevision)
			},
			map[string]string{"old": "Deployment revision"},
		},
		"the states of deleted workloads": {
			func(m *Manager, _ *objects.Set) { remember(m, "Deployment", oldRevision); remember(m, "Job", oldRun) },
			map[string]string{},
		},
		"a stored CronJob run": {
			func(m *Manager, set *objects.Set) {
				set.Workloads = []apps.Object{cronJob}
				remember(m, "CronJob", oldRun)
			},
			map[string]string{"a": "CronJob manifest", "old": "CronJob revision superseded"},
		},
		"a pinned SidecarSet without pods": {
			func(m *Manager, set *objects.Set) {
				revise(m, "unused", "pinned", "a")
				pinned := setReferencing("a")
				pinned.Spec.InjectionStrategy.Revision = &kruise.InjectionRevision{CustomVersion: new("pinned")}
				set.SidecarSets, set.Objects = []*kruise.SidecarSet{pinned}, []objects.Object{&corev1.Secret{ObjectMeta: webMeta}}
			},
			map[string]string{"a": "SidecarSet manifest", "pinned": "SidecarSet revision superseded"},
		},
		"the sidecars of a deleted set": {
			func(m *Manager, _ *objects.Set) {
				h := revise(m, "unused", "good", "now")
				run(m.pods, podReferencing("a"), podReferencing("a")).Sidecars = pod.Sidecars{"log": {LastReadyRevision: pod.SidecarRevision{Name: h[1].Name}, Revision: pod.SidecarRevision{Name: h[2].Name}}}
			},
			map[string]string{"a": "Pod pod", "good": "SidecarSet revision superseded", "now": "SidecarSet revision superseded"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			m, set := managerAfterInitialRelist(t, objects.FileSource), objects.Set{Source: objects.FileSource}
			tt.prepare(m, &set)
			needed := m.InUseWith(set)
			require.Equal(t, objects.FileSource, m.InUse().UnsyncedLocalSource(), "NeededWith must not apply the snapshot")
			deliver(m.pods, set)
			require.Equal(t, needed, m.InUse())
			require.Len(t, needed.Images, len(tt.want))
			require.Len(t, needed.Objects, 3*len(tt.want))
			for name, want := range tt.want {
				require.Equal(t, want, describeUsers(needed.Images[name]), "image %s", name)
				for _, kind := range []string{objects.ConfigMap, objects.Secret, objects.Claim} {
					ref := objects.Ref{Kind: kind, NamespacedName: podKey(name).NamespacedName}
					require.Equal(t, want, describeUsers(needed.Objects[ref]), "%s %s", kind, name)
				}
			}
		})
	}
}

// Objects of a cluster, and of namespaces that a SidecarSet does not select, are not needed. The images are needed anyway.
func TestNeededImagesOfEveryKind(t *testing.T) {
	p, blocked, set := podReferencing("main"), podReferencing("blocked"), setReferencing("sidecar")
	fromCluster(p)
	fromCluster(blocked)
	p.Spec.InitContainers = []corev1.Container{{Image: "init"}}
	p.Spec.EphemeralContainers = []corev1.EphemeralContainer{{Image: "debug"}}
	p.Spec.Volumes = append(p.Spec.Volumes, corev1.Volume{Image: &corev1.ImageVolumeSource{Reference: "volume"}})
	set.Spec.InitContainers = []kruise.Container{{Image: "sidecar-init", ImagePullPolicy: corev1.PullNever}}
	set.Spec.Containers[0].UpgradeStrategy = kruise.UpgradeStrategy{UpgradeType: kruise.HotUpgrade, HotUpgradeEmptyImage: "empty"}
	set.Spec.NamespaceSelector = &metav1.LabelSelector{MatchLabels: map[string]string{corev1.LabelMetadataName: "other"}}

	m := managerAfterInitialRelist(t)
	run(m.pods, p, p).Report.Record.Containers = map[string]pod.ContainerRecord{"main": {
		Pulled: pod.Pulled{Image: "web:3", Ref: "sha256:3"}, Swap: &pod.Swap{Good: "web:1", GoodID: "sha256:1", To: "web:2"},
	}}
	deliver(m.pods, objects.Set{Source: pod.ClusterSource, Blocked: []objects.BlockedPod{{Pod: blocked}}})
	deliver(m.pods, objects.Set{Source: objects.FileSource, SidecarSets: []*kruise.SidecarSet{set}, Objects: []objects.Object{&corev1.Secret{ObjectMeta: webMeta}}})
	require.ElementsMatch(t, strings.Fields("main init debug volume blocked sidecar sidecar-init empty web:3 sha256:3 web:1 sha256:1"),
		slices.Collect(maps.Keys(m.InUse().Images)))
	require.Empty(t, m.InUse().Objects)
}

func TestNeededClaimsFollowOrdinals(t *testing.T) {
	for replicas, want := range map[int32]string{0: "", 2: "data-web-5 data-web-6 old-web-5 old-web-6"} {
		o := &appsv1.StatefulSet{ObjectMeta: webMeta, Spec: appsv1.StatefulSetSpec{
			Replicas: &replicas, Ordinals: &appsv1.StatefulSetOrdinals{Start: 5},
			VolumeClaimTemplates: []corev1.PersistentVolumeClaim{{Name: "data"}},
		}}
		o.Spec.Template.Spec.Volumes = []corev1.Volume{claimVolume("data", "overridden")}
		m := managerAfterInitialRelist(t)
		m.workloads.states[apps.KeyOf(o)] = workload.State{Rollout: workload.Rollout{Current: &corev1.PodTemplateSpec{
			Spec: corev1.PodSpec{Hostname: "web-0", Volumes: []corev1.Volume{claimVolume("old", "old-web-0")}},
		}}}
		var got []string
		for ref := range m.InUseWith(objects.Set{Source: objects.FileSource, Workloads: []apps.Object{o}}).Objects {
			got = append(got, ref.Name)
		}
		require.ElementsMatch(t, strings.Fields(want), got)
	}
}

func TestNeededReportsCompleteness(t *testing.T) {
	lost := pod.Observation{TakenAt: t0.Wall, Sandboxes: []pod.Sandbox{{ID: "lost"}}}
	rebuilt := testPod("lost")
	rebuilt.Spec.DNSPolicy = ""
	withOrphan, withRebuilt := managerAfterInitialRelist(t), managerAfterInitialRelist(t)
	withOrphan.pods.Apply(t0, podmanager.RuntimeStatusChanged{UID: "lost", Observed: lost})
	run(withRebuilt.pods, rebuilt, rebuilt)
	for name, tt := range map[string]struct {
		m               *Manager
		images, objects bool
	}{
		"fully synced":              {managerAfterInitialRelist(t), true, true},
		"before the initial relist": {testManager(t), false, false},
		"unsynced local source":     {managerAfterInitialRelist(t, "http"), false, false},
		"unsynced cluster source":   {managerAfterInitialRelist(t, pod.ClusterSource), false, true},
		"an orphan":                 {withOrphan, true, false},
		"a reconstructed pod":       {withRebuilt, true, false},
	} {
		require.Equal(t, tt.images, tt.m.InUse().ImagesComplete(), name)
		require.Equal(t, tt.objects, tt.m.InUse().ObjectsComplete(), name)
	}
}
