package agent

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/test/needs"
)

// These tests cover containers that are new although the good revision has their image.

// codeSources has the ways in which the container main gets its code from the image task:TAG, beside its own image.
func codeSources() map[string]func(spec *corev1.PodSpec, tag string) {
	mount := corev1.VolumeMount{Name: "code", MountPath: "/code"}
	setVolume := func(spec *corev1.PodSpec, source corev1.VolumeSource) {
		spec.Volumes = append(spec.Volumes[:1:1], corev1.Volume{Name: "code", VolumeSource: source})
		spec.Containers[0].VolumeMounts = append(spec.Containers[0].VolumeMounts[:1:1], mount)
	}
	return map[string]func(*corev1.PodSpec, string){
		"image volume": func(spec *corev1.PodSpec, tag string) {
			setVolume(spec, corev1.VolumeSource{Image: &corev1.ImageVolumeSource{Reference: "task:" + tag}})
		},
		"init container": func(spec *corev1.PodSpec, tag string) {
			setVolume(spec, corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{}})
			spec.InitContainers = []corev1.Container{{Name: "copy", Image: "task:" + tag, Command: succeedSoon(), VolumeMounts: []corev1.VolumeMount{mount}}}
		},
	}
}

func TestContainerWithNewCodeIsChecked(t *testing.T) {
	needs.Long(t)
	for source, setCode := range codeSources() {
		for name, c := range map[string]struct {
			tag    string
			writes bool
			change string
		}{
			"new code writes":         {"3", true, fileChange},
			"new code writes nothing": {"3", false, ""},
			"the same code writes":    {"2", true, ""},
		} {
			t.Run(source+"/"+name, func(t *testing.T) {
				withRecreatedPod(t, nil, func(r *rolloutFixture) {
					r.mountClaim("data")
					setCode(&r.web.Spec.Template.Spec, "2")
					r.apply()
					r.dataChecker.changeFile()
					r.advance(time.Second)
					setCode(&r.web.Spec.Template.Spec, c.tag)
					r.setEnvValue("bad")
					r.applyFor(10 * time.Second)
					if c.writes {
						r.dataChecker.changeFile()
					}
					r.awaitVerdict("web")
					rollout := r.rollout("web")
					if c.change == "" {
						require.Equal(r, apps.ReasonRolledBack, rollout.Reason, rollout.Message)
					} else {
						require.Contains(r, rollout.Message, "not rolled back, because it may have migrated data: "+c.change)
					}
				})
			})
		}
	}
}

func TestContainerIsComparedWithItself(t *testing.T) {
	for _, change := range []string{"", fileChange} {
		withDataChecker(t, func(f *checkFixture) {
			f.useClaim()
			spec := &f.web.Spec.Template.Spec
			spec.Containers = append(spec.Containers, corev1.Container{Name: "backup", Image: "app:2"})
			f.install()
			f.mainContainer().Image = "app:2"
			f.mainContainer().ReadinessProbe = execProbe("false")
			f.deliver(20 * time.Second)
			if change != "" {
				f.dataChecker.changeFile()
			}
			f.expectOutcome(change)
		})
	}
}

func TestNewCodeIsPrecededByACopy(t *testing.T) {
	needs.Long(t)
	releases := codeSources()
	releases["the image of another writer"] = func(spec *corev1.PodSpec, tag string) {
		backup := corev1.Container{Name: "backup", Image: "db:2", Command: []string{"sleep", "infinity"}, VolumeMounts: spec.Containers[0].VolumeMounts}
		spec.Containers = append(spec.Containers[:1], backup)
		spec.Containers[0].Image = map[string]string{"2": "db:1", "3": "db:2"}[tag]
	}
	for name, setCode := range releases {
		t.Run(name, func(t *testing.T) {
			withData(t, func(d *dataFixture) {
				setCode(&d.web.Spec.Template.Spec, "2")
				d.applyFor(11 * time.Minute)
				copies := len(d.eventsWithReason("web", "ClaimCopied"))

				setCode(&d.web.Spec.Template.Spec, "3")
				d.mainContainer().ReadinessProbe = execProbe("false")
				d.applyFor(time.Minute)
				require.Len(d, d.eventsWithReason("web", "ClaimCopied"), copies+1)
				d.writeSchema("migrated")
				d.advance(11 * time.Minute)
				d.expectData(apps.ReasonRolledBack, "Bound=1, Copy=1, Displaced=migrated")
			})
		})
	}
}

// Nodelet 0.6.0 stored no image volumes with a revision.
func TestCodeSourcesAfterTheUpgrade(t *testing.T) {
	needs.Long(t)
	for name, c := range map[string]struct {
		workload string
		edit     func(spec *corev1.PodSpec)
		want     string
	}{
		"the same image volume": {"image-volume", func(*corev1.PodSpec) {}, apps.ReasonRolledBack},
		"the same init image":   {"init-copy", func(*corev1.PodSpec) {}, apps.ReasonRolledBack},
		"another init image": {"init-copy", func(spec *corev1.PodSpec) {
			spec.InitContainers[0].Image, spec.InitContainers[0].Command = "task:2", succeedSoon()
		}, isHeld},
		"another image volume": {"image-volume", func(spec *corev1.PodSpec) {
			spec.Volumes[slices.IndexFunc(spec.Volumes, func(v corev1.Volume) bool { return v.Image != nil })].Image.Reference = "code:2"
		}, isHeld},
	} {
		t.Run(name, func(t *testing.T) {
			withUpgradedMachine(t, "v0.6.0", "revisions", func(s *testAgent, manifests objects.Set) {
				s.advance(time.Minute)
				for _, name := range []string{"image-volume-0", "image-volume-trial-0", "init-copy-0", "init-copy-trial-0"} {
					require.NotContains(s, s.changedPods(), name)
				}
				manifests.Workloads = slices.Clone(manifests.Workloads)
				i := slices.IndexFunc(manifests.Workloads, func(w apps.Object) bool { return w.GetName() == c.workload })
				manifests.Workloads[i] = manifests.Workloads[i].DeepCopyObject().(apps.Object)
				spec := &apis.TemplateOf(manifests.Workloads[i]).Spec
				spec.Containers[0].ReadinessProbe = execProbe("false")
				c.edit(spec)
				s.sendSet(manifests)
				s.advance(2 * time.Minute)
				s.dataChecker.changeFile()
				s.awaitVerdict(c.workload)
				require.Equal(s, c.want, s.rollout(c.workload).Reason, s.rollout(c.workload).Message)
			})
		})
	}
}
