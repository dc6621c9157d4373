package apps

// OnFailureAnnotation says what a workload or a SidecarSet does with the pods in which a revision has failed. Without
// it, they return to the last good revision unless they may have migrated data.
const OnFailureAnnotation = "nodelet.dev/on-failure"

// The values of OnFailureAnnotation.
const (
	OnFailureHold     = "Hold"     // they stay as they are
	OnFailureRollback = "Rollback" // they return regardless of their data
)
