package introspection

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"nodelet.dev/nodelet/internal/agent/activity"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/images"
	"nodelet.dev/nodelet/internal/node"
	"nodelet.dev/nodelet/internal/node/cgroups"
	"nodelet.dev/nodelet/internal/node/eviction"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/podsync/status"
)

// firstLook is how long after its start the agent has for the first look at all pods,
// before it says that it does not know what they do.
const firstLook = 5 * time.Second

// ViewOptions are what a View shows, beside what Health looks at.
type ViewOptions struct {
	Version string
	// Started is the configuration with which the agent was started, and Current the one that is
	// in force.
	Started  config.Configuration
	Current  *config.Current
	Facts    node.Facts
	Now      func() pod.Timestamp
	Cgroups  *cgroups.Manager
	Images   *images.Manager
	Activity *activity.Tracker
}

// View shows the node and its pods to the server. Its methods are safe for concurrent use.
type View struct {
	*Health
	ViewOptions
	reload      atomic.Pointer[Reload]
	suspended   atomic.Pointer[string]
	sidecarSets atomic.Pointer[[]agentapi.SidecarSetState]
	workloads   atomic.Pointer[[]agentapi.WorkloadState]
	pressures   atomic.Pointer[[]eviction.Pressure]
	devices     atomic.Pointer[map[corev1.ResourceName]pod.DeviceResource]
}

// Reload is what the last reload of the configuration came to.
type Reload struct {
	// Problem is why the last configuration was not taken, empty when it was.
	Problem string
	// NeedsRestart are the fields that hold what they held when the agent was started.
	NeedsRestart []string
}

// NewView returns a View.
func NewView(h *Health, o ViewOptions) *View {
	v := &View{Health: h, ViewOptions: o}
	v.reload.Store(&Reload{})
	v.suspended.Store(new(string))
	v.sidecarSets.Store(&[]agentapi.SidecarSetState{})
	v.workloads.Store(&[]agentapi.WorkloadState{})
	v.pressures.Store(&[]eviction.Pressure{})
	v.devices.Store(&map[corev1.ResourceName]pod.DeviceResource{})
	return v
}

// SetDevices shows the resources of device plug-ins, and reports whether they changed.
func (v *View) SetDevices(resources map[corev1.ResourceName]pod.DeviceResource) bool {
	return !maps.Equal(*v.devices.Swap(&resources), resources)
}

// NodeFacts returns Facts with the resources of device plug-ins. The caller may modify its resource lists.
func (v *View) NodeFacts() node.Facts {
	facts := v.Facts
	facts.Capacity, facts.Allocatable = pod.DeviceAmounts(*v.devices.Load())
	maps.Copy(facts.Capacity, v.Facts.Capacity)
	maps.Copy(facts.Allocatable, v.Facts.Allocatable)
	return facts
}

// SetReload shows what a reload came to.
func (v *View) SetReload(r Reload) { v.reload.Store(&r) }

// SetSuspended shows why no pod is to run; why is empty when they are.
func (v *View) SetSuspended(why string) { v.suspended.Store(&why) }

// SetPressures shows the conditions of the node that hold.
func (v *View) SetPressures(p []eviction.Pressure) { v.pressures.Store(&p) }

// Suspended returns why no pod is to run, "" when they are.
func (v *View) Suspended() string { return *v.suspended.Load() }

// Holding returns the conditions of the node that hold.
func (v *View) Holding() []eviction.Pressure { return *v.pressures.Load() }

// SetWorkloads shows how far the workloads are.
func (v *View) SetWorkloads(list []podmanager.WorkloadView) {
	var out []agentapi.WorkloadState
	for _, w := range list {
		out = append(out, agentapi.WorkloadState{
			Kind: w.Key.Kind, Namespace: w.Key.Namespace, Name: w.Key.Name, Source: w.Source, Origin: w.Origin, Status: w.Status,
		})
	}
	v.workloads.Store(&out)
}

// Status implements server.Agent.
func (v *View) Status(ctx context.Context) agentapi.Status {
	reload, facts := v.reload.Load(), v.NodeFacts()
	out := agentapi.Status{
		Version: v.Version, Node: v.Facts.Name, Started: v.began, RootDir: v.Started.RootDirectory,
		ConfigProblem: reload.Problem, NeedsRestart: reload.NeedsRestart, Suspended: v.Suspended(),
		Cgroups: v.cgroupState(), Capacity: facts.Capacity, Allocatable: facts.Allocatable,
		Sources: v.sourceStates(), Workloads: *v.workloads.Load(),
	}
	out.Allocatable[corev1.ResourcePods] = *resource.NewQuantity(int64(v.Current.Load().MaxPods), resource.DecimalSI)
	for _, p := range *v.pressures.Load() {
		out.Pressures = append(out.Pressures, agentapi.PressureState{Condition: string(p.Condition), Message: p.Message})
	}
	out.Prepull = append(out.Prepull, v.Images.Prepulls()...)
	out.Runtime = v.runtimeState(ctx)
	return out
}

