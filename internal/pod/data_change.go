package pod

// DataChange is a change that a new image may have made to lasting data. It was either found, or something may be hiding it. A pod goes
// back to an older image only if there is no such change (INV-48). The zero value means no change.
type DataChange struct {
	Kind ChangeKind `json:"kind"`
	// Name is the name of the volume or of the hook, if Kind concerns one.
	Name string `json:"name,omitempty"`
	// File is the path of the file within that volume, if one file is the cause.
	File string `json:"file,omitempty"`
}

// ChangeKind says what a [DataChange] is. The values are stored.
type ChangeKind string

// The changes that nodelet can find.
const (
	ChangeInFile       ChangeKind = "ChangedFile"
	ChangeByConnection ChangeKind = "Connection"
	ChangeByHook       ChangeKind = "Hook"
)

// The things that may hide a change.
const (
	HiddenByFileSystem      ChangeKind = "FileSystem"
	HiddenBySpecialFile     ChangeKind = "SpecialFile"
	HiddenByReadError       ChangeKind = "Unreadable"
	HiddenByTimeout         ChangeKind = "LongSearch"
	HiddenByRuntimeClass    ChangeKind = "RuntimeClass"
	HiddenByHostNetwork     ChangeKind = "HostNetwork"
	HiddenByLostCounters    ChangeKind = "LostCounters"
	HiddenByClockStep       ChangeKind = "ClockSetBack"
	HiddenByReboot          ChangeKind = "Reboot"
	HiddenByOtherPod        ChangeKind = "OtherPod"
	HiddenByOtherRelease    ChangeKind = "OtherRelease"
	HiddenByOtherImage      ChangeKind = "OtherImage"
	HiddenByMissingBaseline ChangeKind = "Unwatched"
)

// Exists reports whether there is a change.
func (c DataChange) Exists() bool { return c.Kind != "" }

// String returns a clause that names the change. It omits File, so that notifications quote nothing from a volume.
//
//nolint:cyclop // a table
func (c DataChange) String() string {
	switch c.Kind {
	case ChangeInFile:
		return "a file in volume " + c.Name + " has changed"
	case ChangeByConnection:
		return "the pod has opened a TCP connection"
	case ChangeByHook:
		return "the hook " + c.Name + " has started"
	case HiddenByFileSystem:
		return "the file system of volume " + c.Name + " does not show every change"
	case HiddenBySpecialFile:
		return "volume " + c.Name + " has a socket, a pipe or a device"
	case HiddenByReadError:
		return "volume " + c.Name + " cannot be read"
	case HiddenByTimeout:
		return "the search of volume " + c.Name + " for changes took too long"
	case HiddenByRuntimeClass:
		return "the pod's runtime class may hide its changes"
	case HiddenByHostNetwork:
		return "the host network hides the pod's connections"
	case HiddenByLostCounters:
		return "the pod's connections could not be counted"
	case HiddenByClockStep:
		return "the clock was set back after the new image started"
	case HiddenByReboot:
		return "the node has rebooted since the new image started"
	case HiddenByOtherPod:
		return "a pod that had the new image is gone"
	case HiddenByOtherRelease:
		return "another release or a restart has begun since a new image started"
	case HiddenByOtherImage:
		return "another new image has run before"
	case HiddenByMissingBaseline:
		return "the new image started under an earlier version of nodelet"
	}
	return string(c.Kind) // a later nodelet version has stored it
}
