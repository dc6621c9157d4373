package agent

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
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

func (r *rolloutFixture) renewCertificate(value string) {
	secret := &corev1.Secret{ObjectMeta: metaOf("conf"), Data: map[string][]byte{"tls.crt": []byte(value)}}
	r.set.Objects = []objects.Object{r.set.Objects[0], secret}
}

func TestNamedContainerRestartsForAMountedSecret(t *testing.T) {
	needs.Long(t)
	// Each function declares the container with a value of the annotation, and returns the name of its pod.
	for name, declare := range map[string]func(r *rolloutFixture, value string) string{
		"workload": func(r *rolloutFixture, value string) string {
			r.web.Spec.Replicas, r.web.Spec.Template.Annotations = new(int32(1)), map[string]string{pod.RestartOnChangeAnnotation: value}
			return "web-0"
		},
		"bare Pod": func(r *rolloutFixture, value string) string {
			r.set.Pods = []*corev1.Pod{editedPod(newPod("bare"), func(p *corev1.Pod) {
				p.Annotations = apps.Merge(p.Annotations, map[string]string{pod.RestartOnChangeAnnotation: value})
				p.Spec.Volumes, p.Spec.Containers[0].VolumeMounts = r.web.Spec.Template.Spec.Volumes, r.mainContainer().VolumeMounts
				p.Spec.Containers[0].Image = "reader:1"
			})}
			return "bare"
		},
		"sidecar": func(r *rolloutFixture, value string) string {
			r.web.Spec.Replicas = new(int32(1))
			annotation := strings.Replace(value, "main", "proxy", 1)
			r.web.Spec.Template.Spec.Volumes, r.web.Spec.Template.Annotations = nil, nil
			r.mainContainer().Image, r.mainContainer().VolumeMounts = "idle:1", nil
			r.set.SidecarSets = []*kruise.SidecarSet{r.newSidecarSet("proxy", `selector: {matchLabels: {app: web}}
patchPodMetadata: [{patchPolicy: Overwrite, annotations: {nodelet.dev/restart-on-change: "`+annotation+`"}}]
containers: [{name: proxy, image: "reader:1", volumeMounts: [{name: conf, mountPath: /conf}, {name: tls, mountPath: /tls}]}]
volumes: [{name: conf, configMap: {name: conf}}, {name: tls, secret: {secretName: conf}}]`)}
			return "web-0"
		},
	} {
		// A container that has started under "true" has the hash that nodelet 0.6.0 gave a named container.
		for _, first := range []string{"main", "true"} {
			t.Run(name+" "+first, func(t *testing.T) {
				withMountedFiles(t, 0, func(r *rolloutFixture) {
					r.setMaxUnavailable(1)
					p := declare(r, first)
					require.Equal(r, "+"+p+"=a", r.applyFor(time.Minute))
					declare(r, "main")
					require.Empty(r, r.applyFor(time.Minute), "naming the container restarts nothing")
					for _, value := range []string{"renewed", "renewed again"} {
						r.restart()
						r.renewCertificate(value)
						require.Equal(r, "-"+p+" +"+p+"=a", r.applyFor(15*time.Minute), value)
						require.Empty(r, r.problems())
					}
				})
			})
		}
	}
}

func TestFirstRenewalAfterAnUpgradeRestartsTheNamedContainer(t *testing.T) {
	needs.Long(t)
	withUpgradedMachine(t, "v0.6.0", "applications", func(s *testAgent, manifests objects.Set) {
		s.advance(time.Minute)
		s.restart()
		manifests.Workloads = slices.Clone(manifests.Workloads)
		for i, o := range manifests.Workloads {
			if deployment, is := o.(*appsv1.Deployment); is && o.GetName() == "named" { // the other Deployment keeps Recreate
				inPlace := deployment.DeepCopy()
				inPlace.Spec.Strategy = appsv1.DeploymentStrategy{
					Type:          appsv1.RollingUpdateDeploymentStrategyType,
					RollingUpdate: &appsv1.RollingUpdateDeployment{MaxUnavailable: new(intstr.FromInt32(1))},
				}
				manifests.Workloads[i] = inPlace
			}
		}
		s.sendSet(manifests)
		s.advance(time.Minute)
		require.Equal(s, []string{"argo-skip-running-0"}, s.changedPods(), "only the hook that is now skipped stops")

		manifests.Objects = slices.Clone(manifests.Objects)
		for i, o := range manifests.Objects {
			if secret, is := o.(*corev1.Secret); is && strings.HasPrefix(o.GetName(), "named") {
				edited := secret.DeepCopy()
				edited.Data, edited.StringData, manifests.Objects[i] = map[string][]byte{"WORD": []byte("renewed")}, nil, edited
			}
		}
		s.sendSet(manifests)
		s.advance(2 * time.Minute)
		for _, name := range []string{"named", "named-renewed"} {
			require.Len(s, s.calls("StartContainer", name+"-0"), 1, name)
			require.Equal(s, apps.RolloutComplete, s.rollout(name).Phase, name)
		}
	})
}

// The state file loses the hashes of mounted Secrets, which nodelet 0.6.0 did not write.
func TestUpgradeUpdatesNoNamedSidecarUntilItsSecretIsRenewed(t *testing.T) {
	needs.Long(t)
	const hot, conf = `{upgradeType: HotUpgrade, hotUpgradeEmptyImage: "empty:1"}`, "{name: conf, mountPath: /conf}, "
	for _, tt := range []struct{ strategy, mounts, start string }{
		{"{}", conf, "+web-0=a"}, {hot, conf, "+web-0=a"}, {"{}", "", "+web-0="}, {hot, "", "+web-0="},
	} {
		withMountedFiles(t, 1, func(r *rolloutFixture) {
			r.web.Spec.Template.Spec.Volumes, r.web.Spec.Template.Annotations = nil, nil
			r.mainContainer().Image, r.mainContainer().VolumeMounts = "idle:1", nil
			r.set.SidecarSets = []*kruise.SidecarSet{r.newSidecarSet("proxy", `selector: {matchLabels: {app: web}}
patchPodMetadata: [{annotations: {nodelet.dev/restart-on-change: proxy}}]
containers:
- {name: proxy, image: "reader:1", upgradeStrategy: `+tt.strategy+`, volumeMounts: [`+tt.mounts+`{name: tls, mountPath: /tls}]}
volumes: [{name: conf, configMap: {name: conf}}, {name: tls, secret: {secretName: conf}}]`)}
			require.Equal(r, tt.start, r.applyFor(15*time.Minute))
			r.stop()
			thirdPart, found := regexp.MustCompile(`\++v2[0-9a-f]{8}-[0-9a-f]{16}`), false
			rewriteState(r, filepath.Join(r.cfg.RootDirectory, stateFile), func(text string) string {
				found = found || thirdPart.MatchString(text)
				return thirdPart.ReplaceAllString(text, "")
			})
			require.True(r, found)
			r.start()
			require.Empty(r, r.applyFor(15*time.Minute))
			require.Empty(r, r.eventsWithReason("web-0", "SidecarUpdate"))

			r.renewCertificate("renewed")
			require.ElementsMatch(r, []string{"-web-0", tt.start}, strings.Fields(r.applyFor(15*time.Minute)))
			require.Equal(r, "1/1/1/1", podCounts(r.sidecarSetState("proxy").Status))
			require.Empty(r, r.problems())
		})
	}
}
