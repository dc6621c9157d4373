package apps

// The kinds of problems. Each needs a row in problemKinds.
const (
	ProblemUnavailable          = "Unavailable"
	ProblemNotListening         = "NotListening"
	ProblemReleaseFailed        = "ReleaseFailed"
	ProblemJobFailed            = "JobFailed"
	ProblemJobMissed            = "JobMissed"
	ProblemOutOfMemory          = "OutOfMemory"
	ProblemUpdateWaiting        = "UpdateWaiting"
	ProblemTagCheckFailed       = "TagCheckFailed"
	ProblemOutdatedValues       = "OutdatedValues"
	ProblemNetworkBroken        = "NetworkBroken"
	ProblemReadOnlyDisk         = "ReadOnlyDisk"
	ProblemHiddenVolume         = "HiddenVolume"
	ProblemPullRefused          = "PullRefused"
	ProblemMissingObject        = "MissingObject"
	ProblemRuntimeDown          = "RuntimeDown"
	ProblemDrained              = "Drained"
	ProblemKeptObjectsAtRisk    = "KeptObjectsAtRisk"
	ProblemPressure             = "Pressure"
	ProblemNotificationsFailing = "NotificationsFailing"
	ProblemInvalidManifest      = "InvalidManifest"
	ProblemUnsafeManifest       = "UnsafeManifest"
	ProblemPolicyNotEnforced    = "PolicyNotEnforced"
	ProblemInvalidConfig        = "InvalidConfig"
	ProblemManifestMoved        = "ManifestMoved"
	ProblemSourceUnreadable     = "SourceUnreadable"
	ProblemSecretsExposed       = "SecretsExposed"
)

// problemKind is a row of problemKinds.
type problemKind struct {
	name string
	// rank orders the problems in the status and in messages. The lowest is the most urgent.
	rank int
	// ofObject means that a workload, a Pod or a Service has the problem, and so can ignore it. The node or a file has the other kinds.
	ofObject bool
}

// problemKinds is in the order in which the warning about an unknown kind lists the kinds, which is not the order of their ranks.
func problemKinds() []problemKind {
	return []problemKind{
		{name: ProblemUnavailable, rank: 50, ofObject: true},
		{name: ProblemNotListening, rank: 60, ofObject: true},
		{name: ProblemReleaseFailed, rank: 40, ofObject: true},
		{name: ProblemJobFailed, rank: 160, ofObject: true},
		{name: ProblemJobMissed, rank: 170, ofObject: true},
		{name: ProblemOutOfMemory, rank: 180, ofObject: true},
		{name: ProblemUpdateWaiting, rank: 190, ofObject: true},
		{name: ProblemTagCheckFailed, rank: 220, ofObject: true},
		{name: ProblemOutdatedValues, rank: 230, ofObject: true},
		{name: ProblemNetworkBroken, rank: 70, ofObject: true},
		{name: ProblemReadOnlyDisk, rank: 10, ofObject: true},
		{name: ProblemHiddenVolume, rank: 80, ofObject: true},
		{name: ProblemPullRefused, rank: 210, ofObject: true},
		{name: ProblemMissingObject, rank: 110, ofObject: true},
		{name: ProblemRuntimeDown, rank: 20},
		{name: ProblemDrained, rank: 30},
		{name: ProblemKeptObjectsAtRisk, rank: 90},
		{name: ProblemPressure, rank: 100},
		{name: ProblemNotificationsFailing, rank: 120},
		{name: ProblemInvalidManifest, rank: 130},
		{name: ProblemUnsafeManifest, rank: 135},
		{name: ProblemPolicyNotEnforced, rank: 85},
		{name: ProblemInvalidConfig, rank: 140},
		{name: ProblemManifestMoved, rank: 150},
		{name: ProblemSourceUnreadable, rank: 200},
		{name: ProblemSecretsExposed, rank: 240},
	}
}

// ProblemKinds returns all kinds of problems.
func ProblemKinds() (names []string) {
	for _, kind := range problemKinds() {
		names = append(names, kind.name)
	}
	return names
}

// ProblemRank returns a number that is lower for a more urgent kind of problem.
func ProblemRank(name string) int {
	for _, kind := range problemKinds() {
		if kind.name == name {
			return kind.rank
		}
	}
	return 0
}

// IgnorableProblemKinds returns the kinds that [pod.IgnoreProblemsAnnotation] can list.
func IgnorableProblemKinds() (names []string) {
	for _, kind := range problemKinds() {
		if kind.ofObject {
			names = append(names, kind.name)
		}
	}
	return names
}
