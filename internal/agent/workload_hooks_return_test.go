package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/test/needs"
)

func TestReturnRunsNoHookAndForwardAgainWaitsForThem(t *testing.T) {
	needs.Long(t)
	withChart(t, func(c chartFixture) {
		const upgrade = "backup migrate2 -web-0 +web-0=2 post2"
		require.Equal(c, "migrate1 +web-0=1", c.deliver("1"))
		require.Equal(c, upgrade, c.deliver("2"))
		require.Empty(c, c.latestRelease().SkippedHooks)

		require.Equal(c, "-web-0 +web-0=1", c.deliver("1"))
		require.Equal(c, []string{"shop/job/backup", "shop/job/migrate", "shop/job/post"}, c.latestRelease().SkippedHooks)
		require.Equal(c, apps.RolloutComplete, c.latestRelease().Result)
		require.Equal(c, apps.ReasonSuperseded, c.rollout("migrate").Reason)
		c.restart()
		require.Empty(c, c.deliver("1"))
		c.reboot()
		require.NotRegexp(c, "backup|migrate|post", c.deliver("1"))

		require.Equal(c, upgrade, c.deliver("2"))
	})
}

func TestReturnEndsTheProblemOfAFailedHook(t *testing.T) {
	withChart(t, func(c chartFixture) {
		c.deliver("1")
		c.setVersion("2")
		c.setHook("migrate", "pre-install,pre-upgrade", 0, "bad")
		require.Equal(c, "backup bad", c.applyFor(5*time.Minute))
		require.Equal(c, "ReleaseFailed shop/job/migrate", c.problems())
		require.Empty(c, c.deliver("1"))
		require.Empty(c, c.problems())
		require.Equal(c, apps.RolloutComplete, c.latestRelease().Result)
	})
}

func TestReturnLetsOnlyTheRunningHookFinish(t *testing.T) {
	needs.Long(t)
	for _, name := range []string{"migrate", "migrate-2"} { // the return removes the second name
		withChart(t, func(c chartFixture) {
			c.deliver("1")
			c.setVersion("2")
			c.remove("migrate")
			c.setHook(name, "pre-install,pre-upgrade", 0, "migrate2")
			require.Equal(c, "backup", c.applyFor(90*time.Second))

			c.remove(name)
			c.setVersion("1")
			require.Empty(c, c.applyFor(5*time.Second))
			require.Equal(c, apps.RolloutComplete, c.rollout(name).Phase, "the undo does not wait for the hook")
			c.restart()
			require.Equal(c, "migrate2", c.deliver("1"))
			require.Empty(c, c.calls("StopContainer", name+"-0"), name)
			require.Empty(c, c.calls("StopContainer", name+"-1"), name)
			require.Empty(c, c.problems())
			require.Len(c, c.a.Status(c.Context()).Workloads, 4, "a removed hook goes when it has finished")
		})
	}
}

func TestReturnEndsAHookThatCannotStart(t *testing.T) {
	needs.Long(t)
	withChart(t, func(c chartFixture) {
		c.setHook("migrate", "pre-install,pre-upgrade", 0, "m1")
		c.applyFor(2 * time.Minute)
		c.setHook("migrate", "pre-install,pre-upgrade", 0, "m2")
		c.setEnvFrom("late")
		apis.TemplateOf(c.set.Workloads[0]).Spec.Containers[0].EnvFrom = c.mainContainer().EnvFrom
		require.Empty(c, c.applyFor(15*time.Minute))
		require.NotEmpty(c, c.problems())

		c.mainContainer().EnvFrom = nil
		c.setHook("migrate", "pre-install,pre-upgrade", 0, "m1")
		c.apply()
		c.setConfig("late", "")
		require.Empty(c, c.applyFor(15*time.Minute), "the hook does not start when its ConfigMap arrives")
		require.Empty(c, c.problems())
	})
}

func TestReturnWithANewHookIsAnUpgrade(t *testing.T) {
	needs.Long(t)
	withChart(t, func(c chartFixture) {
		c.deliver("1")
		c.deliver("2")
		c.setHook("down", "pre-upgrade", -2, "down")
		require.Equal(c, "down backup migrate1 -web-0 +web-0=1 post1", c.deliver("1"))
		c.remove("down")
		require.Equal(c, "backup migrate2 -web-0 +web-0=2 post2", c.deliver("2"), "the data needs its migration again")
	})
}

func TestReturnRunsThePostUpgradeHookThatNeverCompleted(t *testing.T) {
	needs.Long(t)
	withChart(t, func(c chartFixture) {
		c.deliver("1")
		c.setVersion("2")
		require.Equal(c, "backup migrate2", c.applyFor(122*time.Second))
		require.NotContains(c, c.deliver("bad"), "post")

		require.Regexp(c, `^(-web-0 \+web-0=2 )?post2$`, c.deliver("2"))
		require.Equal(c, []string{"shop/job/backup", "shop/job/migrate"}, c.latestRelease().SkippedHooks)
		c.deliver("bad")
		require.NotContains(c, c.deliver("2"), "post", "it has completed now")
	})
}

func TestFailedHookDoesNotRunAgainAtARestart(t *testing.T) {
	withChart(t, func(c chartFixture) {
		c.deliver("1")
		c.setVersion("2")
		c.setHook("migrate", "pre-install,pre-upgrade", 0, "bad")
		require.Equal(c, "backup bad", c.applyFor(5*time.Minute))
		c.restart()
		require.Empty(c, c.applyFor(5*time.Minute), "the post-upgrade hook that waits too has not changed")
	})
}

func TestVersionThatWasTakenBackNeedsItsHooksAfterAHotfix(t *testing.T) {
	needs.Long(t)
	withChart(t, func(c chartFixture) {
		c.deliver("1")
		c.deliver("2")
		c.deliver("1")
		c.web.Spec.Template.Labels = map[string]string{"hotfix": "1"}
		c.deliver("1")
		c.web.Spec.Template.Labels = nil
		require.Equal(c, "backup migrate2 -web-0 +web-0=2 post2", c.deliver("2"))
	})
}

func TestBackupWaitsForTheMigrationOfAnEarlierRelease(t *testing.T) {
	needs.Long(t)
	withChart(t, func(c chartFixture) {
		c.deliver("1")
		c.setVersion("2")
		require.Equal(c, "backup", c.applyFor(65*time.Second))
		c.setVersion("1")
		c.applyFor(time.Second)
		c.setVersion("2")
		require.Equal(c, "migrate2", c.applyFor(90*time.Second), "a backup that ran beside it would have finished")
		require.Equal(c, "backup migrate2 -web-0 +web-0=2 post2", c.deliver("2"))
	})
}
