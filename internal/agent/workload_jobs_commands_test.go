package agent

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func (r *rolloutFixture) failCommand(job string) {
	require.NoError(r, r.cri.ExitNamed(fakecri.ContainerKey{UID: string(r.uid(job + "-0")), Name: "main"}, 3, "Error"))
	r.advance(5 * time.Second)
}

func TestCommandRunsOnce(t *testing.T) {
	needs.Long(t)
	for name, interrupt := range map[string]func(*rolloutFixture){
		"failure": func(r *rolloutFixture) { r.failCommand("fix") },
		"reboot":  (*rolloutFixture).reboot,
		"drain": func(r *rolloutFixture) {
			require.NoError(r, r.a.Drain(r.Context()))
			r.advance(time.Minute)
			require.NoError(r, r.a.Undrain(r.Context()))
		},
		"deleted pod": func(r *rolloutFixture) {
			require.NoError(r, r.a.DeletePod(r.Context(), types.NamespacedName{Namespace: r.web.Namespace, Name: "fix-0"}, false))
		},
		"removed workload": func(r *rolloutFixture) { r.removeManifestFor(time.Minute) },
	} {
		t.Run(name, func(t *testing.T) {
			withRollouts(t, 1, func(r *rolloutFixture) {
				r.apply()
				require.NoError(r, r.runCommand("fix"))
				r.restart()
				require.Equal(r, "+fix-0=1", r.apply())
				r.expect(apps.ReasonAvailable, "web-0=1", "fix-0=1")

				interrupt(r)
				require.NotContains(r, r.applyFor(15*time.Minute), "+fix")
				r.expect(apps.ReasonAvailable, "web-0=1")
				require.Empty(r, r.problems())

				r.advance(time.Hour)
				require.Len(r, r.a.Pods(r.Context()).Items, 1)
				r.restart()
				require.Empty(r, r.apply())
				require.NoError(r, r.runCommand("fix"), "the name is free again")
			})
		})
	}
}

func TestCommandGetsTheRevisionInForce(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.setConfig("env", "a")
		r.setEnvFrom("env")
		r.apply()
		r.setConfig("env", "bad")
		r.applyImage("2")
		r.advance(time.Minute)
		require.NoError(r, r.runCommand("back"))
		r.expect(apps.ReasonRolledBack, "web-0=1a", "back-0=1a")

		r.web.Spec.Replicas = new(int32(0))
		r.apply()
		require.NoError(r, r.runCommand("zero"))
		r.expect(apps.ReasonScaledDown, "back-0=1a", "zero-0=1a")

		// A release neither waits for the commands nor updates them.
		r.web.Spec.Replicas = new(int32(1))
		r.setConfig("env", "b")
		r.apply()
		r.expect(apps.ReasonAvailable, "web-0=2b", "back-0=1a", "zero-0=1a")
	})
}

// A rollback pins the workload's image. The pin must neither replace the image of a command, nor be changed by that command.
func TestCommandImageReplacesOnlyThePinnedImage(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.setConfig("env", "a")
		r.setEnvFrom("env")
		r.apply()
		r.setConfig("env", "bad")
		r.applyImage("2")
		r.advance(time.Minute)
		r.runCommandWith("other", apps.CommandOverrides{Image: "app:2"})
		require.NoError(r, r.runCommand("same"))
		r.expect(apps.ReasonRolledBack, "web-0=1a", "other-0=2a", "same-0=1a")
	})
}

func TestCommandImageGetsItsOwnPullPolicy(t *testing.T) {
	for _, c := range []struct {
		image       string
		own, wanted corev1.PullPolicy
	}{
		{"app:3", corev1.PullAlways, corev1.PullIfNotPresent},
		{"app", corev1.PullIfNotPresent, corev1.PullAlways},
		{"app", corev1.PullNever, corev1.PullNever},
	} {
		withRollouts(t, 1, func(r *rolloutFixture) {
			r.mainContainer().ImagePullPolicy = c.own
			r.apply()
			r.runCommandWith("fix", apps.CommandOverrides{Image: c.image})
			require.Equal(r, c.wanted, r.getPod("fix-0").Spec.Containers[0].ImagePullPolicy, c)
		})
	}
}

