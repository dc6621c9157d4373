package agent

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/runtime/fakecri"
)

var restoredClaim = types.NamespacedName{Namespace: "shop", Name: "data"}

func (b backupFixture) restoreClaim() {
	location, err := b.a.PrepareClaimTransfer(b.Context(), restoredClaim, true)
	require.NoError(b, err)
	require.NoError(b, os.MkdirAll(location.Path(), 0o700))
	b.settle()
}

// setSeedOnClaim is setSeed for a seed that mounts the claim of web.
func (b backupFixture) setSeedOnClaim(form string, readOnly bool) {
	b.setSeed(form, "task1")
	var spec *corev1.PodSpec
	if form == "Pod" {
		spec = &b.set.Pods[0].Spec
	} else {
		spec = &apis.TemplateOf(b.set.Workloads[len(b.set.Workloads)-1]).Spec
	}
	spec.Volumes = b.web.Spec.Template.Spec.Volumes
	spec.Containers[0].VolumeMounts = []corev1.VolumeMount{{Name: "data", MountPath: "/data", ReadOnly: readOnly}}
}

// withRestoredClaim runs a test on an empty node whose claim has been restored.
func withRestoredClaim(t *testing.T, test func(b backupFixture)) {
	t.Helper()
	withChart(t, func(c chartFixture) {
		b := backupFixture{c}
		b.send(objects.FileSource)
		b.restoreClaim()
		b.mountClaim(restoredClaim.Name)
		test(b)
	})
}

func TestInstallSkipsTheJobsThatWriteToARestoredClaim(t *testing.T) {
	for _, form := range []string{"Job", "Pod", "pre-install", "post-install"} {
		t.Run(form, func(t *testing.T) {
			withRestoredClaim(t, func(b backupFixture) {
				b.restart()
				b.setSeedOnClaim(form, false)
				require.Empty(b, b.tasks())
				require.Contains(b, b.running(), "web-0 main")
				require.Len(b, b.eventsWithReason("seed", "NotRunAgain"), 1)
				b.restart()
				require.Empty(b, b.tasks())
				require.NoError(b, b.restartSeed())
				require.Equal(b, []string{"task1"}, b.tasks())
			})
		})
	}
}

func TestJobsThatRunDespiteARestoredClaim(t *testing.T) {
	for name, prepare := range map[string]func(b backupFixture){
		"upgrade hook": func(b backupFixture) { b.setSeedOnClaim("pre-install,pre-upgrade", false) },
		"reader":       func(b backupFixture) { b.setSeedOnClaim("pre-install", true) },
		"after the install": func(b backupFixture) {
			b.apply()
			b.restart()
			b.setSeedOnClaim("Job", false)
		},
		"restored after the install": func(b backupFixture) {
			b.apply()
			b.web.Spec.Replicas = new(int32(0))
			b.applyFor(time.Minute)
			b.restoreClaim()
			b.setSeedOnClaim("Job", false)
		},
		"claim deleted": func(b backupFixture) {
			require.NoError(b, b.a.DeleteClaim(b.Context(), restoredClaim))
			b.settle()
			b.restart()
			b.setSeedOnClaim("pre-install", false)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withRestoredClaim(t, func(b backupFixture) {
				prepare(b)
				require.Equal(b, []string{"task1"}, b.tasks())
			})
		})
	}
}

func TestReinstallSkipsARememberedJobOnARestoredClaim(t *testing.T) {
	withChart(t, func(c chartFixture) {
		b := backupFixture{c}
		b.mountClaim(restoredClaim.Name)
		b.setSeedOnClaim("Job", false)
		require.Equal(b, []string{"task1"}, b.tasks())
		b.removeManifestFor(time.Minute)
		b.restoreClaim()
		b.setSeedOnClaim("Job", false) // a new object, because the stored run shares the old one's slices
		apis.TemplateOf(b.set.Workloads[len(b.set.Workloads)-1]).Spec.Containers[0].Env[0].Value = "task2"
		require.Empty(b, b.tasks())
	})
}

func TestRepeatedInstallStillSkipsTheJobs(t *testing.T) {
	withRestoredClaim(t, func(b backupFixture) {
		b.mainContainer().Image = "app:typo"
		b.cri.SetImage(fakecri.Image{Ref: "app:typo", PullError: errors.New("not found")})
		b.setSeedOnClaim("pre-install", false)
		b.setHook("migrate", "pre-install,pre-upgrade", 1, "task2")
		migrate := &apis.TemplateOf(b.set.Workloads[len(b.set.Workloads)-1]).Spec
		migrate.Volumes = b.web.Spec.Template.Spec.Volumes
		migrate.Containers[0].VolumeMounts = []corev1.VolumeMount{{Name: "data", MountPath: "/data"}}
		require.Equal(b, []string{"task2"}, b.tasks())
		b.removeManifestFor(time.Minute)
		b.mainContainer().Image = "app:1"
		b.handle(controller.ForgetWorkload{Key: apps.Key{Kind: "Job", Namespace: "shop", Name: "seed"}}) // as nodelet delete does
		require.NotContains(b, b.tasks(), "task1")
		require.Contains(b, b.running(), "web-0 main")
	})
}
