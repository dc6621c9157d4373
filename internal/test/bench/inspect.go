package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// Labels that distinguish the agents' pods from those created by raw CRI calls.
const (
	labelNamespace = "io.kubernetes.pod.namespace"
	labelName      = "io.kubernetes.pod.name"
)

// inspectConcurrency limits the concurrent calls of inspectAll.
const inspectConcurrency = 8

func isAgentPod(labels map[string]string) bool { return !strings.HasPrefix(labels[labelName], "raw-") }

// running returns the names of the agent's pods that have a running container.
func (r *rawCRIClient) running(ctx context.Context) (map[string]bool, error) {
	list, err := r.rt.ListContainers(ctx, &runtimeapi.ListContainersRequest{Filter: &runtimeapi.ContainerFilter{
		LabelSelector: map[string]string{labelNamespace: "bench"},
		State:         &runtimeapi.ContainerStateValue{State: runtimeapi.ContainerState_CONTAINER_RUNNING},
	}})
	if err != nil {
		return nil, fmt.Errorf("cannot list containers: %w", err)
	}
	names := map[string]bool{}
	for _, c := range list.GetContainers() {
		if isAgentPod(c.GetLabels()) {
			names[c.GetLabels()[labelName]] = true
		}
	}
	return names, nil
}

// countSandboxes counts the sandboxes of the agent's pods, or only those that are ready.
func (r *rawCRIClient) countSandboxes(ctx context.Context, ready bool) (int, error) {
	list, err := r.rt.ListPodSandbox(ctx, &runtimeapi.ListPodSandboxRequest{Filter: &runtimeapi.PodSandboxFilter{
		LabelSelector: map[string]string{labelNamespace: "bench"},
	}})
	if err != nil {
		return 0, fmt.Errorf("cannot list sandboxes: %w", err)
	}
	n := 0
	for _, s := range list.GetItems() {
		if isAgentPod(s.GetLabels()) && (!ready || s.GetState() == runtimeapi.PodSandboxState_SANDBOX_READY) {
			n++
		}
	}
	return n, nil
}

// containerStatuses returns the runtime statuses of a pod's containers. A kubelet appends its node name to the pod name.
func (r *rawCRIClient) containerStatuses(ctx context.Context, name string) ([]*runtimeapi.ContainerStatus, error) {
	list, err := r.rt.ListContainers(ctx, &runtimeapi.ListContainersRequest{Filter: &runtimeapi.ContainerFilter{
		LabelSelector: map[string]string{labelNamespace: "bench"},
	}})
	if err != nil {
		return nil, fmt.Errorf("cannot list containers: %w", err)
	}
	var out []*runtimeapi.ContainerStatus
	for _, c := range list.GetContainers() {
		if has := c.GetLabels()[labelName]; has != name && has != name+"-bench" {
			continue
		}
		s, err := r.rt.ContainerStatus(ctx, &runtimeapi.ContainerStatusRequest{ContainerId: c.GetId()})
		if status.Code(err) == codes.NotFound {
			continue // the agent has removed it since
		}
		if err != nil {
			return nil, fmt.Errorf("cannot get the status of a container: %w", err)
		}
		out = append(out, s.GetStatus())
	}
	return out, nil
}

// inspectAll times the minimum calls for discovering all pods: two lists, and the status of every sandbox and
// container.
func (r *rawCRIClient) inspectAll(ctx context.Context) (time.Duration, error) {
	began := time.Now()
	sandboxes, err := r.rt.ListPodSandbox(ctx, &runtimeapi.ListPodSandboxRequest{})
	if err != nil {
		return 0, fmt.Errorf("cannot list sandboxes: %w", err)
	}
	containers, err := r.rt.ListContainers(ctx, &runtimeapi.ListContainersRequest{})
	if err != nil {
		return 0, fmt.Errorf("cannot list containers: %w", err)
	}
	var all errgroup.Group
	all.SetLimit(inspectConcurrency)
	for _, s := range sandboxes.GetItems() {
		all.Go(func() error {
			_, err := r.rt.PodSandboxStatus(ctx, &runtimeapi.PodSandboxStatusRequest{PodSandboxId: s.GetId()})
			return err
		})
	}
	for _, c := range containers.GetContainers() {
		all.Go(func() error {
			_, err := r.rt.ContainerStatus(ctx, &runtimeapi.ContainerStatusRequest{ContainerId: c.GetId()})
			return err
		})
	}
	err = all.Wait()
	return time.Since(began), err
}

// startTime returns when the newest container of a pod started.
func (r *rawCRIClient) startTime(ctx context.Context, name string) (time.Time, error) {
	list, err := r.containerStatuses(ctx, name)
	if err != nil {
		return time.Time{}, err
	}
	var at time.Time
	for _, s := range list {
		if t := time.Unix(0, s.GetStartedAt()); t.After(at) {
			at = t
		}
	}
	if at.IsZero() {
		return at, fmt.Errorf("pod %s has no container", name)
	}
	return at, nil
}
