package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// State is what is counted when somebody asks.
type State struct {
	// Desired are the pods that the sources want, Active those that count towards
	// maxPods: all but the ones that ran to their end.
	Desired, Active int
	// Cluster is the share of the API server in Desired and Active; nil on a standalone node.
	Cluster *ClusterPods
	// Volumes are those of the pods that have a worker, by the kubelet's name of their plugin.
	Volumes map[string]Volumes
	// RunningPods are the pods that have a ready sandbox.
	RunningPods int
	// Containers are the instances in the runtime, by state: running, exited,
	// created or unknown.
	Containers map[string]int
	// Working are the pods that have a worker.
	Working map[Working]int
	// Waits are the reasons for which pods or their containers wait.
	Waits   map[string]int
	Sources map[string]Source
	// PullsWaiting are the pulls that wait for their turn.
	PullsWaiting int
	// Pulls are those that run and of which the size is known, by image.
	Pulls map[string]Pull
	// Listed is when the newest listing of all pods that succeeded began; zero for
	// never.
	Listed time.Time
}

// Working is where pods with a worker are.
type Working struct {
	// Lifecycle is sync, terminating or terminated.
	Lifecycle string
	// Config is desired, or orphan for pods that no source wants any more.
	Config string
	// Cluster is true for pods from the API server.
	Cluster bool
}

// ClusterPods counts the pods from the API server.
type ClusterPods struct{ Desired, Active int }

// Volumes counts the volumes that pods need, and those that are set up.
type Volumes struct{ Desired, Actual int }

// Pull is a pull that runs: what has arrived of how much.
type Pull struct {
	DoneBytes, TotalBytes int64
}

// Source is one source of pods.
type Source struct {
	Pods, Problems int
}

// stateCollector shows the state at each scrape.
type stateCollector struct {
	look    func() State
	reasons *bounded
}

// collectPods uses the kubelet's label static, which is empty for pods from the API server.
func collectPods(gauge gaugeFunc, s State) {
	collect := func(static string, desired, active int) {
		of := prometheus.Labels{"static": static}
		gauge(float64(desired), "kubelet_desired_pods", "Pods that the sources want.", of)
		gauge(float64(active), "kubelet_active_pods", "Pods that count towards maxPods: all but those that ran to their end.", of)
		for _, lifecycle := range []string{"sync", "terminating", "terminated"} {
			for _, config := range []string{"desired", "orphan"} {
				n := s.Working[Working{lifecycle, config, static == ""}]
				gauge(float64(n), "kubelet_working_pods",
					"Pods that have a worker, by where they are in their life and whether a source still wants them.",
					prometheus.Labels{"lifecycle": lifecycle, "config": config, "static": static})
			}
		}
	}
	var cluster ClusterPods
	if s.Cluster != nil {
		cluster = *s.Cluster
		collect("", cluster.Desired, cluster.Active)
	}
	collect("true", s.Desired-cluster.Desired, s.Active-cluster.Active)
}

func (c *stateCollector) collect(gauge gaugeFunc) {
	s := c.look()
	collectPods(gauge, s)
	for plugin, n := range s.Volumes {
		for state, count := range map[string]int{"desired_state_of_world": n.Desired, "actual_state_of_world": n.Actual} {
			gauge(float64(count), "volume_manager_total_volumes", "Volumes that pods need, and volumes that are set up.",
				prometheus.Labels{"plugin_name": plugin, "state": state})
		}
	}
	if !s.Listed.IsZero() { // before that nobody knows what runs, and 0 would be a claim
		gauge(float64(s.Listed.UnixNano())/1e9, "kubelet_pleg_last_seen_seconds",
			"Unix time at which the newest listing of all pods that succeeded began.", nil)
		gauge(float64(s.RunningPods), "kubelet_running_pods", "Pods that have a ready sandbox.", nil)
		for _, state := range []string{"running", "exited", "created", "unknown"} {
			gauge(float64(s.Containers[state]), "kubelet_running_containers",
				"Container instances that the runtime has of these pods, by state.", prometheus.Labels{"container_state": state})
		}
	}
	waits := map[string]int{} // two reasons may both be other
	for reason, n := range s.Waits {
		waits[c.reasons.keep(reason)] += n
	}
	for reason, n := range waits {
		gauge(float64(n), "nodelet_pod_waits",
			"Reasons for which a pod or a container is not yet what it should be.", prometheus.Labels{"reason": reason})
	}
	for name, source := range s.Sources {
		of := prometheus.Labels{"source": name}
		gauge(float64(source.Pods), "nodelet_source_pods", "Pods in the newest set of a source.", of)
		gauge(float64(source.Problems), "nodelet_source_problems", "What a source cannot accept at present.", of)
	}
	gauge(float64(s.PullsWaiting), "nodelet_pulls_waiting", "Pulls that wait for their turn.", nil)
	for image, p := range s.Pulls {
		of := prometheus.Labels{"image": image}
		gauge(float64(p.DoneBytes), "nodelet_image_pull_bytes",
			"What has arrived of an image that is being pulled. It is gone when the pull is over.", of)
		gauge(float64(p.TotalBytes), "nodelet_image_pull_size_bytes",
			"The size of an image that is being pulled, as the registry sends it. It is gone when the pull is over.", of)
	}
}
