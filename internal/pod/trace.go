package pod

// Trace is a reason to assume that a new image has changed data. It is either a change that was found, or something that may hide a
// change. A pod goes back to an older image only if there is none (INV-48). The zero value means no trace.
type Trace struct {
	Kind TraceKind `json:"kind"`
	// Name is the name of the volume or of the hook, if Kind concerns one.
	Name string `json:"name,omitempty"`
	// File is the path of the file within that volume, if one file is the cause.
	File string `json:"file,omitempty"`
}

// TraceKind says what a [Trace] is. The values are stored.
type TraceKind string

// The changes that nodelet can find.
const (
	TraceChangedFile TraceKind = "ChangedFile"
	TraceConnection  TraceKind = "Connection"
	TraceHook        TraceKind = "Hook"
)

// The things that may hide a change.
const (
	TraceFileSystem   TraceKind = "FileSystem"
	TraceSpecialFile  TraceKind = "SpecialFile"
	TraceUnreadable   TraceKind = "Unreadable"
	TraceLongSearch   TraceKind = "LongSearch"
	TraceRuntimeClass TraceKind = "RuntimeClass"
	TraceHostNetwork  TraceKind = "HostNetwork"
	TraceLostCounters TraceKind = "LostCounters"
	TraceClockSetBack TraceKind = "ClockSetBack"
	TraceReboot       TraceKind = "Reboot"
	TraceOtherPod     TraceKind = "OtherPod"
	TraceOtherRelease TraceKind = "OtherRelease"
	TraceOtherImage   TraceKind = "OtherImage"
	TraceUnwatched    TraceKind = "Unwatched"
)

// Exists reports whether there is a trace.
func (t Trace) Exists() bool { return t.Kind != "" }

// String returns a clause that names the trace. It omits File, so that notifications quote nothing from a volume.
//
//nolint:cyclop // a table
func (t Trace) String() string {
	switch t.Kind {
	case TraceChangedFile:
		return "a file in volume " + t.Name + " has changed"
	case TraceConnection:
		return "the pod has opened a TCP connection"
	case TraceHook:
		return "the hook " + t.Name + " has started"
	case TraceFileSystem:
		return "the file system of volume " + t.Name + " does not show every change"
	case TraceSpecialFile:
		return "volume " + t.Name + " has a socket, a pipe or a device"
	case TraceUnreadable:
		return "volume " + t.Name + " cannot be read"
	case TraceLongSearch:
		return "the search of volume " + t.Name + " for changes took too long"
	case TraceRuntimeClass:
		return "the pod's runtime class may hide its changes"
	case TraceHostNetwork:
		return "the host network hides the pod's connections"
	case TraceLostCounters:
		return "the pod's connections could not be counted"
	case TraceClockSetBack:
		return "the clock was set back after the new image started"
	case TraceReboot:
		return "the node has rebooted since the new image started"
	case TraceOtherPod:
		return "a pod that had the new image is gone"
	case TraceOtherRelease:
		return "another release or a restart has begun since a new image started"
	case TraceOtherImage:
		return "another new image has run before"
	case TraceUnwatched:
		return "the new image started under an earlier version of nodelet"
	}
	return string(t.Kind) // a later nodelet version has stored it
}
