package preflight

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"k8s.io/apimachinery/pkg/util/wait"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/network/reach"
	"nodelet.dev/nodelet/internal/pod"
)

const (
	// trialName names trial sandboxes, and the temporary runtime handler that tests a new OCI runtime.
	trialName = "nodelet-trial"
	// trialLabel marks trial sandboxes. They lack the labels of a pod, so that agents ignore them.
	trialLabel = "nodelet.dev/trial"
	// trialTimeout bounds each step of a trial: the wait for another trial or for containerd, and a sandbox's start and removal.
	trialTimeout = time.Minute
)

// errTrialTimeout is the error of a sandbox that neither started nor failed.
var errTrialTimeout = fmt.Errorf("the runtime did not finish within %s", trialTimeout)

func isTrial(s *runtimeapi.PodSandbox) bool { return s.GetLabels()[trialLabel] != "" }

// trial starts sandboxes and removes them again. A runtime has one trial at a time.
type trial struct {
	machine Machine
	cri     Runtime
	lock    *os.File
	// cgroup is the parent of the sandboxes, at the top of the hierarchy. A runtime gives a sandbox the lowest CPU weight, so
	// it would starve next to busy siblings; its own parent has the default weight.
	cgroup string
}

// newTrial waits for other trials, and removes the remains of one that was killed.
func newTrial(ctx context.Context, m Machine, socket string, systemdDriver bool) (*trial, error) {
	lock, err := os.Open(m.path(filepath.Dir(socket))) // locking the directory needs no file
	if err != nil {
		return nil, err
	}
	var id unix.Stat_t
	if err = unix.Fstat(int(lock.Fd()), &id); err == nil {
		err = wait.PollUntilContextTimeout(ctx, 100*time.Millisecond, trialTimeout, true, func(context.Context) (bool, error) {
			return unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB) == nil, nil
		})
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("cannot wait for another nodelet check or setup: %w", err), lock.Close())
	}
	t := &trial{machine: m, lock: lock, cgroup: fmt.Sprintf("nodelet_trial_%x_%x", id.Dev, id.Ino)} // a dash would nest a slice
	if systemdDriver {
		t.cgroup += ".slice"
	}
	if t.cri, err = m.Runtime(socket, socket); err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	_ = t.removeSandboxes(ctx) // close tries again, and reports the error
	return t, nil
}

// start starts a sandbox and returns its ID. An empty handler is the runtime's default.
func (t *trial) start(ctx context.Context, handler string, network runtimeapi.NamespaceMode) (string, error) {
	if err := ctx.Err(); err != nil {
		return "", err
	}
	ctx, cancel := uninterruptible(ctx)
	defer cancel()
	response, err := t.cri.RunPodSandbox(ctx, &runtimeapi.RunPodSandboxRequest{RuntimeHandler: handler, Config: &runtimeapi.PodSandboxConfig{
		Metadata: &runtimeapi.PodSandboxMetadata{Name: trialName, Namespace: trialName, Uid: strconv.FormatInt(time.Now().UnixNano(), 10)},
		Labels:   map[string]string{trialLabel: "true"},
		Linux: &runtimeapi.LinuxPodSandboxConfig{CgroupParent: "/" + t.cgroup, SecurityContext: &runtimeapi.LinuxSandboxSecurityContext{
			NamespaceOptions: &runtimeapi.NamespaceOption{Network: network},
			Seccomp:          &runtimeapi.SecurityProfile{ProfileType: runtimeapi.SecurityProfile_RuntimeDefault},
		}},
	}})
	switch {
	case err == nil:
		return response.GetPodSandboxId(), nil
	case ctx.Err() != nil, status.Code(err) == codes.DeadlineExceeded:
		return "", errTrialTimeout
	}
	return "", runtimeError(status.Convert(err).Message())
}

// runtimeError is a message of the runtime. Advice depends on that text, and Error rewords it for people.
type runtimeError string

func (e runtimeError) Error() string { return printable.Line(pod.ShortenRuntimeMessage(string(e))) }

// uninterruptible returns the context of a step that would leave something behind if it were canceled.
func uninterruptible(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), trialTimeout) //nolint:forbidigo // see above
}

// locate returns the process and IPv4 address of a sandbox.
func (t *trial) locate(ctx context.Context, id string) (reach.Pod, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	response, err := t.cri.PodSandboxStatus(ctx, &runtimeapi.PodSandboxStatusRequest{PodSandboxId: id, Verbose: true})
	if err != nil {
		return reach.Pod{}, fmt.Errorf("cannot inspect the trial sandbox: %s", errorMessage(err))
	}
	var info struct{ PID int }
	if json.Unmarshal([]byte(response.GetInfo()["info"]), &info) != nil || info.PID <= 0 {
		return reach.Pod{}, errors.New("the runtime does not report the process of the trial sandbox")
	}
	network := response.GetStatus().GetNetwork()
	for _, ip := range slices.Concat([]*runtimeapi.PodIP{{Ip: network.GetIp()}}, network.GetAdditionalIps()) {
		if address, _ := netip.ParseAddr(ip.GetIp()); address.Is4() {
			return reach.Pod{PID: info.PID, IP: address}, nil
		}
	}
	return reach.Pod{}, errors.New("pods have no IPv4 address")
}

// close removes the sandboxes and their cgroup.
func (t *trial) close(ctx context.Context) error {
	ctx, cancel := uninterruptible(ctx)
	defer cancel()
	err := t.removeSandboxes(ctx)
	if err == nil {
		t.removeCgroup(ctx)
	}
	return errors.Join(err, t.cri.Close(), t.lock.Close())
}

// removeSandboxes selects by label, because a failed start or a killed trial can leave a sandbox too.
func (t *trial) removeSandboxes(ctx context.Context) error {
	ctx, cancel := uninterruptible(ctx)
	defer cancel()
	filter := &runtimeapi.PodSandboxFilter{LabelSelector: map[string]string{trialLabel: "true"}}
	list, err := t.cri.ListPodSandbox(ctx, &runtimeapi.ListPodSandboxRequest{Filter: filter})
	for _, sandbox := range list.GetItems() {
		_, errStop := t.cri.StopPodSandbox(ctx, &runtimeapi.StopPodSandboxRequest{PodSandboxId: sandbox.GetId()})
		_, errRemove := t.cri.RemovePodSandbox(ctx, &runtimeapi.RemovePodSandboxRequest{PodSandboxId: sandbox.GetId()})
		if err == nil {
			err = errors.Join(errStop, errRemove)
		}
	}
	if err != nil {
		return fmt.Errorf("cannot remove the sandbox %s: %w", trialName, runtimeError(err.Error()))
	}
	return nil
}

// removeCgroup ignores errors: the cgroup may never have been created, and the next trial reuses one that stays.
func (t *trial) removeCgroup(ctx context.Context) {
	if strings.HasSuffix(t.cgroup, ".slice") && t.machine.Root == "" {
		_ = exec.CommandContext(ctx, "systemctl", "stop", t.cgroup).Run()
	}
	for _, mount := range cgroupMounts(t.machine) {
		dir := t.machine.path(filepath.Join(mount.Mountpoint, t.cgroup))
		children, _ := os.ReadDir(dir) // of a sandbox that failed to start
		for _, child := range children {
			_ = unix.Rmdir(filepath.Join(dir, child.Name()))
		}
		_ = unix.Rmdir(dir)
	}
}
