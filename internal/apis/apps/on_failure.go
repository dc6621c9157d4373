package apps

// The values of pod.OnFailureAnnotation.
const (
	OnFailureHold     = "Hold"     // they stay as they are
	OnFailureRollback = "Rollback" // they return regardless of their data
)
