package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/apps"
)

func TestRollbackUsesRemovedPriorityClass(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.web.Spec.ProgressDeadlineSeconds = new(int32(45))
		r.usePriorityClass("old", true)
		r.apply()
		r.usePriorityClass("new", false)
		r.applyImage("bad")
		r.restart()
		r.set.Pods = append(r.set.Pods, newPod("other"))
		r.apply()
		r.expect(apps.ReasonRolledBack, "web-0=1", "other=1")
		require.Equal(r, new(int32(100)), r.getPod("web-0").Spec.Priority)
		require.Empty(r, r.getPod("other").Spec.PriorityClassName, "a retained class is not the default")
		require.Len(r, r.a.components.Objects.PriorityClasses(), 2)

		r.applyImage("2")
		r.advance(15 * time.Minute)
		require.Len(r, r.a.components.Objects.PriorityClasses(), 1, "no revision needs the old class")
	})
}
