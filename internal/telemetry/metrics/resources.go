package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// The values of the label operation_name of storage_operation_duration_seconds.
const (
	VolumeMount   = "volume_mount"
	VolumeUnmount = "volume_unmount"
)

// resources holds the durations of operations on the cgroups and volumes of pods.
type resources struct {
	cgroupTime, storageTime *prometheus.HistogramVec
}

func newResources(r registry) *resources {
	return &resources{
		cgroupTime: r.histograms("kubelet_cgroup_manager_duration_seconds",
			"Time to create, update or destroy a cgroup.", prometheus.DefBuckets, "operation_type"),
		storageTime: r.histograms("storage_operation_duration_seconds", "Time to set up or tear down all volumes of a pod.",
			[]float64{.1, .25, .5, 1, 2.5, 5, 10, 15, 25, 50, 120, 300, 600}, "operation_name", "status", "volume_plugin"),
	}
}

// CgroupOperation records an operation on a cgroup: create, update or destroy.
func (r *resources) CgroupOperation(operation string, took time.Duration) {
	r.cgroupTime.WithLabelValues(operation).Observe(took.Seconds())
}

// StorageOperation records a VolumeMount or VolumeUnmount. One operation covers all volumes of a pod, whatever their plugins.
func (r *resources) StorageOperation(operation string, took time.Duration, failed bool) {
	status := "success"
	if failed {
		status = "fail-unknown"
	}
	r.storageTime.WithLabelValues(operation, status, "all").Observe(took.Seconds())
}
