package server

import (
	"context"
	"net/http"

	"k8s.io/apimachinery/pkg/types"
)

// Storage serves what outlives its manifest: the data of claims and the results of Jobs.
type Storage interface {
	// Claims returns the standalone claims, ordered by namespace and name. measure adds their sizes.
	Claims(ctx context.Context, measure bool) (ClaimList, error)
	// DeleteClaim erases the directory of a claim that no pod uses, or unbinds its PersistentVolume.
	DeleteClaim(ctx context.Context, key types.NamespacedName) error
	// ForgetJob drops the result of a Job, unless a source declares the Job.
	ForgetJob(ctx context.Context, key types.NamespacedName) (ForgottenJob, error)
}

// The states of a claim.
const (
	ClaimPending  = "Pending"
	ClaimBound    = "Bound"
	ClaimReleased = "Released"
)

// ClaimList is the response of GET /claims.
type ClaimList struct {
	// Warning applies to all claims.
	Warning string       `json:"warning,omitempty"`
	Items   []ClaimState `json:"items"`
}

// ClaimState is a PersistentVolumeClaim and its storage.
type ClaimState struct {
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	State     string `json:"state"`
	// Volume is the name of the PersistentVolume, empty for a claim with its own directory.
	Volume string `json:"volume,omitempty"`
	Path   string `json:"path,omitempty"`
	// SizeBytes is the used disk space, nil if it was not measured.
	SizeBytes *int64 `json:"sizeBytes,omitempty"`
	// Users are the pods that refer to the claim.
	Users []string `json:"users,omitempty"`
	// Message is a warning, or the reason why the claim is pending.
	Message string `json:"message,omitempty"`
}

// ForgottenJob is the response of POST /forget/job.
type ForgottenJob struct {
	// Declared means that a source still has the Job, so nothing changed.
	Declared bool `json:"declared"`
	// Forgotten means that the agent had a result and dropped it.
	Forgotten bool `json:"forgotten"`
}

func storageRoutes(mux *http.ServeMux, s Storage) {
	key := func(r *http.Request) types.NamespacedName {
		return types.NamespacedName{Namespace: r.PathValue("namespace"), Name: r.PathValue("name")}
	}
	mux.HandleFunc("GET /claims", answer(func(r *http.Request) (ClaimList, error) {
		return s.Claims(r.Context(), r.URL.Query().Get("size") != "false")
	}))
	mux.HandleFunc("POST /delete/claim/{namespace}/{name}", answer(func(r *http.Request) (done, error) {
		return done{}, s.DeleteClaim(r.Context(), key(r))
	}))
	mux.HandleFunc("POST /forget/job/{namespace}/{name}", answer(func(r *http.Request) (ForgottenJob, error) {
		return s.ForgetJob(r.Context(), key(r))
	}))
}
