package objects

import "slices"

// Backup has the objects in force that the manifests cannot bring back after the loss of the state file. Each list is sorted.
type Backup struct {
	// Installed has the kept objects and the install hooks of the applications, except Jobs and Pods.
	Installed []Object
	// Uninstalled has the [SurvivorsOfUninstall] of removed applications.
	Uninstalled []Object
}

// All returns the installed objects, followed by the others.
func (b Backup) All() []Object { return slices.Concat(b.Installed, b.Uninstalled) }

// Equal compares pointers, because objects in force are never modified.
func (b Backup) Equal(other Backup) bool {
	return slices.Equal(b.Installed, other.Installed) && slices.Equal(b.Uninstalled, other.Uninstalled)
}
