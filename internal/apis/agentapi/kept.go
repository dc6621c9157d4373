package agentapi

import "nodelet.dev/nodelet/internal/apis/apps"

// DeleteKeptRequest is the body of POST /delete/kept.
type DeleteKeptRequest struct {
	Deletions []apps.Deletion `json:"deletions"`
	DryRun    bool            `json:"dryRun,omitempty"`
}

// DeletedKept is the response to a [DeleteKeptRequest].
type DeletedKept struct {
	// Kept are the requested objects that an application has kept without a manifest.
	Kept []apps.Key `json:"kept,omitempty"`
	// Survivors are the Secrets that are still in force although a requested file has been removed.
	Survivors []apps.Key `json:"survivors,omitempty"`
}
