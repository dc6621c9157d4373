package agent

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/unshare"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// withMountedFiles runs web with the image reader:1, which reads the file VALUE of the ConfigMap conf only when it starts. web also
// mounts the Secret conf, and restarts on changes.
func withMountedFiles(t *testing.T, replicas int32, test func(r *rolloutFixture)) {
	t.Helper()
	unshare.Require(t)
	var fixture *rolloutFixture
	reader := func(ctx context.Context, p *fakecri.Process) int {
		var value []byte
		for _, m := range fixture.created(p.UID, p.Name, p.Attempt).GetMounts() {
			if m.GetContainerPath() == "/conf" {
				value, _ = os.ReadFile(filepath.Join(m.GetHostPath(), "VALUE"))
			}
		}
		return fixture.program(string(value))(ctx, p)
	}
	withRolloutsOf(t, replicas, map[string]fakecri.Program{"reader:1": reader}, func(r *rolloutFixture) {
		fixture = r
		template := &r.web.Spec.Template
		template.Labels, template.Annotations = map[string]string{"app": "web"}, map[string]string{pod.RestartOnChangeAnnotation: "true"}
		template.Spec.Volumes = []corev1.Volume{
			{Name: "conf", VolumeSource: corev1.VolumeSource{ConfigMap: &corev1.ConfigMapVolumeSource{LocalObjectReference: corev1.LocalObjectReference{Name: "conf"}}}},
			{Name: "tls", VolumeSource: corev1.VolumeSource{Secret: &corev1.SecretVolumeSource{SecretName: "conf"}}},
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
	withUpgradedMachine(t, "dc70f841", "workloads", func(s *testAgent, manifests objects.Set) {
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
		require.Equal(s, []string{"mounts-0", "mounts-surge"}, s.changedPods())
		require.Len(s, s.calls("StartContainer", "mounts-0"), 1)
		require.Equal(s, apps.RolloutComplete, s.rollout("mounts").Phase)
	})
}
