package agent

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"k8s.io/apimachinery/pkg/util/sets"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime/convert"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// running returns the running containers as "pod container", sorted.
func (s *testAgent) running() []string {
	var list []string
	snap := s.cri.Snapshot()
	for _, c := range snap.Containers {
		if c.State != runtimeapi.ContainerState_CONTAINER_RUNNING {
			continue
		}
		for _, b := range snap.Sandboxes {
			if b.ID == c.SandboxID {
				list = append(list, fmt.Sprintf("%s %s %s", b.Pod, c.Name, c.Labels["io.kubernetes.container.name"]))
			}
		}
	}
	for i, text := range list {
		list[i] = text[:strings.LastIndex(text, " ")]
	}
	slices.Sort(list)
	return list
}

// calls returns the calls of an RPC for the named pod, or for all pods if name is empty.
func (s *testAgent) calls(rpc, name string) []fakecri.Call {
	var list []fakecri.Call
	for _, c := range s.cri.Calls() {
		if c.RPC == rpc && (name == "" || c.Pod == name) {
			list = append(list, c)
		}
	}
	return list
}

// stopTimeouts returns the timeouts of a pod's StopContainer calls.
func (s *testAgent) stopTimeouts(name string) []int64 {
	var list []int64
	for _, c := range s.calls("StopContainer", name) {
		list = append(list, c.Request.(*runtimeapi.StopContainerRequest).GetTimeout())
	}
	return list
}

// images returns a pod's running containers as "container=image".
func (s *testAgent) images(name string) string {
	var out []string
	snap := s.cri.Snapshot()
	for _, c := range snap.Containers {
		for _, b := range snap.Sandboxes {
			if b.ID == c.SandboxID && b.Pod == name && c.State == runtimeapi.ContainerState_CONTAINER_RUNNING {
				out = append(out, c.Name+"="+c.Annotations[convert.AnnotationContainerImage])
			}
		}
	}
	slices.Sort(out)
	return strings.Join(out, " ")
}

func countMutatingCalls(s *testAgent) int {
	n := 0
	for _, rpc := range []string{"RunPodSandbox", "CreateContainer", "StartContainer", "StopContainer", "StopPodSandbox", "RemovePodSandbox", "PullImage"} {
		n += len(s.calls(rpc, ""))
	}
	return n
}

// duplicateSandbox creates a second sandbox for a pod, with a different UID.
func (s *testAgent) duplicateSandbox(name, uid string) {
	s.Helper()
	request := proto.CloneOf(s.calls("RunPodSandbox", name)[0].Request.(*runtimeapi.RunPodSandboxRequest))
	request.Config.Metadata.Uid = uid
	request.Config.Labels["io.kubernetes.pod.uid"] = uid
	_, err := s.cri.RunPodSandbox(s.Context(), request)
	require.NoError(s, err)
}

func (s *testAgent) crash(name string) {
	s.Helper()
	require.NoError(s, s.cri.ExitNamed(fakecri.ContainerKey{UID: string(s.uid(name)), Name: "main"}, 1, "Error"))
	s.advance(time.Minute)
}

func (s *testAgent) created(uid, name string, attempt uint32) *runtimeapi.ContainerConfig {
	for _, c := range slices.Backward(s.calls("CreateContainer", "")) {
		if c.UID == uid && c.Container == name && c.Attempt == attempt {
			return c.Request.(*runtimeapi.CreateContainerRequest).GetConfig()
		}
	}
	return nil
}

// listCalls counts the ListContainers calls that are filtered to one pod, and the unfiltered ones.
func (s *testAgent) listCalls() (single, full int) {
	for _, c := range s.calls("ListContainers", "") {
		if r, _ := c.Request.(*runtimeapi.ListContainersRequest); r.GetFilter().GetLabelSelector()[convert.LabelPodUID] != "" {
			single++
		} else {
			full++
		}
	}
	return single, full
}

