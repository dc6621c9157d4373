package introspection

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"nodelet.dev/nodelet/internal/agent/activity"
	"nodelet.dev/nodelet/internal/agent/problems"
	"nodelet.dev/nodelet/internal/agent/storage"
	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/images"
	"nodelet.dev/nodelet/internal/network/policies"
	"nodelet.dev/nodelet/internal/node"
	"nodelet.dev/nodelet/internal/node/cgroups"
	"nodelet.dev/nodelet/internal/node/eviction"
	"nodelet.dev/nodelet/internal/node/volumes"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/values"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/status"
)

// startupSyncTimeout is how long after startup reads wait for the first inspection of the recovered pods.
const startupSyncTimeout = 5 * time.Second

// ViewOptions are the dependencies of a View, in addition to those of Health.
type ViewOptions struct {
	Version string
	// StartupConfig is the configuration at startup, and Current the one after the latest reload.
	StartupConfig config.Configuration
	Current       *config.Current
	NodeInfo      node.Info
	Now           func() pod.Timestamp
	Cgroups       *cgroups.Manager
	Images        *images.Manager
	Activity      *activity.Tracker
	Volumes       *volumes.Manager
	Objects       values.Objects
	// LocalServices returns the Services of the local manifests.
	LocalServices func() []*corev1.Service
	// Policies returns the NetworkPolicies of the local manifests, and why they are not enforced, or nil.
	Policies func() ([]policies.Policy, error)
	// ConfigHash hashes the values that a container would get now, in the format of its previous hash.
	ConfigHash func(p *corev1.Pod, container, previousHash string) string
}

// View serves the state of the node and its pods. Its methods are safe for concurrent use.
type View struct {
	*Health
	ViewOptions
	// FollowedTags, Notifications and KeptFile must be set before the first request.
	FollowedTags  func() []agentapi.FollowedTag
	Notifications func() problems.Delivery
	KeptFile      func() *problems.KeptFile
	// Storage is set at the same time, except in a cluster.
	Storage *storage.Checker

	reload    atomic.Pointer[ReloadResult]
	suspended atomic.Pointer[string]
	pressures atomic.Pointer[[]eviction.Pressure]
	lowDisks  atomic.Pointer[[]eviction.LowDisk]
	devices   atomic.Pointer[map[corev1.ResourceName]pod.DeviceResource]

	releases       atomic.Pointer[map[string][]apps.Release]
	deliveries     atomic.Pointer[map[string]delivery] // by source
	removedOrigins atomic.Pointer[[]string]
	closedServices atomic.Pointer[[]problems.ClosedService]
	networkFaults  atomic.Pointer[problems.Network]
	problemsMu     sync.Mutex // guards tracker
	tracker        *problems.Tracker

	mu        sync.Mutex // guards published
	published controller.Status

	logsMu   sync.Mutex // lets concurrent requests take turns in logsLane
	logsLane host.Lane
}

// ReloadResult is the result of the last configuration reload.
type ReloadResult struct {
	// Problem is why the configuration was rejected, or empty.
	Problem string
	// NeedsRestart lists the changed fields that take effect only after a restart.
	NeedsRestart []string
}

// NewView returns a View.
func NewView(h *Health, o ViewOptions) *View {
	v := &View{Health: h, ViewOptions: o, tracker: problems.NewTracker(nil, time.Time{})}
	v.releases.Store(&map[string][]apps.Release{})
	v.deliveries.Store(&map[string]delivery{})
	v.SetRemovedOrigins(nil)
	v.SetClosedServices(nil)
	v.SetNetworkFaults(problems.Network{})
	v.reload.Store(&ReloadResult{})
	v.suspended.Store(new(string))
	v.pressures.Store(&[]eviction.Pressure{})
	v.SetLowDisks(nil)
	v.devices.Store(&map[corev1.ResourceName]pod.DeviceResource{})
	return v
}

// SetDevices publishes the resources of device plug-ins, and reports whether they changed.
func (v *View) SetDevices(resources map[corev1.ResourceName]pod.DeviceResource) bool {
	return !maps.Equal(*v.devices.Swap(&resources), resources)
}

