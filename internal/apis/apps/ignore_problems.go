package apps

import (
	"slices"
	"strings"
	"unicode"
)

// The kinds of problems that a workload, a Pod or a Service can have. Package agentapi has all kinds.
const (
	ProblemUnavailable    = "Unavailable"
	ProblemNotListening   = "NotListening"
	ProblemNetworkBroken  = "NetworkBroken"
	ProblemReadOnlyDisk   = "ReadOnlyDisk"
	ProblemHiddenVolume   = "HiddenVolume"
	ProblemReleaseFailed  = "ReleaseFailed"
	ProblemJobFailed      = "JobFailed"
	ProblemJobMissed      = "JobMissed"
	ProblemOutOfMemory    = "OutOfMemory"
	ProblemUpdateWaiting  = "UpdateWaiting"
	ProblemTagCheckFailed = "TagCheckFailed"
	ProblemPullRefused    = "PullRefused"
	ProblemOutdatedValues = "OutdatedValues"
	ProblemMissingObject  = "MissingObject"
)

// IgnoreProblemsAnnotation lists the kinds of problems that a workload, a bare Pod or a Service does not raise, separated by commas.
const IgnoreProblemsAnnotation = "nodelet.dev/ignore-problems"

// IgnorableProblemKinds returns the kinds that [IgnoreProblemsAnnotation] can list.
func IgnorableProblemKinds() []string {
	return []string{
		ProblemUnavailable, ProblemNotListening, ProblemReleaseFailed, ProblemJobFailed, ProblemJobMissed, ProblemOutOfMemory,
		ProblemUpdateWaiting, ProblemTagCheckFailed, ProblemOutdatedValues, ProblemNetworkBroken, ProblemReadOnlyDisk, ProblemHiddenVolume,
		ProblemPullRefused, ProblemMissingObject,
	}
}

// IgnoredProblems returns the kinds that an object's [IgnoreProblemsAnnotation] lists, and the entries that are no such kind.
func IgnoredProblems(annotations map[string]string) (kinds, unknown []string) {
	isSeparator := func(r rune) bool { return r == ',' || unicode.IsSpace(r) }
	for entry := range strings.FieldsFuncSeq(annotations[IgnoreProblemsAnnotation], isSeparator) {
		if !slices.Contains(IgnorableProblemKinds(), entry) {
			unknown = append(unknown, entry)
		} else if !slices.Contains(kinds, entry) {
			kinds = append(kinds, entry)
		}
	}
	return kinds, unknown
}
