package introspection

import (
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/status"
	"nodelet.dev/nodelet/internal/telemetry/metrics"
)

// Scrape returns the values of the gauges. It omits pods in the runtime that the agent does not manage.
func (v *View) Scrape() metrics.State {
	snapshot := v.Snapshot()
	s := metrics.State{
		Containers: map[string]int{}, WorkingPods: map[metrics.WorkingPodLabels]int{}, Waits: map[string]int{},
		Sources:      map[string]metrics.Source{},
		PullsWaiting: v.Runtime.PullsWaiting(), Pulls: map[string]metrics.Pull{}, LastRelist: v.PLEG.Health().Relisted,
		Volumes: map[string]metrics.Volumes{}, Revisions: revisionsOf(snapshot),
	}
	s.Problems = map[string]int{}
	for _, kind := range apps.ProblemKinds() {
		s.Problems[kind] = 0
	}
	for _, p := range v.Problems() {
		s.Problems[p.Kind]++
	}
	for image, sample := range v.Images.Progress() {
		s.Pulls[image] = metrics.Pull{DoneBytes: sample.DoneBytes, TotalBytes: sample.TotalBytes}
	}
	for _, source := range v.sourceStates(snapshot) {
		s.Sources[source.Name] = metrics.Source{Pods: source.Pods, Problems: len(source.Problems)}
		s.Desired += source.Pods
		if source.Name == pod.ClusterSource {
			s.Cluster = &metrics.ClusterPods{Desired: source.Pods}
		}
	}
	for _, r := range snapshot.Pods.Pending {
		countWaitingReasons(&s, r)
	}
	for _, r := range snapshot.Pods.Started {
		countWaitingReasons(&s, r)
		if !status.Terminal(r.Status.Phase) {
			s.Active++
			if s.Cluster != nil && pod.FromCluster(r.Pod) {
				s.Cluster.Active++
			}
		}
		countVolumes(&s, r)
		if sandbox, ok := r.Observed.Newest(); ok && sandbox.Ready {
			s.RunningPods++
		}
		for _, c := range r.Observed.Containers {
			s.Containers[c.State.String()]++
		}
		s.WorkingPods[workingPodLabels(r)]++
	}
	return s
}

func revisionsOf(snapshot *Snapshot) (out []metrics.Revision) {
	for _, w := range snapshot.Workloads {
		out = append(out, metrics.Revision{Kind: w.Key.Kind, Namespace: w.Key.Namespace, Name: w.Key.Name, Failed: w.Status.Failure != nil})
	}
	for _, s := range snapshot.SidecarSets {
		out = append(out, metrics.Revision{Kind: kruise.Kind, Name: s.Set.Name, Failed: s.Progress.Failure != nil})
	}
	return out
}

func countWaitingReasons(s *metrics.State, r *podsync.Report) {
	for _, w := range r.Waits {
		s.Waits[w.Reason]++
	}
}

func countVolumes(s *metrics.State, r *podsync.Report) {
	// VolumesReady is not stored, so it may be false for an adopted pod.
	setUp := !r.Record.TornDown && (r.Record.VolumesReady || len(r.Observed.Containers) > 0)
	for i := range r.Pod.Spec.Volumes {
		plugin := volumePlugin(&r.Pod.Spec.Volumes[i])
		n := s.Volumes[plugin]
		if r.Phase < pod.PhaseTerminated {
			n.Desired++
		}
		if setUp {
			n.Actual++
		}
		s.Volumes[plugin] = n
	}
}

// volumePlugin returns the kubelet's name for the type of a volume. All claims count as local volumes.
func volumePlugin(v *corev1.Volume) string {
	name := "other"
	switch {
	case v.EmptyDir != nil:
		name = "empty-dir"
	case v.HostPath != nil:
		name = "host-path"
	case v.ConfigMap != nil:
		name = "configmap"
	case v.Secret != nil:
		name = "secret"
	case v.DownwardAPI != nil:
		name = "downward-api"
	case v.Projected != nil:
		name = "projected"
	case v.Image != nil:
		name = "image"
	case v.PersistentVolumeClaim != nil, v.Ephemeral != nil:
		name = "local-volume"
	}
	return "kubernetes.io/" + name
}

// workingPodLabels returns a pod's labels in kubelet_working_pods.
func workingPodLabels(r *podsync.Report) metrics.WorkingPodLabels {
	w := metrics.WorkingPodLabels{Lifecycle: "sync", Config: "desired", Cluster: pod.FromCluster(r.Pod)}
	switch r.Phase {
	case pod.PhaseSyncing:
	case pod.PhaseTerminating:
		w.Lifecycle = "terminating"
	case pod.PhaseTerminated, pod.PhaseFinished:
		w.Lifecycle = "terminated"
	}
	if r.Deletion != nil {
		w.Config = "orphan"
	}
	return w
}