// NodeInfoWithDevices returns NodeInfo with the resources of device plug-ins. The caller may modify its resource lists.
func (v *View) NodeInfoWithDevices() node.Info {
	nodeInfo := v.NodeInfo
	nodeInfo.Capacity, nodeInfo.Allocatable = pod.DeviceAmounts(*v.devices.Load())
	maps.Copy(nodeInfo.Capacity, v.NodeInfo.Capacity)
	maps.Copy(nodeInfo.Allocatable, v.NodeInfo.Allocatable)
	return nodeInfo
}

// SetReload publishes the result of a reload.
func (v *View) SetReload(r ReloadResult) { v.reload.Store(&r) }

// SetSuspended publishes why all pods are suspended, or "" when they resume.
func (v *View) SetSuspended(why string) { v.suspended.Store(&why) }

// SetPressures publishes the active pressure conditions.
func (v *View) SetPressures(p []eviction.Pressure) { v.pressures.Store(&p) }

// SetLowDisks publishes the file systems that are low on space.
func (v *View) SetLowDisks(disks []eviction.LowDisk) { v.lowDisks.Store(&disks) }

// LowDisks returns the file systems of a standalone node that are low on space even after image garbage collection.
func (v *View) LowDisks() []eviction.LowDisk { return *v.lowDisks.Load() }

// SuspensionReason returns why all pods are suspended, or "".
func (v *View) SuspensionReason() string { return *v.suspended.Load() }

// Pressures returns the active pressure conditions.
func (v *View) Pressures() []eviction.Pressure { return *v.pressures.Load() }

// Status implements server.Agent.
func (v *View) Status(ctx context.Context) agentapi.Status {
	if v.Storage != nil { // apply --wait asks about containers that the monitor has not seen yet
		v.Storage.InspectContainers(ctx)
	}
	snapshot, reload, nodeInfo := v.Snapshot(), v.reload.Load(), v.NodeInfoWithDevices()
	out := agentapi.Status{
		Version: v.Version, Node: v.NodeInfo.Name, Started: v.startedAt, RootDir: v.StartupConfig.RootDirectory,
		ConfigProblem: reload.Problem, NeedsRestart: reload.NeedsRestart, Suspended: v.SuspensionReason(),
		Cgroups: v.cgroupState(), Capacity: nodeInfo.Capacity, Allocatable: nodeInfo.Allocatable,
		Sources: v.sourceStates(snapshot), Pressures: v.pressureStates(), ActiveProblems: v.Problems(),
	}
	failures := v.FailedReleases(snapshot)
	out.Workloads = slices.Grow(out.Workloads, len(snapshot.Workloads))
	for i := range snapshot.Workloads {
		w := &snapshot.Workloads[i]
		ignored, _ := apps.IgnoredProblems(w.Object.GetAnnotations())
		out.Workloads = append(out.Workloads, agentapi.WorkloadState{
			Kind: w.Key.Kind, Namespace: w.Key.Namespace, Name: w.Key.Name, Status: failures.StatusOf(w), IgnoredProblems: ignored,
			Source: w.Source, Origin: pod.Origin(w.Object), Images: pod.Images(&apis.TemplateOf(w.Object).Spec),
		})
		if w.Key.Kind == "CronJob" {
			out.Workloads[i].ManualJobs = w.State.ManualJobs()
		}
	}
	if err := v.checkLoop(stallThreshold); err != nil {
		out.Problem = err.Error()
	}
	out.FailedSidecarSets = failedSidecarSets(snapshot, failures)
	out.Allocatable[corev1.ResourcePods] = *resource.NewQuantity(int64(v.Current.Load().MaxPods), resource.DecimalSI)
	out.Prepull = append(out.Prepull, v.Images.Prepulls()...)
	out.FollowedTags, out.NetworkPolicies = v.FollowedTags(), v.policyStates(snapshot)
	out.Runtime = v.runtimeState(ctx)
	return out
}

func (v *View) policyStates(s *Snapshot) (out []agentapi.PolicyState) {
	list, err := v.Policies()
	for _, p := range list {
		state := agentapi.PolicyState{Namespace: p.Key.Namespace, Name: p.Key.Name, PolicyTypes: p.Spec.PolicyTypes, Enforced: err == nil}
		for _, r := range s.Pods.Started {
			if !pod.FromCluster(r.Pod) && p.Selects(r.Pod) {
				state.Pods = append(state.Pods, r.Pod.Name)
			}
		}
		slices.Sort(state.Pods)
		out = append(out, state)
	}
	return out
}

