package apps

import (
	"slices"
	"strings"
	"unicode"
)

// IgnoreProblemsAnnotation lists the kinds of problems that a workload, a bare Pod or a Service does not raise, separated by commas.
const IgnoreProblemsAnnotation = "nodelet.dev/ignore-problems"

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
