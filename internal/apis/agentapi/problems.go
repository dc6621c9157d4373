package agentapi

import (
	"time"

	"k8s.io/apimachinery/pkg/util/duration"
)

// Problem is something that needs a person. There is at most one of each kind for an object.
type Problem struct {
	Kind string `json:"kind"`
	// Object is a name that commands accept, such as shop/deployment/web, or else a path, "url", "git", "node" or "notificationURL".
	Object string `json:"object"`
	// Cause and Remedy consist of nodelet's own words and the names of objects and images, so they may leave the machine.
	Cause  string    `json:"cause"`
	Remedy string    `json:"remedy"`
	Since  time.Time `json:"since"`
	// Intermittent means that the problem has been absent for a part of the time since it began.
	Intermittent bool `json:"intermittent,omitempty"`
	// Down means that the object answers no request: a workload has no ready pod that its Services reach, a Service refuses every
	// connection, or its ports on the machine do not lead to it.
	Down bool `json:"down,omitempty"`
	// Release is the number of the release that has the problem, or 0 if the problem does not belong to a release.
	Release int `json:"release,omitempty"`
	// Detail may quote a manifest, the runtime or a registry.
	Detail string `json:"detail,omitempty"`
	// SeemsOver is set only in a notification, for a problem that has been absent for less than five minutes.
	SeemsOver bool `json:"seemsOver,omitempty"`
}

// DescribeDuration says how long the problem has lasted, such as "for 5m" or "on and off for 28m".
func (p *Problem) DescribeDuration(now time.Time) string {
	text := "for " + duration.HumanDuration(max(0, now.Sub(p.Since)))
	if p.Intermittent {
		return "on and off " + text
	}
	return text
}