func (v *View) pressureStates() (out []agentapi.PressureState) {
	for _, p := range v.Pressures() {
		out = append(out, agentapi.PressureState{Condition: string(p.Condition), Message: p.Message})
	}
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
	if s.Disabled {
		return agentapi.CgroupState{Problem: "pod cgroups are disabled: cgroupsPerQOS is false"}
	}
	out := agentapi.CgroupState{Root: s.Root, Version: 1, Driver: string(s.Driver)}
	if s.V2 {
		out.Version = 2
	}
	if s.UnavailableErr != nil {
		out.Problem = s.UnavailableErr.Error()
	}
	return out
}

func (v *View) sourceStates(snapshot *Snapshot) []agentapi.SourceState {
	known := v.Cache.Sources()
	list := []agentapi.SourceState{}
	for _, s := range v.Sources {
		pods, synced := snapshot.DesiredPods[s.Name]
		current := s.Problems()
		state := agentapi.SourceState{Name: s.Name, Origin: s.Origin, Synced: synced, Pods: pods, Warnings: objects.WarningMessages(current)}
		for _, p := range current {
			switch {
			case p.Reason == objects.ReasonInSubdirectory:
				state.Notes = slices.Compact(append(state.Notes, p.Message))
			case !p.IsInformational():
				state.Problems = append(state.Problems, p.Message)
			}
		}
		state.Git, state.ETag = v.gitState(&s, (*v.deliveries.Load())[s.Name]), latestOf(snapshot.Releases[s.Origin]).ETag
		state.Problems = append(state.Problems, known.Rejections[s.Name]...)
		list = append(list, state)
	}
	return list
}

// Pods implements server.Agent.
func (v *View) Pods(ctx context.Context) *corev1.PodList {
	v.WaitForSync(ctx)
	return v.PodList(v.Snapshot())
}

// WaitForSync briefly waits after startup until the recovered pods are inspected, so that a running pod is not
// reported as unknown.
func (v *View) WaitForSync(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, startupSyncTimeout-time.Since(v.startedAt))
	defer cancel()
	v.Cache.WaitForSync(ctx)
}

// uninspected explains why recovered pods have not been inspected.
func (v *View) uninspected() status.Uninspected {
	why := "the container runtime has not responded since nodelet started at " + v.startedAt.UTC().Format(time.RFC3339)
	if err := v.PLEG.Health().Err; err != nil {
		why += ": " + err.Error()
	}
	return status.Uninspected{Since: v.startedAt, BootID: v.Now().BootID, Message: why}
}

// PodList returns the pods of a snapshot, with messages about image pulls and slow runtime calls. These change every
// few seconds, so they are not part of the workers' status, which is computed from durable state.
func (v *View) PodList(s *Snapshot) *corev1.PodList {
	list, _ := v.podsWithReports(s)
	return list
}

// podsWithReports returns the result of PodList, and the report of each pod in the same order.
func (v *View) podsWithReports(s *Snapshot) (*corev1.PodList, []*podsync.Report) {
	list, reports := s.Pods.PodList(v.uninspected())
	stall := v.checkLoop(stallThreshold)
	for i := range list.Items {
		p := &list.Items[i]
		if stall != nil {
			p.Status.Message = stall.Error()
		}
		slow := v.Activity.SlowCalls(p.UID)
		p.Status.Message = cmp.Or(p.Status.Message, slow[""])
		p.Status.InitContainerStatuses = v.withProgress(p.Status.InitContainerStatuses, slow)
		p.Status.ContainerStatuses = v.withProgress(p.Status.ContainerStatuses, slow)
		p.Status.EphemeralContainerStatuses = v.withProgress(p.Status.EphemeralContainerStatuses, slow)
	}
	return list, reports
}

// withProgress adds progress messages to waiting containers. It copies the shared statuses before changing them.
func (v *View) withProgress(statuses []corev1.ContainerStatus, slow map[string]string) []corev1.ContainerStatus {
	copied := false
	for i, st := range statuses {
		if st.State.Waiting == nil || st.State.Waiting.Message != "" || st.State.Waiting.Reason != "ContainerCreating" {
			continue
		}
		text := cmp.Or(v.Images.ProgressMessage(st.Image), slow[st.Name], slow[""])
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
