package rolloutwatch

import (
	"time"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
)

// terminalProgress selects the progress lines of one rollout for a terminal. A pipe gets a line for each change of the message.
type terminalProgress struct {
	// count is the last count that was printed. line is the last line of a state that has no count.
	count apps.Progress
	line  string
	// obstacle is the present obstacle. Every start meets some obstacle for a moment, so it is printed only after causeDelay.
	obstacle        string
	obstacleSince   time.Time
	printedObstacle string
}

// next returns the text that follows the name of the rollout, or "" if the state has no news.
func (t *terminalProgress) next(s agentapi.Rollout, now time.Time) string {
	p := s.Progress
	if p.Total == 0 || s.Phase != apps.RolloutProgressing {
		if s.Kind == kruise.Kind && s.Message != "" {
			s.Pod = agentapi.RolloutPod{} // the message has the count
		}
		before := t.line
		if t.line = ProgressLine(s); t.line == before {
			return ""
		}
		return " " + t.line
	}
	if p.Obstacle != t.obstacle {
		t.obstacle, t.obstacleSince = p.Obstacle, now
	}
	isNewCount := p.Done != t.count.Done || p.Total != t.count.Total
	endsUpdate := t.count.IsUpdate && !p.IsUpdate // the count of available pods would seem to go back
	switch {
	case isNewCount && !endsUpdate:
		t.count = p
		return ": " + p.String()
	case p.Obstacle != "" && p.Obstacle != t.printedObstacle && now.Sub(t.obstacleSince) >= causeDelay:
		t.printedObstacle = p.Obstacle
		return ": " + p.Obstacle
	}
	return ""
}

// ProgressLine describes the state of a rollout, as the words that follow its name.
func ProgressLine(s agentapi.Rollout) string {
	line := cli.WithDetail(s.Reason, s.Message)
	switch {
	case s.Phase == apps.RolloutPaused:
		return "is held: " + line
	case s.Reason == apps.ReasonAvailable:
		return cli.WithDetail("successfully rolled out", s.Message)
	case s.Reason == apps.ReasonNoPods:
		return "is in force, but " + s.Message
	case s.Message == "" && s.Pod.LastExit != "":
		return "is not ready: container " + s.Pod.Container + " has exited"
	case s.Kind == kruise.Kind && s.Pod.Name != "": // the message of a workload names its pod
		return line + " (pod " + s.Pod.Name + ")"
	}
	return line
}
