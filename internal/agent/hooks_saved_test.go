package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/apps"
)

// The agent stops between two hooks, so the outcome of the release has not changed since the first hook succeeded. The next release
// arrives with the start and replaces that hook's run at once, which leaves only the application's record of the success.
func TestSuccessOfPostUpgradeHookSurvivesARestart(t *testing.T) {
	withChart(t, func(c chartFixture) {
		declareUpgrade := func() {
			c.setHook("first", "post-upgrade", 0, "first")
			c.setHook("second", "post-upgrade", 1, "second")
			c.mainContainer().Image = "app:2"
		}
		c.apply()
		declareUpgrade()
		require.Equal(c, "-web-0 +web-0=2 first", c.applyFor(110*time.Second))
		require.Equal(c, apps.RolloutProgressing, c.latestRelease().Result)

		c.restart()
		c.setHook("first", "pre-upgrade", 0, "other")
		c.remove("second")
		c.mainContainer().Image = "app:3"
		require.Contains(c, c.applyFor(5*time.Minute), "other")

		declareUpgrade()
		require.Equal(c, "+web-0=2 second", c.applyFor(5*time.Minute), "the return runs only the hook that has not succeeded")
	})
}
