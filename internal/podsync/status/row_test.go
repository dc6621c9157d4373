package status_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/diagnosis"
)

// TestRow checks that the columns match those of kubectl get pods.
func TestRow(t *testing.T) {
	reason := func(s *corev1.ContainerStatus, reason, message string) {
		switch {
		case s.State.Waiting != nil:
			s.State.Waiting.Reason, s.State.Waiting.Message = reason, message
		case s.State.Terminated != nil:
			s.State.Terminated.Reason, s.State.Terminated.Message = reason, message
		}
	}
	for name, c := range map[string]struct {
		text   string // see parseContainers
		phase  corev1.PodPhase
		change func(p *corev1.Pod)
		want   diagnosis.Row
	}{
		"running": {
			"main:r, main:r", corev1.PodRunning,
			func(p *corev1.Pod) {
				p.Status.ContainerStatuses[0].Ready, p.Status.ContainerStatuses[1].RestartCount = true, 4
			},
			diagnosis.Row{Ready: 1, Total: 2, Status: "Running", Restarts: 4},
		},
		"sidecars count": {
			"side:s, init:x0, main:r", corev1.PodRunning,
			func(p *corev1.Pod) {
				p.Status.ContainerStatuses[0].Ready, p.Status.InitContainerStatuses[0].Ready = true, true
				p.Status.InitContainerStatuses[0].RestartCount, p.Status.InitContainerStatuses[1].RestartCount = 2, 1
			},
			diagnosis.Row{Ready: 2, Total: 2, Status: "Running", Restarts: 3},
		},
		"an exited sidecar does not show as initializing": {
			"side:b1, main:r", corev1.PodRunning, nil, diagnosis.Row{Total: 2, Status: "Running", Why: "side0 exited with code 1"},
		},
		"no statuses yet": {
			"main:-", corev1.PodPending, nil, diagnosis.Row{Total: 1, Status: "Pending"},
		},
		"being created": {
			"main:w", corev1.PodPending,
			func(p *corev1.Pod) { reason(&p.Status.ContainerStatuses[0], "ContainerCreating", "") },
			diagnosis.Row{Total: 1, Status: "ContainerCreating"},
		},
		"an empty reason is ignored": {
			"main:w", corev1.PodPending, nil, diagnosis.Row{Total: 1, Status: "Pending"},
		},
		"in back-off": {
			"main:b1", corev1.PodRunning,
			func(p *corev1.Pod) { reason(&p.Status.ContainerStatuses[0], "CrashLoopBackOff", "back-off 10s") },
			diagnosis.Row{Total: 1, Status: "CrashLoopBackOff", Why: "main0 exited with code 1"},
		},
		"the first container takes precedence": {
			"main:w, main:w", corev1.PodPending,
			func(p *corev1.Pod) {
				reason(&p.Status.ContainerStatuses[0], "ErrImagePull", "no such image")
				reason(&p.Status.ContainerStatuses[1], "ContainerCreating", "")
			},
			diagnosis.Row{Total: 2, Status: "ErrImagePull", Why: "main0: no such image"},
		},
		"failed": {
			"main:x3", corev1.PodFailed,
			func(p *corev1.Pod) { reason(&p.Status.ContainerStatuses[0], "Error", "disk is full\n") },
			diagnosis.Row{Total: 1, Status: "Error", Why: "main0 exited with code 3: disk is full"},
		},
		"job sidecars with ignored exit codes are skipped": {
			"main:x3, main:x0", corev1.PodSucceeded,
			func(p *corev1.Pod) {
				p.Spec.RestartPolicy = corev1.RestartPolicyNever
				for _, name := range []string{pod.JobSidecarEnv, pod.JobIgnoreExitCodeEnv} {
					p.Spec.Containers[0].Env = append(p.Spec.Containers[0].Env, corev1.EnvVar{Name: name, Value: "true"})
				}
			},
			diagnosis.Row{Total: 2, Status: "Completed"},
		},
		"failed without a reason": {
			"main:x3", corev1.PodFailed, nil, diagnosis.Row{Total: 1, Status: "ExitCode:3", Why: "main0 exited with code 3"},
		},
		"completed": {
			"main:x0", corev1.PodSucceeded, nil, diagnosis.Row{Total: 1, Status: "Completed"},
		},
		"completed after its init container had failed once": {
			"init:x1, main:x0", corev1.PodSucceeded, nil, diagnosis.Row{Total: 1, Status: "Completed"},
		},
		"one done, one running": {
			"main:x0, main:r", corev1.PodRunning, nil, diagnosis.Row{Total: 2, Status: "Running"},
		},
		"a pod-level reason": {
			"main:-", corev1.PodFailed,
			func(p *corev1.Pod) { p.Status.Reason, p.Status.Message = "Evicted", "the node was low on memory" },
			diagnosis.Row{Total: 1, Status: "Evicted", Why: "the node was low on memory"},
		},
		"a succeeded pod with a reason": {
			"main:x0", corev1.PodSucceeded,
			func(p *corev1.Pod) { p.Status.Reason = "Shutdown" },
			diagnosis.Row{Total: 1, Status: "Shutdown"},
		},
		"initialising": {
			"init:x0, init:r, init:w, main:w", corev1.PodPending,
			func(p *corev1.Pod) {
				reason(&p.Status.InitContainerStatuses[2], "PodInitializing", "")
				reason(&p.Status.ContainerStatuses[0], "PodInitializing", "")
			},
			diagnosis.Row{Total: 1, Status: "Init:1/3", Why: "init container init1 has not finished"},
		},
		"about to initialise": {
			"init:w, main:w", corev1.PodPending,
			func(p *corev1.Pod) { reason(&p.Status.InitContainerStatuses[0], "ContainerCreating", "") },
			diagnosis.Row{Total: 1, Status: "Init:0/1"},
		},
		"a sidecar that has not started": {
			"side:r, main:w", corev1.PodPending, nil, diagnosis.Row{Total: 2, Status: "Init:0/1"},
		},
		"a sidecar that restarts after an exit": {
			"side:again, main:w", corev1.PodPending, nil, diagnosis.Row{Total: 2, Status: "Init:0/1"},
		},
		"a sidecar without the started field": {
			"side:w, main:w", corev1.PodPending,
			func(p *corev1.Pod) { reason(&p.Status.InitContainerStatuses[0], "PodInitializing", "") },
			diagnosis.Row{Total: 2, Status: "Init:0/1"},
		},
		"an init container waits for its image": {
			"init:w, main:w", corev1.PodPending,
			func(p *corev1.Pod) { reason(&p.Status.InitContainerStatuses[0], "ErrImagePull", "no such image") },
			diagnosis.Row{Total: 1, Status: "Init:ErrImagePull", Why: "init0: no such image"},
		},
		"an init container failed": {
			"init:x4, main:w", corev1.PodPending,
			func(p *corev1.Pod) { reason(&p.Status.InitContainerStatuses[0], "Error", "bad") },
			diagnosis.Row{Total: 1, Status: "Init:Error", Why: "init0 exited with code 4: bad"},
		},
		"an init container failed without a reason": {
			"init:x4, main:w", corev1.PodPending, nil, diagnosis.Row{Total: 1, Status: "Init:ExitCode:4", Why: "init0 exited with code 4"},
		},
		"an init container failed permanently": {
			"init:x4, main:w", corev1.PodFailed,
			func(p *corev1.Pod) { reason(&p.Status.ContainerStatuses[0], "PodInitializing", "") },
			diagnosis.Row{Total: 1, Status: "Init:ExitCode:4", Why: "init0 exited with code 4"},
		},
		"the pod was terminated during initialization": {
			"init:w, main:w", corev1.PodFailed,
			func(p *corev1.Pod) {
				p.Status.Reason = "DeadlineExceeded"
				reason(&p.Status.ContainerStatuses[0], "PodInitializing", "")
			},
			diagnosis.Row{Total: 1, Status: "DeadlineExceeded"},
		},
		"the pod was terminated while running": {
			"main:x143", corev1.PodFailed,
			func(p *corev1.Pod) { p.Status.Reason, p.Status.Message = "DeadlineExceeded", "too late" },
			diagnosis.Row{Total: 1, Status: "DeadlineExceeded", Why: "too late"},
		},
		"one never started, the other failed": {
			"main:w, main:x1", corev1.PodFailed,
			func(p *corev1.Pod) { reason(&p.Status.ContainerStatuses[0], "ContainerCreating", "") },
			diagnosis.Row{Total: 2, Status: "ExitCode:1", Why: "main1 exited with code 1"},
		},
		"a status without a container in the spec": {
			"init:w, main:r", corev1.PodRunning,
			func(p *corev1.Pod) { p.Spec.InitContainers = nil },
			diagnosis.Row{Total: 1, Status: "Running"},
		},
		"a missing volume blocks the restart": {
			"main:x1", corev1.PodRunning,
			func(p *corev1.Pod) { p.Status.Reason, p.Status.Message = "FailedMount", "is the disk mounted?" },
			diagnosis.Row{Total: 1, Status: "FailedMount", Why: "is the disk mounted?"},
		},
		"deleted while running": {
			"main:r", corev1.PodRunning,
			func(p *corev1.Pod) { p.DeletionTimestamp = &metav1.Time{} },
			diagnosis.Row{Total: 1, Status: "Terminating"},
		},
		"deleted after completion": {
			"main:x0", corev1.PodSucceeded,
			func(p *corev1.Pod) { p.DeletionTimestamp = &metav1.Time{} },
			diagnosis.Row{Total: 1, Status: "Completed"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := &corev1.Pod{}
			spec, inits, mains := parseContainers(t, corev1.RestartPolicyAlways, c.text)
			p.Spec, p.Status.InitContainerStatuses, p.Status.ContainerStatuses = *spec, inits, mains
			p.Status.Phase = c.phase
			for i := range p.Spec.Containers { // parseContainers numbers all containers
				p.Spec.Containers[i].Name = "main" + string(rune('0'+i))
				if i < len(mains) {
					mains[i].Name = p.Spec.Containers[i].Name
				}
			}
			if c.change != nil {
				c.change(p)
			}
			require.Equal(t, c.want, diagnosis.RowOf(p))
		})
	}
}

func TestTerminationMessageStaysOnOneRow(t *testing.T) {
	p := &corev1.Pod{Status: corev1.PodStatus{ContainerStatuses: []corev1.ContainerStatus{{
		Name: "c", State: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{ExitCode: 1, Message: "a\n\tb\x1b[2J\n"}},
	}}}}
	require.Equal(t, `c exited with code 1: a\n\tb\x1b[2J`, diagnosis.RowOf(p).Why)
}
