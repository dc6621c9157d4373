package objects

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// Backup has what the manifests cannot bring back after the loss of the state file. Each list is sorted.
type Backup struct {
	// Installed has the kept objects and the install hooks of the applications, except Jobs and Pods.
	Installed []Object
	// Uninstalled has the [SurvivorsOfUninstall] of removed applications.
	Uninstalled []Object
	// Jobs has the Jobs and install hooks that must not run again on the restored data.
	Jobs []SucceededJob
}

// SucceededJob is the last run of a Job, or of a Pod hook, which runs as a Job.
type SucceededJob struct {
	Ref
	// Template is the template of the run. It is nil for an install hook that Helm's rules have kept from running.
	Template *corev1.PodTemplateSpec
	// IsRestored means that the run is known only from a backup. A backup file does not have this field.
	IsRestored bool
}

// IsEmpty reports whether there is nothing to back up.
func (b Backup) IsEmpty() bool { return len(b.Installed)+len(b.Uninstalled)+len(b.Jobs) == 0 }

// All returns the installed objects, followed by the others.
func (b Backup) All() []Object { return slices.Concat(b.Installed, b.Uninstalled) }

// Equal compares pointers, because objects in force and templates are never modified.
func (b Backup) Equal(other Backup) bool {
	return slices.Equal(b.Installed, other.Installed) && slices.Equal(b.Uninstalled, other.Uninstalled) && slices.Equal(b.Jobs, other.Jobs)
}
