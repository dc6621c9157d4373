package agent

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/unshare"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// withMountedFiles runs web with the image reader:1, which reads the file VALUE of the ConfigMap conf only when it starts. web also
// mounts the Secret conf, and restarts on changes.
func withMountedFiles(t *testing.T, replicas int32, test func(r *rolloutFixture)) {
	t.Helper()
	unshare.Require(t)
	var fixture *rolloutFixture
	read := func(p *fakecri.Process) string {
		var value []byte
		for _, m := range fixture.created(p.UID, p.Name, p.Attempt).GetMounts() {
			if m.GetContainerPath() == "/conf" {
				value, _ = os.ReadFile(filepath.Join(m.GetHostPath(), "VALUE"))
			}
		}
		return string(value)
	}
	programs := map[string]fakecri.Program{
		"reader:1": func(ctx context.Context, p *fakecri.Process) int { return fixture.program(read(p))(ctx, p) },
		"render:1": func(_ context.Context, p *fakecri.Process) int { return strings.Count(read(p), "bad") },
	}
	withRolloutsOf(t, replicas, programs, func(r *rolloutFixture) {
		fixture = r
		template := &r.web.Spec.Template
		template.Labels, template.Annotations = map[string]string{"app": "web"}, map[string]string{pod.RestartOnChangeAnnotation: "true"}
		template.Spec.Volumes = []corev1.Volume{
			{Name: "conf", ConfigMap: &corev1.ConfigMapVolumeSource{Name: "conf"}},
			{Name: "tls", Secret: &corev1.SecretVolumeSource{SecretName: "conf"}},
		}
		r.mainContainer().Image = "reader:1"
		r.mainContainer().VolumeMounts = []corev1.VolumeMount{{Name: "conf", MountPath: "/conf"}, {Name: "tls", MountPath: "/tls"}}
		r.setConfig("conf", "a")
		test(r)
		r.removeAllPods()
	})
}

func TestEditOfAMountedConfigMapIsARollout(t *testing.T) {
	withMountedFiles(t, 2, func(r *rolloutFixture) {
		r.setMaxUnavailable(1)
		r.applyFor(time.Minute)
		r.setConfig("conf", "b")
		require.Equal(r, "-web-1 +web-1=b -web-0 +web-0=b", r.applyFor(15*time.Minute), "one pod at a time")
		r.expect(apps.ReasonAvailable, "web-0=b", "web-1=b")

		r.set.Objects[1] = &corev1.Secret{ObjectMeta: metaOf("conf"), Data: map[string][]byte{"tls.crt": []byte("renewed")}}
		require.Empty(r, r.applyFor(time.Minute), "a mounted Secret restarts nothing")
	})
}

func TestBrokenMountedConfigMapIsRolledBack(t *testing.T) {
	needs.Long(t)
	for name, strategy := range map[string]func(r *rolloutFixture){
		"surge":    func(*rolloutFixture) {},
		"in place": func(r *rolloutFixture) { r.setMaxUnavailable(1) },
		"recreate": func(r *rolloutFixture) {
			r.web.Spec.Strategy = appsv1.DeploymentStrategy{Type: appsv1.RecreateDeploymentStrategyType}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withMountedFiles(t, 1, func(r *rolloutFixture) {
				strategy(r)
				r.applyFor(time.Minute)
				r.setConfig("conf", "bad")
				r.applyFor(20 * time.Minute)
				r.expect(apps.ReasonRolledBack, "web-0=a")
				r.reboot()
				r.expect(apps.ReasonRolledBack, "web-0=a")
				r.setConfig("conf", "c")
				r.applyFor(2 * time.Minute)
				r.expect(apps.ReasonAvailable, "web-0=c")
			})
		})
	}
}

func TestEditOfAConfigMapThatAnInitContainerMountsReplacesThePod(t *testing.T) {
	needs.Long(t)
	withMountedFiles(t, 1, func(r *rolloutFixture) {
		r.web.Spec.Template.Spec.InitContainers = []corev1.Container{{Name: "render", Image: "render:1", VolumeMounts: r.mainContainer().VolumeMounts}}
		r.mainContainer().Image, r.mainContainer().VolumeMounts = "app:1", nil
		r.setMaxUnavailable(1)
		r.applyFor(15 * time.Minute)
		first := r.getPod("web-0").UID

		r.setConfig("conf", "bad")
		r.applyFor(30 * time.Minute)
		require.Equal(r, apps.ReasonRolledBack, r.rollout("web").Reason)
		require.True(r, podutil.IsPodReady(r.getPod("web-0")))

		r.setConfig("conf", "b")
		r.applyFor(15 * time.Minute)
		require.Equal(r, apps.ReasonAvailable, r.rollout("web").Reason)
		second := r.getPod("web-0").UID
		require.NotEqual(r, first, second)

		r.set.Objects[1] = &corev1.Secret{ObjectMeta: metaOf("conf"), Data: map[string][]byte{"tls.crt": []byte("renewed")}}
		require.Empty(r, r.applyFor(time.Minute), "a mounted Secret restarts nothing")
		r.restart()
		require.Empty(r, r.applyFor(time.Minute))
		require.Equal(r, second, r.getPod("web-0").UID)
	})
}

