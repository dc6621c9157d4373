package apps

import (
	"slices"
	"strings"
	"unicode"

	"nodelet.dev/nodelet/internal/pod"
)

// IgnoredProblems returns the kinds that an object's [pod.IgnoreProblemsAnnotation] lists, and the entries that are no such kind.
func IgnoredProblems(annotations map[string]string) (kinds, unknown []string) {
	isSeparator := func(r rune) bool { return r == ',' || unicode.IsSpace(r) }
	for entry := range strings.FieldsFuncSeq(annotations[pod.IgnoreProblemsAnnotation], isSeparator) {
		if !slices.Contains(IgnorableProblemKinds(), entry) {
			unknown = append(unknown, entry)
		} else if !slices.Contains(kinds, entry) {
			kinds = append(kinds, entry)
		}
	}
	return kinds, unknown
}
