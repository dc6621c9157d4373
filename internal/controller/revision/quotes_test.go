package revision

import (
	"strings"
	"testing"
	"testing/quick"

	"github.com/stretchr/testify/require"
)

func TestQuotedTextNeverChangesTheBriefCause(t *testing.T) {
	failureOf := func(c Container) *Failure {
		j, p := judge{State: Retry}, &Pod{Containers: []Container{c}}
		j.countCrashes([]*Pod{p})
		return j.containerFailure(p)
	}
	require.NoError(t, quick.Check(func(before, after string) bool {
		quote := before + ": (" + after
		crashed := failureOf(Container{Crashes: []Crash{{Reason: "code 128 (StartError)", Quote: quote}}})
		uncreated := failureOf(Container{CreateError: quote})
		isShown := strings.HasSuffix(crashed.Cause, quote) && strings.HasSuffix(uncreated.Cause, quote)
		return isShown && crashed.Brief == "exited in a retry, with code 128 (StartError)" && uncreated.Brief == "cannot be created"
	}, nil))
}
