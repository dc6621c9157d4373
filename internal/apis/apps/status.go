package apps

import "time"

// Status is the progress of a workload.
type Status struct {
	// Replicas are wanted; of them Updated are of the newest version, Ready are ready, and
	// Available are so for as long as they have to be.
	Replicas  int `json:"replicas"`
	Updated   int `json:"updatedReplicas"`
	Ready     int `json:"readyReplicas"`
	Available int `json:"availableReplicas"`
	// Revision is the hash of the template, as the pods have it in a label.
	Revision string `json:"revision,omitempty"`
	// Restart names the newest request to restart all pods.
	Restart string `json:"restart,omitempty"`
	// Completions are how many pods of a Job have to succeed.
	Completions int `json:"completions,omitempty"`
	// Active, Succeeded and Failed are pods of a Job, or runs of a CronJob.
	Active    int `json:"active,omitempty"`
	Succeeded int `json:"succeeded,omitempty"`
	Failed    int `json:"failed,omitempty"`
	// Last and Next are when a CronJob ran and runs.
	Last time.Time `json:"lastScheduleTime,omitzero"`
	Next time.Time `json:"nextScheduleTime,omitzero"`
	// Reason is one word for the state, and Message what it waits for.
	Reason  string `json:"reason,omitempty"`
	Message string `json:"message,omitempty"`
	// Pod is the pod that a rollout waits for, or that caused its failure.
	Pod string `json:"pod,omitempty"`
	// Unconfirmed says that all pods are available, but none for long enough to rule out a crash at startup.
	Unconfirmed bool `json:"-"`
}

// Reasons of a Status.
const (
	ReasonAvailable  = "Available"
	ReasonUpdating   = "Updating"
	ReasonStarting   = "Starting"
	ReasonPaused     = "Paused"
	ReasonStuck      = "ProgressDeadlineExceeded"
	ReasonRunning    = "Running"
	ReasonSuspended  = "Suspended"
	ReasonScheduled  = "Scheduled"
	ReasonScaledDown = "ScaledToZero"
	// ReasonPartitioned: all pods are available, and those at or above the partition are updated.
	ReasonPartitioned = "Partitioned"
	// ReasonRolledBack: the template missed its progress deadline, and the previous revision was restored.
	ReasonRolledBack = "RolledBack"
)
