package objects

import (
	"fmt"
	"slices"
	"strings"

	"nodelet.dev/nodelet/internal/apis/support"
	"nodelet.dev/nodelet/internal/host/printable"
)

const (
	// namesPerMessage is how many objects one message names. Further objects get another message, so that none is hidden.
	namesPerMessage = 20
	// namesMax bounds the messages about a huge file. Further objects with the same text are only counted.
	namesMax = 1000
)

// MergeProblems joins the problems of one origin that have the same Detail into one, which names their objects. Manifests that were
// written for a cluster have many such objects. The result is in the order of first occurrence. A problem that is alone
// keeps its Message, if it has one.
func MergeProblems(problems []Problem) (merged []Problem) {
	type key struct{ origin, reason, detail string }
	subjects := map[key][]string{}
	for _, p := range problems {
		k := key{p.Origin, p.Reason, p.Detail}
		subjects[k] = append(subjects[k], p.Subject)
	}
	for _, p := range problems {
		k := key{p.Origin, p.Reason, p.Detail}
		if isAlone := p.Detail == "" || len(subjects[k]) == 1; isAlone && p.Message != "" {
			merged = append(merged, p)
			continue
		}
		for _, names := range nameLists(subjects[k]) {
			text := names + ": " + p.Detail
			if p.Reason == support.ReasonWithoutEffect {
				text = "no effect on one node: " + names
			}
			message := printable.Line(p.Origin + ": " + text)
			merged = append(merged, Problem{Origin: p.Origin, Line: p.Line, Reason: p.Reason, Message: message})
		}
		delete(subjects, k)
	}
	return merged
}

// nameLists returns the list of names for each message.
func nameLists(names []string) (lists []string) {
	for chunk := range slices.Chunk(names[:min(len(names), namesMax)], namesPerMessage) {
		lists = append(lists, strings.Join(chunk, ", "))
	}
	if more := len(names) - namesMax; more > 0 {
		lists[len(lists)-1] += fmt.Sprintf(" and %d more", more)
	}
	return lists
}

// WarningMessages returns the messages of the warnings among problems, merged by [MergeProblems].
func WarningMessages(problems []Problem) (messages []string) {
	for _, p := range MergeProblems(slices.DeleteFunc(slices.Clone(problems), func(p Problem) bool { return !p.Warning() })) {
		messages = append(messages, p.Message)
	}
	return messages
}