func TestMountedConfigMapRestartsOnlyWithTheAnnotation(t *testing.T) {
	withMountedFiles(t, 1, func(r *rolloutFixture) {
		annotations := r.web.Spec.Template.Annotations
		r.web.Spec.Template.Annotations = nil
		r.setMaxUnavailable(1)
		r.applyFor(time.Minute)
		r.web.Spec.Template.Annotations = annotations
		require.Empty(r, r.applyFor(time.Minute), "adding the annotation restarts nothing")
		r.setConfig("conf", "b")
		require.Equal(r, "-web-0 +web-0=b", r.applyFor(time.Minute))
		r.web.Spec.Template.Annotations = nil
		r.applyFor(time.Minute)
		r.setConfig("conf", "c")
		require.Empty(r, r.applyFor(time.Minute))
	})
}

func TestBarePodRestartsWithTheNewMountedFile(t *testing.T) {
	withMountedFiles(t, 0, func(r *rolloutFixture) {
		r.set.Pods = []*corev1.Pod{editedPod(newPod("bare"), func(p *corev1.Pod) {
			p.Annotations = apps.Merge(p.Annotations, r.web.Spec.Template.Annotations)
			p.Spec.Volumes, p.Spec.Containers[0].VolumeMounts = r.web.Spec.Template.Spec.Volumes, r.mainContainer().VolumeMounts
			p.Spec.Containers[0].Image = "reader:1"
		})}
		require.Equal(r, "+bare=a", r.apply())
		r.setConfig("conf", "b")
		require.Equal(r, "-bare +bare=b", r.apply())
	})
}

func TestSidecarRestartsWithTheNewMountedFile(t *testing.T) {
	needs.Long(t)
	withMountedFiles(t, 1, func(r *rolloutFixture) {
		r.web.Spec.Template.Spec.Volumes, r.web.Spec.Template.Annotations = nil, nil
		r.mainContainer().Image, r.mainContainer().VolumeMounts = "idle:1", nil
		r.set.SidecarSets = []*kruise.SidecarSet{r.newSidecarSet("proxy", `selector: {matchLabels: {app: web}}
patchPodMetadata: [{annotations: {nodelet.dev/restart-on-change: proxy}}]
containers: [{name: proxy, image: "reader:1", volumeMounts: [{name: conf, mountPath: /conf}]}]
volumes: [{name: conf, configMap: {name: conf}}]`)}
		require.Equal(r, "+web-0=a", r.applyFor(time.Minute))
		r.setConfig("conf", "b")
		require.Equal(r, "-web-0 +web-0=b", r.applyFor(15*time.Minute))
		r.setConfig("conf", "bad")
		r.applyFor(20 * time.Minute)
		r.expect(apps.ReasonAvailable, "web-0=b")
		require.Equal(r, "ReleaseFailed sidecarset/proxy", r.problems())
	})
}

func TestFirstEditAfterAnUpgradeRestartsTheReleasedContainer(t *testing.T) {
	needs.Long(t)
	withUpgradedMachine(t, "v0.1.0-2", "workloads", func(s *testAgent, manifests objects.Set) {
		s.advance(time.Minute)
		s.restart()
		s.sendSet(manifests)
		s.advance(time.Minute)
		require.Empty(s, s.changedPods())

		manifests.Objects = slices.Clone(manifests.Objects)
		for i, o := range manifests.Objects {
			if configMap, is := o.(*corev1.ConfigMap); is && o.GetName() == "mounts" {
				edited := configMap.DeepCopy()
				edited.Data["color"], manifests.Objects[i] = "red", edited
			}
		}
		s.sendSet(manifests)
		s.advance(2 * time.Minute)
		require.Equal(s, []string{"mounts-0"}, s.changedPods())
		require.Len(s, s.calls("StartContainer", "mounts-0"), 1)
		require.Equal(s, apps.RolloutComplete, s.rollout("mounts").Phase)
	})
}
