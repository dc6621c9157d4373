package conformance

import (
	"maps"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

func sandboxNames(s *suite) {
	config := s.podConfig("names")
	p := s.runPodWith(config)
	_, err := s.RunPodSandbox(s.ctx, &runtimeapi.RunPodSandboxRequest{Config: config})
	s.requireNameConflict(err)

	_, err = s.StopPodSandbox(s.ctx, &runtimeapi.StopPodSandboxRequest{PodSandboxId: p.id})
	require.NoError(s, err)
	_, err = s.RunPodSandbox(s.ctx, &runtimeapi.RunPodSandboxRequest{Config: config})
	s.requireNameConflict(err)

	_, err = s.RemovePodSandbox(s.ctx, &runtimeapi.RemovePodSandboxRequest{PodSandboxId: p.id})
	require.NoError(s, err)
	again := s.runPodWith(config)
	require.NotEqual(s, p.id, again.id)

	next := s.podConfig("names")
	next.Metadata.Uid, next.Metadata.Attempt = config.GetMetadata().GetUid(), 1
	s.runPodWith(next)
}

func stopSandbox(s *suite) {
	p := s.runPod("stopped")
	runningID := s.run(p, "running", "sh", "-c", waitForTERM)
	s.waitLog(p, "running", "armed")
	createdID := s.create(p, s.containerConfig("created", "true"))
	for range 2 {
		_, err := s.StopPodSandbox(s.ctx, &runtimeapi.StopPodSandboxRequest{PodSandboxId: p.id})
		require.NoError(s, err)
	}
	sandbox := s.podStatus(p.id)
	require.Equal(s, runtimeapi.PodSandboxState_SANDBOX_NOTREADY, sandbox.GetState())
	require.Empty(s, sandbox.GetNetwork().GetIp())
	got := s.status(runningID)
	require.Equal(s, exited, got.GetState())
	require.Equal(s, int32(137), got.GetExitCode(), "StopPodSandbox kills containers without a grace period")
	require.Equal(s, created, s.status(createdID).GetState())

	require.Error(s, s.tryStart(createdID), "nothing starts in a stopped sandbox")
	require.Equal(s, exited, s.status(createdID).GetState())
	_, err := s.tryCreate(p, s.containerConfig("late", "true"))
	require.Error(s, err, "nothing is created in a stopped sandbox")
	_, err = s.RemoveContainer(s.ctx, &runtimeapi.RemoveContainerRequest{ContainerId: runningID})
	require.NoError(s, err)
}

func notFound(s *suite) {
	errs := map[string]error{}
	_, errs["ContainerStatus"] = s.ContainerStatus(s.ctx, &runtimeapi.ContainerStatusRequest{ContainerId: noSuchID})
	_, errs["PodSandboxStatus"] = s.PodSandboxStatus(s.ctx, &runtimeapi.PodSandboxStatusRequest{PodSandboxId: noSuchID})
	_, errs["StartContainer"] = s.StartContainer(s.ctx, &runtimeapi.StartContainerRequest{ContainerId: noSuchID})
	_, errs["ExecSync"] = s.ExecSync(s.ctx, &runtimeapi.ExecSyncRequest{ContainerId: noSuchID, Cmd: []string{"true"}})
	_, errs["UpdateContainerResources"] = s.UpdateContainerResources(s.ctx,
		&runtimeapi.UpdateContainerResourcesRequest{ContainerId: noSuchID, Linux: &runtimeapi.LinuxContainerResources{CpuShares: 2}})
	_, errs["ReopenContainerLog"] = s.ReopenContainerLog(s.ctx, &runtimeapi.ReopenContainerLogRequest{ContainerId: noSuchID})
	_, errs["ContainerStats"] = s.ContainerStats(s.ctx, &runtimeapi.ContainerStatsRequest{ContainerId: noSuchID})
	_, errs["CreateContainer"] = s.tryCreate(pod{id: noSuchID, config: s.podConfig("none")}, s.containerConfig("main", "true"))
	for rpc, err := range errs {
		require.Equal(s, codes.NotFound, s.code(err), "%s: %v", rpc, err)
	}

	idempotent := map[string]error{}
	_, idempotent["RemoveContainer"] = s.RemoveContainer(s.ctx, &runtimeapi.RemoveContainerRequest{ContainerId: noSuchID})
	_, idempotent["RemovePodSandbox"] = s.RemovePodSandbox(s.ctx, &runtimeapi.RemovePodSandboxRequest{PodSandboxId: noSuchID})
	stops := map[string]error{"StopContainer": s.stop(s.ctx, noSuchID, 1)}
	_, stops["StopPodSandbox"] = s.StopPodSandbox(s.ctx, &runtimeapi.StopPodSandboxRequest{PodSandboxId: noSuchID})
	for rpc, err := range stops {
		if s.Flavor == Containerd16 {
			require.Equal(s, codes.NotFound, s.code(err), "%s: %v", rpc, err)
		} else {
			require.NoError(s, err, rpc)
		}
	}
	for rpc, err := range idempotent {
		require.NoError(s, err, rpc)
	}
	require.Empty(s, s.list(&runtimeapi.ContainerFilter{Id: noSuchID}))
}

func (s *suite) list(filter *runtimeapi.ContainerFilter) []*runtimeapi.Container {
	s.Helper()
	resp, err := s.ListContainers(s.ctx, &runtimeapi.ListContainersRequest{Filter: filter})
	require.NoError(s, err)
	return resp.GetContainers()
}

func containerFilters(s *suite) {
	p, other := s.runPod("filters"), s.runPod("other")
	runningID := s.run(p, "running", "sleep", "1000")
	exitedID := s.run(p, "exited", "true")
	s.waitExited(exitedID)
	createdID := s.create(other, s.containerConfig("created", "true"))

	ids := func(filter *runtimeapi.ContainerFilter) (ids []string) {
		for _, c := range s.list(filter) {
			ids = append(ids, c.GetId())
		}
		return ids
	}
	caseLabels := func(more map[string]string) map[string]string {
		selector := map[string]string{caseLabel: s.caseID}
		maps.Copy(selector, more)
		return selector
	}
	stateFilter := func(state runtimeapi.ContainerState) *runtimeapi.ContainerStateValue {
		return &runtimeapi.ContainerStateValue{State: state}
	}
	require.ElementsMatch(s, []string{runningID, exitedID, createdID}, ids(&runtimeapi.ContainerFilter{LabelSelector: caseLabels(nil)}))
	require.ElementsMatch(s, []string{runningID, exitedID}, ids(&runtimeapi.ContainerFilter{PodSandboxId: p.id}))
	require.Equal(s, []string{createdID}, ids(&runtimeapi.ContainerFilter{Id: createdID}))
	require.Equal(s, []string{createdID}, ids(&runtimeapi.ContainerFilter{LabelSelector: caseLabels(nil), State: stateFilter(created)}))
	require.Equal(s, []string{runningID}, ids(&runtimeapi.ContainerFilter{PodSandboxId: p.id, State: stateFilter(running)}))
	require.Equal(s, []string{exitedID}, ids(&runtimeapi.ContainerFilter{LabelSelector: caseLabels(map[string]string{"name": "exited"})}))
	require.Empty(s, ids(&runtimeapi.ContainerFilter{Id: createdID, PodSandboxId: p.id}))
	require.Empty(s, ids(&runtimeapi.ContainerFilter{LabelSelector: caseLabels(map[string]string{"no": "such"})}))
	require.Subset(s, ids(nil), []string{runningID, exitedID, createdID})
}

func sandboxFilters(s *suite) {
	ready, stopped := s.runPod("ready"), s.runPod("stopped")
	_, err := s.StopPodSandbox(s.ctx, &runtimeapi.StopPodSandboxRequest{PodSandboxId: stopped.id})
	require.NoError(s, err)
	ids := func(filter *runtimeapi.PodSandboxFilter) (ids []string) {
		resp, err := s.ListPodSandbox(s.ctx, &runtimeapi.ListPodSandboxRequest{Filter: filter})
		require.NoError(s, err)
		for _, b := range resp.GetItems() {
			ids = append(ids, b.GetId())
		}
		return ids
	}
	caseLabels := map[string]string{caseLabel: s.caseID}
	stateFilter := func(state runtimeapi.PodSandboxState) *runtimeapi.PodSandboxStateValue {
		return &runtimeapi.PodSandboxStateValue{State: state}
	}
	require.ElementsMatch(s, []string{ready.id, stopped.id}, ids(&runtimeapi.PodSandboxFilter{LabelSelector: caseLabels}))
	require.Equal(s, []string{ready.id}, ids(&runtimeapi.PodSandboxFilter{Id: ready.id}))
	require.Equal(s, []string{ready.id}, ids(&runtimeapi.PodSandboxFilter{
		LabelSelector: caseLabels,
		State:         stateFilter(runtimeapi.PodSandboxState_SANDBOX_READY),
	}))
	require.Equal(s, []string{stopped.id}, ids(&runtimeapi.PodSandboxFilter{
		LabelSelector: caseLabels,
		State:         stateFilter(runtimeapi.PodSandboxState_SANDBOX_NOTREADY),
	}))
	require.Empty(s, ids(&runtimeapi.PodSandboxFilter{Id: noSuchID}))
	require.Subset(s, ids(nil), []string{ready.id, stopped.id})
}

func podIPs(s *suite) {
	first, second := s.runPod("first"), s.runPod("second")
	one, two := s.podStatus(first.id).GetNetwork().GetIp(), s.podStatus(second.id).GetNetwork().GetIp()
	require.NotEmpty(s, one)
	require.NotEmpty(s, two)
	require.NotEqual(s, one, two)
	require.Equal(s, one, s.podStatus(first.id).GetNetwork().GetIp(), "the pod IP is stable")
}

func hostNetwork(s *suite) {
	config := s.podConfig("host")
	config.Linux.SecurityContext.NamespaceOptions.Network = runtimeapi.NamespaceMode_NODE
	p := s.runPodWith(config)
	got := s.podStatus(p.id)
	require.Empty(s, got.GetNetwork().GetIp())
	require.Equal(s, runtimeapi.NamespaceMode_NODE, got.GetLinux().GetNamespaces().GetOptions().GetNetwork())
	require.Equal(s, int32(0), s.waitExited(s.run(p, "main", "true")).GetExitCode())
}