// configsOf returns the requests that created a pod's sandbox and containers, without what identifies the pod and its owner.
func (s *testAgent) configsOf(uid, dir string) (out []string) {
	identifies := regexp.MustCompile(`(?m)^.*(nodelet.dev/(owned|source|origin|boot-id|spec-hash|uses|inputs|config.origin)|` +
		regexp.QuoteMeta(pod.SourceAnnotation) + `|updateTimestamp).*\n`)
	for _, call := range s.cri.Calls() {
		var text []byte
		var err error
		switch r := call.Request.(type) {
		case *runtimeapi.RunPodSandboxRequest:
			text, err = json.MarshalIndent(r.GetConfig(), "", " ")
		case *runtimeapi.CreateContainerRequest:
			text, err = json.MarshalIndent(r.GetConfig(), "", " ")
		}
		require.NoError(s, err)
		if text != nil && call.UID == uid {
			out = append(out, identifies.ReplaceAllString(strings.NewReplacer(uid, "UID", dir, "DIR", ",\n", "\n").Replace(string(text)), ""))
		}
	}
	slices.Sort(out)
	return out
}

func containerKey(s *testAgent, name, container string) fakecri.ContainerKey {
	s.Helper()
	return fakecri.ContainerKey{UID: string(s.uid(name)), Name: container}
}

// crashAfter returns a program that runs for some time, and then exits with a code.
func crashAfter(d time.Duration, code int) fakecri.Program {
	return func(_ context.Context, p *fakecri.Process) int { p.Sleep(d); return code }
}

func (s *testAgent) containerID(name, container string) string {
	s.Helper()
	id := ""
	for _, c := range s.cri.Snapshot().Containers {
		if c.UID == string(s.uid(name)) && c.Name == container && c.State == runtimeapi.ContainerState_CONTAINER_RUNNING {
			id = c.ID
		}
	}
	require.NotEmpty(s, id, "%s of %s does not run", container, name)
	return id
}

func (s *testAgent) touch(name, container string, files ...string) {
	s.Helper()
	for _, file := range files {
		require.NoError(s, s.cri.WriteFile(s.containerID(name, container), file, "x"))
	}
}

func (s *testAgent) remove(name, container, file string) {
	s.Helper()
	require.NoError(s, s.cri.RemoveFile(s.containerID(name, container), file))
}

// execs counts how often a pod's probe has run.
func (s *testAgent) execs(name, file string) int {
	n := 0
	for _, c := range s.calls("ExecSync", name) {
		if c.Request.(*runtimeapi.ExecSyncRequest).GetCmd()[1] == file {
			n++
		}
	}
	return n
}

// changedPods returns the sorted names of the pods in which the agent has created or stopped a container.
func (s *testAgent) changedPods() []string {
	names := sets.New[string]()
	for _, c := range s.cri.Calls() {
		if c.RPC == "CreateContainer" || c.RPC == "StopContainer" {
			names.Insert(c.Pod)
		}
	}
	return sets.List(names)
}

// resourceUpdates returns the resource updates sent to the runtime, as "memory cpu-quota shares".
func (s *testAgent) resourceUpdates(name string) []string {
	var list []string
	for _, c := range s.calls("UpdateContainerResources", name) {
		r := c.Request.(*runtimeapi.UpdateContainerResourcesRequest).GetLinux()
		list = append(list, fmt.Sprint(r.GetMemoryLimitInBytes()>>20, r.GetCpuQuota(), r.GetCpuShares()))
	}
	return list
}

// serveIf returns a program that exits at once unless a condition holds.
func serveIf(works func(*fakecri.Process) bool) fakecri.Program {
	return func(ctx context.Context, p *fakecri.Process) int {
		if !works(p) {
			return 1
		}
		select {
		case <-ctx.Done():
		case <-p.Terminated():
		}
		return 0
	}
}

// requireProxyRestarted checks that the pod proxy runs, and whether it was replaced exactly once or left untouched.
func (s *testAgent) requireProxyRestarted(restarted bool) {
	s.Helper()
	s.advance(time.Minute)
	require.Equal(s, []string{"proxy main"}, s.running())
	starts := 1
	if restarted {
		starts++
	}
	require.Len(s, s.calls("RunPodSandbox", "proxy"), starts)
	require.Len(s, s.calls("StartContainer", "proxy"), starts)
}
