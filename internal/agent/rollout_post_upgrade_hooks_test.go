package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
)

func TestPostUpgradeHookDoesNotRunForAFailingRelease(t *testing.T) {
	needs.Long(t)
	withChart(t, func(c chartFixture) {
		c.deliver("1")
		require.NotContains(c, c.deliver("bad")+c.applyFor(time.Hour), "post")
		c.expect(apps.ReasonRolledBack, "web-0=1")
		hook := c.rollout("post")
		require.Equal(c, apps.RolloutProgressing, hook.Phase)
		require.Equal(c, "this Helm hook starts when shop/deployment/web has rolled out", hook.Message)
		require.Equal(c, "ReleaseFailed shop/deployment/web", c.problems(), "the waiting hook is no problem")
		c.reboot()
		require.NotContains(c, c.applyFor(5*time.Minute), "post")
		c.web.Spec.Replicas = new(int32(0))
		require.NotContains(c, c.applyFor(5*time.Minute), "post", "scaling to zero repairs nothing")
		c.web.Spec.Replicas = new(int32(1))
		require.NotContains(c, c.deliver("1"), "post", "nor does it run for the undo")
	})
}

func TestPostUpgradeHookRunsAfterARetryThatSucceeds(t *testing.T) {
	needs.Long(t)
	withChart(t, func(c chartFixture) {
		setSecret := func(value string) {
			c.setConfig("env", "")
			c.set.Objects[1] = &corev1.Secret{ObjectMeta: metaOf("env"), Data: map[string][]byte{"VALUE": []byte(value)}}
		}
		c.setHook("post", "post-upgrade", 0, "post")
		setSecret("bad")
		c.apply()
		c.setEnvFrom("env")
		require.NotContains(c, c.applyFor(30*time.Second), "post")
		c.expect(apps.ReasonRolledBack, "web-0=1")
		setSecret("ok")
		require.Regexp(c, `\+web-0=1ok post$`, c.applyFor(30*time.Minute))
	})
}

func TestPostUpgradeHookWaitsForARestartWithNewValues(t *testing.T) {
	needs.Long(t)
	withChart(t, func(c chartFixture) {
		c.web.Spec.Template.Annotations = map[string]string{pod.RestartOnChangeAnnotation: "true"}
		c.setHook("post", "post-upgrade", 0, "post")
		c.setValue("a")
		c.applyFor(time.Hour)
		c.setValue("bad")
		require.NotContains(c, c.applyFor(time.Hour), "post")
	})
}

func TestHookThatIsAlsoPostInstall(t *testing.T) {
	needs.Long(t)
	t.Run("is the only migration", func(t *testing.T) {
		withChart(t, func(c chartFixture) {
			c.setHook("smoke", "post-upgrade", -1, "smoke")
			c.setHook("migrate", "post-install,post-upgrade", 0, "migrate")
			require.Equal(c, "+web-0=1 migrate", c.applyFor(5*time.Minute))
			c.mainContainer().Image = "app:bad"
			events := c.applyFor(5 * time.Minute)
			require.Contains(c, events, "migrate", "the new pods may need it, and the waiting hook of lower weight does not delay it")
			require.NotContains(c, events, "smoke")
		})
	})
	t.Run("follows a pre-upgrade hook", func(t *testing.T) {
		withChart(t, func(c chartFixture) {
			c.setHook("expand", "pre-upgrade", 0, "expand")
			c.setHook("contract", "post-install,post-upgrade", 0, "contract")
			require.Equal(c, "+web-0=1 contract", c.applyFor(5*time.Minute))
			c.mainContainer().Image = "app:bad"
			require.NotContains(c, c.applyFor(5*time.Minute), "contract")
			c.mainContainer().Image = "app:2"
			require.Regexp(c, `expand .*\+web-0=2 contract$`, c.applyFor(5*time.Minute))
		})
	})
}

func TestHeldBackWorkloadsDoNotDelayAPostUpgradeHook(t *testing.T) {
	needs.Long(t)
	setStatefulSet := func(strategy appsv1.StatefulSetUpdateStrategy) func(c chartFixture, image string) {
		return func(c chartFixture, image string) {
			set := &appsv1.StatefulSet{ObjectMeta: metaOf("other"), Spec: appsv1.StatefulSetSpec{
				Replicas: new(int32(2)), Selector: c.web.Spec.Selector, Template: *c.web.Spec.Template.DeepCopy(), UpdateStrategy: strategy,
			}}
			set.Spec.Template.Spec.Containers[0].Image = image
			c.put(set)
		}
	}
	for name, set := range map[string]func(c chartFixture, image string){
		"paused": func(c chartFixture, image string) {
			c.mainContainer().Image, c.web.Spec.Paused = image, image == "app:2"
		},
		"stopped": func(c chartFixture, image string) {
			c.mainContainer().Image = image
			if image == "app:2" {
				require.NoError(c, c.a.StopPod(c.Context(), "shop", "web-0", nil))
			}
		},
		"OnDelete": setStatefulSet(appsv1.StatefulSetUpdateStrategy{Type: appsv1.OnDeleteStatefulSetStrategyType}),
		"partitioned": setStatefulSet(appsv1.StatefulSetUpdateStrategy{
			Type: appsv1.RollingUpdateStatefulSetStrategyType, RollingUpdate: &appsv1.RollingUpdateStatefulSetStrategy{Partition: new(int32(1))},
		}),
	} {
		t.Run(name, func(t *testing.T) {
			withChart(t, func(c chartFixture) {
				c.setHook("post", "post-upgrade", 0, "post")
				set(c, "app:1")
				c.applyFor(time.Minute)
				set(c, "app:2")
				require.Contains(c, c.applyFor(5*time.Minute), "post")
			})
		})
	}
}

func TestDrainDoesNotCountAsARollout(t *testing.T) {
	withChart(t, func(c chartFixture) {
		c.setHook("post", "post-upgrade", 0, "post")
		c.apply()
		require.NoError(c, c.a.Drain(c.Context()))
		c.applyImage("bad")
		require.NoError(c, c.a.Undrain(c.Context()))
		require.NotContains(c, c.applyFor(5*time.Minute), "post")
	})
}

func TestRemovingAFailingWorkloadLetsThePostUpgradeHookRun(t *testing.T) {
	withChart(t, func(c chartFixture) {
		c.deliver("1")
		worker := deploymentOf(1, "app:bad")
		worker.SetName("worker")
		c.put(worker)
		require.NotContains(c, c.deliver("2"), "post")
		c.remove("worker")
		require.Equal(c, "post2", c.deliver("2"))
	})
}
