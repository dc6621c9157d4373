package agentapi

import (
	"time"

	"nodelet.dev/nodelet/internal/apis/apps"
)

// GitState is the state of the delivery from git.
type GitState struct {
	// URL and Ref are the settings. A heartbeat has no URL.
	URL string `json:"url,omitempty"`
	Ref string `json:"ref"`
	// Commit is the commit whose files the agent has read. It is empty before the first delivery.
	Commit string `json:"commit,omitempty"`
	// Fetched is the time of the last successful fetch since the agent started.
	Fetched time.Time `json:"fetched,omitzero"`
}

// Inventory says what a machine runs. It has no value of a manifest.
type Inventory struct {
	Version      string             `json:"version"`
	Git          *GitState          `json:"git,omitempty"`
	Applications []ApplicationState `json:"applications"`
	// Omitted counts the applications that did not fit into a message.
	Omitted int `json:"omitted,omitempty"`
}

// ApplicationState is the latest release of an application. An application whose first file was rejected has no release.
type ApplicationState struct {
	Name    string    `json:"name"`
	Release int       `json:"release,omitempty"`
	Time    time.Time `json:"time,omitzero"`
	apps.Provenance
	Outcome string `json:"outcome,omitempty"`
	// Rejected means that the file has an error, so that it is newer than the release.
	Rejected bool `json:"rejected,omitempty"`
}
