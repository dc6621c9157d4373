package runtime_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime"
	"nodelet.dev/nodelet/runtime/convert"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// One hung shim must not hide the usage of other pods, which eviction ranking depends on.
func TestUsageWithHungShim(t *testing.T) {
	withFake(t, fakecri.Options{PullAny: true}, runtime.Options{}, func(f fake) {
		var uids []types.UID
		for _, name := range []string{"a", "b", "stuck"} {
			f.startOne(name)
			uids = append(uids, newPod(name).UID)
		}
		all, err := f.Usage(f.Context(), uids)
		require.NoError(f, err)
		require.Len(f, all, 3)

		defer f.server.Inject(fakecri.Fault{RPC: "ListContainerStats", Mode: fakecri.HangBefore, Times: -1, Match: func(c fakecri.Call) bool {
			podUID := c.Request.(*runtimeapi.ListContainerStatsRequest).GetFilter().GetLabelSelector()[convert.LabelPodUID]
			return podUID == "" || podUID == string(uids[2])
		}})()
		startedAt := time.Now()
		all, err = f.Usage(f.Context(), uids)
		require.Equal(f, pod.ClassDeadline, pod.ClassOf(err))
		require.Len(f, all, 2)
		require.NotZero(f, all[uids[0]][0].MemoryBytes)
		require.LessOrEqual(f, time.Since(startedAt), 10*time.Second)
		one, err := f.Usage(f.Context(), uids[:1])
		require.NoError(f, err)
		before, now := all[uids[0]][0], one[uids[0]][0]
		require.True(f, now.MeasuredAt.After(before.MeasuredAt))
		require.Greater(f, now.CPUNanoseconds, before.CPUNanoseconds)
		now.MeasuredAt, now.CPUNanoseconds = before.MeasuredAt, before.CPUNanoseconds
		require.Equal(f, before, now)
	})
}