func (v *View) runtimeState(ctx context.Context) agentapi.RuntimeState {
	out := agentapi.RuntimeState{Endpoint: v.Endpoint}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	st, err := v.Runtime.Status(ctx)
	if err != nil {
		out.Problem = err.Error()
		return out
	}
	out.Name, out.Version, out.Events = st.Name, st.Version, st.Events
	switch {
	case !st.RuntimeReady:
		out.Problem = "not ready: " + st.RuntimeMessage
	case !st.NetworkReady:
		out.Problem = "network not ready: " + st.NetworkMessage
	}
	return out
}

func (v *View) cgroupState() agentapi.CgroupState {
	s := v.Cgroups.State()
	if s.Off {
		return agentapi.CgroupState{Problem: "pods have none of their own: cgroupsPerQOS is false"}
	}
	out := agentapi.CgroupState{Root: s.Root, Version: 1, Driver: string(s.Driver)}
	if s.V2 {
		out.Version = 2
	}
	if s.Why != nil {
		out.Problem = s.Why.Error()
	}
	return out
}

func (v *View) sourceStates() []agentapi.SourceState {
	known := v.Cache.Sources()
	list := []agentapi.SourceState{}
	for _, s := range v.Sources {
		pods, delivered := known.Delivered[s.Name]
		state := agentapi.SourceState{Name: s.Name, Origin: s.Origin, Delivered: delivered, Pods: pods}
		for _, p := range s.Problems() {
			if p.Warning() {
				state.Warnings = append(state.Warnings, p.Message)
			} else if !p.Note() {
				state.Problems = append(state.Problems, p.Message)
			}
		}
		state.Problems = append(state.Problems, known.Refused[s.Name]...)
		list = append(list, state)
	}
	return list
}

// Pods implements server.Agent. Right after the start the answer waits until the pods were
// looked at, so that one that runs on never looks as if it did not.
func (v *View) Pods(ctx context.Context) *corev1.PodList {
	ctx, cancel := context.WithTimeout(ctx, firstLook-time.Since(v.began))
	defer cancel()
	v.Cache.AwaitSeen(ctx)
	return v.withProgress(v.Cache.PodList(v.unseen()))
}

// unseen tells why pods were not looked at yet.
func (v *View) unseen() status.Unseen {
	why := "the container runtime has not answered since nodelet started at " + v.began.UTC().Format(time.RFC3339)
	if err := v.PLEG.Health().Err; err != nil {
		why += ": " + err.Error()
	}
	return status.Unseen{Since: v.began, BootID: v.Now().BootID, Message: why}
}

// withProgress says in the status of containers that wait for an image how far
// its pull is, and in that of others which call takes long. The status itself knows nothing
// of it: it is computed from what is durable, and this changes every few seconds.
func (v *View) withProgress(list *corev1.PodList) *corev1.PodList {
	for i := range list.Items {
		p := &list.Items[i]
		slow := v.Activity.Slow(p.UID)
		p.Status.Message = cmp.Or(p.Status.Message, slow[""])
		p.Status.InitContainerStatuses = v.progressIn(p.Status.InitContainerStatuses, slow)
		p.Status.ContainerStatuses = v.progressIn(p.Status.ContainerStatuses, slow)
		p.Status.EphemeralContainerStatuses = v.progressIn(p.Status.EphemeralContainerStatuses, slow)
	}
	return list
}

// progressIn returns statuses with what is known of pulls and slow calls. Those that it is
// given belong to others.
func (v *View) progressIn(statuses []corev1.ContainerStatus, slow map[string]string) []corev1.ContainerStatus {
	copied := false
	for i, st := range statuses {
		if st.State.Waiting == nil || st.State.Waiting.Message != "" || st.State.Waiting.Reason != "ContainerCreating" {
			continue
		}
		text := cmp.Or(v.Images.Waiting(st.Image), slow[st.Name], slow[""])
		if text == "" {
			continue
		}
		if !copied {
			statuses, copied = slices.Clone(statuses), true
		}
		statuses[i].State.Waiting = &corev1.ContainerStateWaiting{Reason: st.State.Waiting.Reason, Message: text}
	}
	return statuses
}
