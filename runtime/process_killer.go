package runtime

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/moby/sys/signal"
	"golang.org/x/sys/unix"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// processKiller signals containers and shims directly, when the runtime cannot stop them.
type processKiller struct {
	cri     statusClient
	removed removedSandboxes
}

func (k *processKiller) killContainer(ctx context.Context, id string) error {
	response, err := k.cri.ContainerStatus(ctx, &runtimeapi.ContainerStatusRequest{ContainerId: id, Verbose: true})
	switch {
	case isNotFound(err):
		return nil
	case err != nil:
		return wrapError(err, ReasonKillContainer, "kill container %s", id)
	case response.GetStatus().GetState() == runtimeapi.ContainerState_CONTAINER_EXITED,
		response.GetStatus().GetState() == runtimeapi.ContainerState_CONTAINER_CREATED:
		return nil
	}
	pid, err := pidOf(response.GetInfo())
	if err != nil {
		return wrapError(err, ReasonKillContainer, "kill container %s", id)
	}
	if err := signalByPidfd(pid, id, unix.SIGKILL); err != nil {
		return wrapError(err, ReasonKillContainer, "kill container %s", id)
	}
	return nil
}

// signalPollInterval is how often a signalled container is checked for its exit.
const signalPollInterval = 100 * time.Millisecond

func (k *processKiller) signalContainer(ctx context.Context, id, name string, wait time.Duration) error {
	number, err := signal.ParseSignal(name)
	if err != nil {
		return pod.Errorf(pod.ClassInvalid, ReasonKillContainer, "cannot stop container %s with %q: there is no such signal", id, name)
	}
	if status, err := containerStatus(ctx, k.cri, id); isNotFound(err) ||
		err == nil && status.GetState() != runtimeapi.ContainerState_CONTAINER_RUNNING {
		return nil
	}
	pid := containerPID(ctx, k.cri, id)
	if pid == 0 {
		return pod.Errorf(pod.ClassUnknown, ReasonKillContainer, "cannot send %s to container %s: its process is not visible", name, id)
	}
	if err := signalByPidfd(pid, id, number); err != nil {
		return wrapError(err, ReasonKillContainer, "send %s to container %s", name, id)
	}
	deadline := time.NewTimer(wait)
	defer deadline.Stop()
	ticker := time.NewTicker(signalPollInterval)
	defer ticker.Stop()
	for {
		status, err := containerStatus(ctx, k.cri, id)
		if isNotFound(err) || err == nil && status.GetState() == runtimeapi.ContainerState_CONTAINER_EXITED {
			return nil
		}
		select {
		case <-deadline.C:
			return nil
		case <-ctx.Done():
			return wrapError(ctx.Err(), ReasonKillContainer, "wait for container %s to exit", id)
		case <-ticker.C:
		}
	}
}

// containerPID returns the PID of a container's main process, or zero if it is not visible.
func containerPID(ctx context.Context, cri statusClient, id string) int {
	statusCtx, done := context.WithTimeout(ctx, livenessTimeout)
	defer done()
	pid, _ := visiblePID(statusCtx, cri, id) // the container is gone or the runtime is unavailable
	return pid
}

// visiblePID is like containerPID, but returns an error if the status call fails.
func visiblePID(ctx context.Context, cri statusClient, id string) (int, error) {
	response, err := cri.ContainerStatus(ctx, &runtimeapi.ContainerStatusRequest{ContainerId: id, Verbose: true})
	if err != nil {
		return 0, err
	}
	if pid, err := pidOf(response.GetInfo()); err == nil && inContainer(pid, id) {
		return pid, nil
	}
	return 0, nil
}

// pidOf reads the PID from a verbose container status. The format is not part of CRI, but containerd and CRI-O share
// it.
func pidOf(info map[string]string) (int, error) {
	var parsed struct {
		Pid int `json:"pid"`
	}
	if err := json.Unmarshal([]byte(info["info"]), &parsed); err != nil {
		return 0, fmt.Errorf("cannot read the runtime's verbose status: %w", err)
	}
	if parsed.Pid <= 1 {
		return 0, pod.Errorf(pod.ClassUnknown, "", "the runtime's verbose status has no PID")
	}
	return parsed.Pid, nil
}
