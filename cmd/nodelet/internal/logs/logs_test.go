package logs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/agentapi"
)

// newPod returns a pod whose container runs as id, or waits if id is empty.
func newPod(name, uid, id string) *corev1.Pod {
	p := &corev1.Pod{Namespace: "ns", Name: name, UID: types.UID(uid)}
	p.Spec.Containers = []corev1.Container{{Name: "app"}}
	if id != "" {
		p.Status.ContainerStatuses = []corev1.ContainerStatus{
			{Name: "app", ContainerID: id, State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}},
		}
	}
	return p
}

// echoPrinter returns a Printer whose logs consist of their request, without a newline.
func echoPrinter(out io.Writer) *Printer {
	return &Printer{Stdout: out, Stderr: out, MaxRequests: 5, Open: func(_ context.Context, r agentapi.LogRequest) (io.ReadCloser, error) {
		if r.Pod == "broken" {
			return nil, errors.New("no log")
		}
		text := r.Pod + "/" + r.Container + "?"
		if r.Options.TailLines != nil {
			text += fmt.Sprint("tailLines=", *r.Options.TailLines)
		}
		return io.NopCloser(strings.NewReader(text)), nil
	}}
}

func TestPrintSeparatesLogsAndContinuesAfterAFailure(t *testing.T) {
	var out strings.Builder
	a, b := newPod("a", "", ""), newPod("b", "", "")
	require.NoError(t, echoPrinter(&out).Print(t.Context(), []*corev1.Pod{a}))
	require.Equal(t, "a/app?", out.String(), "a single log is unchanged")
	out.Reset()
	require.EqualError(t, echoPrinter(&out).Print(t.Context(), []*corev1.Pod{a, newPod("broken", "", ""), b}), "no log")
	require.Equal(t, "a/app?\nb/app?\n", out.String())
}

func TestFollowGroupStreamsEachInstanceOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		created := newPod("a", "2", "resumed")
		status := &created.Status.ContainerStatuses[0]
		status.State = corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{}}
		status.LastTerminationState.Terminated = &corev1.ContainerStateTerminated{}
		steps := []*corev1.Pod{
			newPod("a", "1", "first"), newPod("a", "1", "first"),
			newPod("a", "2", ""), newPod("a", "2", "replaced"), newPod("a", "2", "replaced"),
			created, newPod("a", "2", "resumed"),
		}
		var out strings.Builder
		p := echoPrinter(&out)
		p.Request.Options.TailLines = new(int64(1))
		require.NoError(t, p.FollowGroup(t.Context(), func(context.Context) (pods []*corev1.Pod, final bool, err error) {
			if len(steps) > 0 {
				pods, steps = steps[:1], steps[1:]
			}
			return pods, len(steps) == 0, nil
		}))
		require.Equal(t, []string{"a/app?tailLines=1", "a/app?", "a/app?"}, strings.Fields(out.String()))
	})
}