func TestCommandUserReplacesTheWorkloadsUser(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		own := corev1.SecurityContext{RunAsUser: new(int64(7)), RunAsGroup: new(int64(8)), ReadOnlyRootFilesystem: new(true)}
		r.mainContainer().SecurityContext = own.DeepCopy()
		r.web.Spec.Template.Spec.SecurityContext = &corev1.PodSecurityContext{RunAsNonRoot: new(true)}
		r.apply()
		r.runCommandWith("user", apps.CommandOverrides{RunAsUser: new(int64(999))})
		r.runCommandWith("root", apps.CommandOverrides{RunAsUser: new(int64(0)), RunAsGroup: new(int64(0))})
		require.NoError(r, r.runCommand("same"))
		r.expect(apps.ReasonAvailable, "web-0=1", "user-0=1", "root-0=1", "same-0=1")

		user, root := own, own
		user.RunAsUser = new(int64(999))
		root.RunAsUser, root.RunAsGroup, root.RunAsNonRoot = new(int64(0)), new(int64(0)), new(false)
		for name, want := range map[string]corev1.SecurityContext{"web-0": own, "same-0": own, "user-0": user, "root-0": root} {
			require.Equal(r, &want, r.getPod(name).Spec.Containers[0].SecurityContext, name)
		}
	})
}

func (r *rolloutFixture) runCommandWith(job string, overrides apps.CommandOverrides) {
	request := agentapi.CommandRequest{Job: job, Command: []string{"repair"}, CommandOverrides: overrides}
	_, err := r.a.RunCommand(r.Context(), apps.KeyOf(r.web), request)
	require.NoError(r, err)
	r.advance(5 * time.Second)
}

func TestCommandPodIsNoServer(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		succeed := &corev1.ExecAction{Command: []string{"true"}}
		c := r.mainContainer()
		c.Args, c.Ports = []string{"serve"}, []corev1.ContainerPort{{ContainerPort: 80, HostPort: 18080}}
		c.LivenessProbe = &corev1.Probe{Exec: succeed}
		c.Lifecycle = &corev1.Lifecycle{PostStart: &corev1.LifecycleHandler{Exec: succeed}}
		r.web.Spec.Template.Spec.InitContainers = []corev1.Container{{Name: "migrate", Image: "tool:1", Command: succeedSoon()}}
		r.setSidecarSet("logs", strings.Join([]string{
			"selector: {matchExpressions: [{key: quiet, operator: DoesNotExist}]}",
			"containers: [{name: log, image: 'log:1', command: [sleep, infinity]}]",
		}, "\n"))
		r.apply()
		require.Len(r, r.getPod("web-0").Spec.Containers, 2)
		require.NoError(r, r.runCommand("fix"))

		p := r.getPod("fix-0")
		require.Equal(r, corev1.PodRunning, p.Status.Phase)
		require.Empty(r, p.Spec.InitContainers)
		require.Len(r, p.Spec.Containers, 1)
		c = &p.Spec.Containers[0]
		require.Empty(r, c.Args)
		require.Empty(r, c.Ports)
		require.Nil(r, c.LivenessProbe)
		require.Nil(r, c.Lifecycle)
		for label := range r.getPod("web-0").Labels {
			require.NotContains(r, p.Labels, label)
		}
	})
}

func TestOldestFinishedCommandMakesRoom(t *testing.T) {
	withRollouts(t, 0, func(r *rolloutFixture) {
		r.apply()
		for i := range 20 {
			require.NoError(r, r.runCommand(fmt.Sprint("fix", i)))
		}
		require.ErrorContains(r, r.runCommand("more"), "20 commands are still active")
		r.failCommand("fix7")
		r.failCommand("fix3")
		require.NoError(r, r.runCommand("more"))
		require.Len(r, r.a.Pods(r.Context()).Items, 20)
		require.Equal(r, corev1.PodFailed, r.getPod("fix3-0").Status.Phase)
	})
}

func TestDeclaredJobTakesTheNameOfACommand(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.apply()
		require.NoError(r, r.runCommand("fix"))
		r.set.Workloads = []apps.Object{jobOf("fix", "app:2")}
		r.apply()
		r.expect(apps.ReasonAvailable, "web-0=1", "fix-1=2")
	})
}
