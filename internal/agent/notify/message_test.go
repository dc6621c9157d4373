package notify

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/agent/problems"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
)

func confirmed(list ...agentapi.Problem) (notices []problems.Notice) {
	for _, p := range list {
		notices = append(notices, problems.Notice{Confirmed: p, Latest: p})
	}
	return notices
}

func seemsOver(p agentapi.Problem) problems.Notice {
	n := problems.Notice{Confirmed: p, Latest: p}
	n.Latest.SeemsOver, n.Latest.Down = true, false
	return n
}

var (
	began  = time.Unix(0, 0)
	outage = agentapi.Problem{
		Kind: apps.ProblemReleaseFailed, Object: "pod/a", Cause: "it is down", Remedy: "mend it", Since: began, Down: true,
	}
	backup = agentapi.Problem{Kind: apps.ProblemJobFailed, Object: "job/b", Cause: "it has failed", Remedy: "see its log", Since: began}
	disk   = agentapi.Problem{Kind: apps.ProblemPressure, Object: "node", Cause: "it is full", Remedy: "free it", Since: began}
)

// conversation is a receiver that accepts every message that is due.
type conversation struct{ known reported }

func (c *conversation) text(notices ...problems.Notice) string {
	n := c.known.compare(notices)
	if !n.isDue {
		return ""
	}
	c.known = n.after
	return newMessage("edge", n, began.Add(3*time.Hour)).Text
}

func TestTextBeginsWithWhatHasChanged(t *testing.T) {
	var c conversation
	require.Equal(t, "edge has 1 problem\n- job/b: it has failed. Next: see its log", c.text(confirmed(backup)...))
	require.Equal(t, `edge: pod/a is down
- pod/a: it is down. Next: mend it
- node: it is full. Next: free it
Reported earlier:
- job/b: JobFailed, for 3h.`, c.text(confirmed(backup, disk, outage)...))
	require.Equal(t, `edge has 2 problems left, and pod/a is still down
- node: Pressure is over.
Reported earlier:
- pod/a: ReleaseFailed, for 3h; it is down.
- job/b: JobFailed, for 3h.`, c.text(confirmed(backup, outage)...))
	require.Equal(t, `edge still has 2 problems, and pod/a is still down; see nodelet status --problems
- pod/a: ReleaseFailed, for 3h; it is down.
- job/b: JobFailed, for 3h.`, newMessage("edge", c.known.compare(confirmed(backup, outage)), began.Add(3*time.Hour)).Text)
	require.Equal(t, "edge has no problems", c.text())
}

func TestProblemsThatEndTogetherShareAMessage(t *testing.T) {
	var c conversation
	c.text(confirmed(outage, disk, backup)...)
	require.Empty(t, c.text(seemsOver(disk), confirmed(backup)[0]))
	require.Equal(t, "edge has 1 problem left\n- pod/a: ReleaseFailed is over.\n- node: Pressure is over.\nReported earlier:\n"+
		"- job/b: JobFailed, for 3h.", c.text(confirmed(backup)...))
}

func TestFirstMentionOfAProblemIsNotItsEnd(t *testing.T) {
	var c conversation
	c.text(confirmed(backup)...)
	require.Empty(t, c.text(confirmed(backup)[0], seemsOver(outage)))
	require.Contains(t, c.text(confirmed(outage, backup)...), "edge: pod/a is down\n")
}

func TestReturnOfAProblemThatSeemedOverIsSent(t *testing.T) {
	var c conversation
	c.text(confirmed(outage)...)
	require.Empty(t, c.text(seemsOver(outage)))
	require.Empty(t, c.text(confirmed(outage)...), "the receiver has heard no good news")
	require.Equal(t, "edge: job/b has a problem\n- job/b: it has failed. Next: see its log\n- pod/a: ReleaseFailed seems to be over.",
		c.text(seemsOver(outage), confirmed(backup)[0]))
	require.Contains(t, c.text(confirmed(outage, backup)...), "edge: pod/a is down\n")
}

func TestTwoCrashLoopsDoNotTakeTurnsInSendingMessages(t *testing.T) {
	var c conversation
	other := outage
	other.Object = "pod/other"
	messages := 0
	for range 100 {
		for _, notices := range [][]problems.Notice{{confirmed(outage)[0], seemsOver(other)}, {seemsOver(outage), confirmed(other)[0]}} {
			if c.text(notices...) != "" {
				messages++
			}
		}
	}
	require.Equal(t, 3, messages)
	require.Empty(t, c.text(confirmed(outage, other)...), "the last message has listed both as present")
}

func TestUnsteadyProblemIsNotCalledDownWhileItIsAbsent(t *testing.T) {
	var c conversation
	c.text(seemsOver(outage))
	require.Contains(t, c.text(confirmed(outage)...), "edge: pod/a is down\n")
	require.Equal(t, "edge: job/b has a problem\n- job/b: it has failed. Next: see its log\n"+
		"Reported earlier:\n- pod/a: ReleaseFailed, for 3h.",
		c.text(seemsOver(outage), confirmed(backup)[0]))
	require.Empty(t, c.text(confirmed(outage, backup)...), "the receiver has not heard of an end")
}

func TestMessageIsShortAndMentionsNobody(t *testing.T) {
	for _, long := range []string{strings.Repeat(`"é`, 1000), strings.Repeat(`\`, 1000), strings.Repeat(" && ", 150)} {
		list := make([]agentapi.Problem, 500)
		for i := range list {
			list[i] = agentapi.Problem{
				Kind: apps.ProblemNotificationsFailing, Object: fmt.Sprint(i, "/@everyone <!channel> \x1b[31m", long), Cause: long, Remedy: long,
				Detail: "password",
			}
		}
		m := newMessage("edge", reported(nil).compare(confirmed(list...)), began)
		m = m.withInventory(&agentapi.Inventory{Git: &agentapi.GitState{Ref: long}, Applications: []agentapi.ApplicationState{{Name: long}}})
		body, err := m.encode()
		require.NoError(t, err)
		require.Less(t, len(body), 32<<10)
		require.Less(t, len(m.Text), 2000)
		require.NotRegexp(t, `@|u003c|u001b|password`, string(body))
		require.Regexp(t, `^edge has 500 problems\n(- .*\n)+- and \d+ more`, m.Text)
	}
}

func TestRemedyIsSentUnchangedOrNotAtAll(t *testing.T) {
	const pointer = "see nodelet status --problems"
	for remedy, isSent := range map[string]bool{
		"run nodelet stop pod/a && nodelet start pod/a": true,
		"pin web:1@sha256:0123":                         true,
		"run chmod o-rwx '/srv/my apps'":                true,
		"run chmod o-rwx /home/@all":                    false,
		"run chmod o-rwx '/srv/R&D'":                    false,
		"delete /" + strings.Repeat("a", 600):           false,
	} {
		p := withInertText(agentapi.Problem{Remedy: remedy})
		require.Equal(t, map[bool]string{true: remedy, false: pointer}[isSent], p.Remedy)
	}
}

func TestLongCauseEndsWithAWholeClause(t *testing.T) {
	const clause = "run `nodelet restart deployment/web`"
	p := withInertText(agentapi.Problem{Cause: strings.Repeat(clause+"; ", 100)})
	require.True(t, strings.HasSuffix(p.Cause, clause), p.Cause)
}
