package server

import (
	"encoding/json"
	"time"

	"nodelet.dev/nodelet/internal/apis/kruise"
)

// SidecarSetState is a SidecarSet in force, and what became of it.
type SidecarSetState struct {
	Name   string `json:"name"`
	Source string `json:"source"`
	Origin string `json:"origin"`
	// Since is when its oldest revision that is kept came.
	Since           time.Time     `json:"since,omitzero"`
	UpdateType      string        `json:"updateType"`
	Paused          bool          `json:"paused,omitempty"`
	InjectionPaused bool          `json:"injectionPaused,omitempty"`
	Status          kruise.Status `json:"status"`
	// Revisions are those that are kept, the newest last.
	Revisions []SidecarRevision `json:"revisions"`
	Pods      []SidecarPodState `json:"pods"`
	// Object is the set with its defaults.
	Object json.RawMessage `json:"object"`
}

// SidecarRevision is a version of a set that is kept.
type SidecarRevision struct {
	Name          string    `json:"name"`
	Number        int64     `json:"number"`
	CustomVersion string    `json:"customVersion,omitempty"`
	Created       time.Time `json:"created"`
}

// SidecarPodState is one pod of a set.
type SidecarPodState struct {
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	// State is Updated, Old, Updating, NotUpgradable, Failed, RolledBack or NotInjected.
	State string `json:"state"`
	// From and To are revisions; From is empty when nothing is under way.
	From string `json:"from,omitempty"`
	To   string `json:"to,omitempty"`
	// Slots are the slots that serve, by container of hot upgrades.
	Slots map[string]string `json:"slots,omitempty"`
	Since time.Time         `json:"since,omitzero"`
	Error string            `json:"error,omitempty"`
}
