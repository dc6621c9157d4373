package status

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// The termination messages of a pod share 12 KiB equally.
func TestTerminationMessagesShareLimit(t *testing.T) {
	long := func(n int) string { return strings.Repeat("ü", n) + "." }
	tests := map[string]struct {
		kinds           [3]int // init, normal and ephemeral containers
		message, before string // of the latest and the previous exit
		want, wantLast  int    // their lengths after truncation
	}{
		"short messages are not truncated":        {[3]int{1, 1, 1}, "bye", "hello", 3, 5},
		"a single container gets the whole limit": {[3]int{0, 1, 0}, long(2047), long(2047), 4095, 4095},
		"equal shares":                     {[3]int{1, 2, 1}, long(2047), "", 3071, 0},
		"all kinds count":                  {[3]int{4, 4, 4}, long(600), "", 1023, 0},
		"truncated at a rune boundary":     {[3]int{0, 12, 0}, long(512) + ".", "", 1024, 0},
		"the latest exit takes precedence": {[3]int{0, 12, 0}, long(450), long(450), 901, 123},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			in := Input{Pod: &corev1.Pod{}, Runtime: "containerd", Record: pod.Record{Containers: map[string]pod.ContainerRecord{}}}
			add := func(kind string, n int) corev1.Container {
				c := corev1.Container{Name: fmt.Sprintf("%s%d", kind, n)}
				in.Record.SetContainer(c.Name, pod.ContainerRecord{
					Attempts: 2,
					Exit:     &pod.Exit{ContainerID: c.Name, Attempt: 1, ExitCode: 1, Message: tt.message},
					Previous: &pod.Exit{ContainerID: c.Name + "0", ExitCode: 1, Message: tt.before},
				})
				return c
			}
			spec := &in.Pod.Spec
			for n := range tt.kinds[0] {
				spec.InitContainers = append(spec.InitContainers, add("init", n))
			}
			for n := range tt.kinds[1] {
				spec.Containers = append(spec.Containers, add("main", n))
			}
			for n := range tt.kinds[2] {
				c := add("debug", n)
				spec.EphemeralContainers = append(spec.EphemeralContainers, corev1.EphemeralContainer{Name: c.Name})
			}
			st := Compute(in)
			total := 0
			for _, list := range [][]corev1.ContainerStatus{st.InitContainerStatuses, st.ContainerStatuses, st.EphemeralContainerStatuses} {
				for _, s := range list {
					terminated, last := s.State.Terminated, s.LastTerminationState.Terminated
					require.NotNil(t, terminated, s.Name)
					require.NotNil(t, last, s.Name)
					require.Len(t, terminated.Message, tt.want, s.Name)
					require.Len(t, last.Message, tt.wantLast, s.Name)
					require.True(t, strings.HasSuffix(tt.message, terminated.Message), "the tail of a message is kept")
					require.True(t, strings.HasSuffix(tt.before, last.Message))
					total += len(terminated.Message) + len(last.Message)
				}
			}
			require.LessOrEqual(t, total, pod.PodMessageBytes)
			require.Equal(t, tt.message, in.Record.Containers["main0"].Exit.Message, "the record is not modified")
		})
	}
}
