package objects

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis"
)

func warningOf(origin, subject, detail string) Problem {
	return Problem{Origin: origin, Reason: apis.ReasonNeedsCluster, Subject: subject, Detail: detail, Message: subject + " alone"}
}

func TestWarningsOfOneOriginWithTheSameDetailShareAMessage(t *testing.T) {
	require.Equal(t, []string{"/a: Pod one, Job two: x", "Pod one alone", "Pod three alone", "Pod four alone", "Pod five alone"},
		WarningMessages([]Problem{
			warningOf("/a", "Pod one", "x"), warningOf("/a", "Pod one", "y"), warningOf("/b", "Pod three", "x"),
			warningOf("/a", "Job two", "x"), warningOf("/a", "Pod four", ""), warningOf("/a", "Pod five", ""),
			{Origin: "/a", Reason: "Invalid", Message: "an error"},
		}))
}

func TestMergedMessagesAreBoundedAndNameEachObject(t *testing.T) {
	var problems []Problem
	for i := range namesMax + 7 {
		problems = append(problems, warningOf("/a", fmt.Sprintf("<%d>", i), "x"))
	}
	messages := WarningMessages(problems)
	require.Len(t, messages, namesMax/namesPerMessage)
	for i := range namesMax {
		require.Contains(t, messages[i/namesPerMessage], problems[i].Subject)
	}
	require.True(t, strings.HasSuffix(messages[len(messages)-1], "<999> and 7 more: x"))
}
