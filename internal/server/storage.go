package server

import (
	"context"
	"net/http"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/claims"
)

// deleteKeptBytesMax limits a request to delete kept objects, which is enough for 20,000 objects.
const deleteKeptBytesMax = 4 << 20

// Storage serves the state that outlives manifests: PersistentVolumeClaim data, Job results, and revisions with their images.
type Storage interface {
	// Claims returns the PVCs of a standalone node, ordered by namespace and name. measure adds their disk usage.
	Claims(ctx context.Context, measure bool) (agentapi.ClaimList, error)
	// DeleteClaim erases the directory of a claim that no pod uses, or unbinds its PersistentVolume.
	DeleteClaim(ctx context.Context, key types.NamespacedName) error
	// PrepareClaimTransfer returns where a command finds a claim that it has locked for an export or a restore, unless it is in use.
	PrepareClaimTransfer(ctx context.Context, key types.NamespacedName, isRestore bool) (claims.Location, error)
	// ForgetWorkload drops the result of a Job or the revisions of another workload, unless a source declares it.
	ForgetWorkload(ctx context.Context, key apps.Key) (agentapi.ForgottenWorkload, error)
	// DeleteKept deletes objects that an upgrade keeps as Helm hooks or by their resource policy.
	DeleteKept(ctx context.Context, r agentapi.DeleteKeptRequest) (agentapi.DeletedKept, error)
	// RevisionImages returns the images that stored revisions need.
	RevisionImages(ctx context.Context) (agentapi.RevisionImages, error)
}

func storageRoutes(mux *http.ServeMux, s Storage) {
	key := func(r *http.Request) types.NamespacedName {
		return types.NamespacedName{Namespace: r.PathValue("namespace"), Name: r.PathValue("name")}
	}
	mux.HandleFunc("GET /claims", jsonHandler(func(r *http.Request) (agentapi.ClaimList, error) {
		return s.Claims(r.Context(), r.URL.Query().Get("size") != "false")
	}))
	mux.HandleFunc("GET /revisions/images", jsonHandler(func(r *http.Request) (agentapi.RevisionImages, error) {
		return s.RevisionImages(r.Context())
	}))
	mux.HandleFunc("POST /delete/claim/{namespace}/{name}", jsonHandler(func(r *http.Request) (emptyResponse, error) {
		return emptyResponse{}, s.DeleteClaim(r.Context(), key(r))
	}))
	mux.HandleFunc("POST /claims/{namespace}/{name}/transfer", jsonHandler(func(r *http.Request) (claims.Location, error) {
		return s.PrepareClaimTransfer(r.Context(), key(r), r.URL.Query().Get("restore") == "true")
	}))
	mux.HandleFunc("POST /delete/kept", jsonHandler(func(r *http.Request) (none agentapi.DeletedKept, _ error) {
		var request agentapi.DeleteKeptRequest
		if err := readJSON(r, deleteKeptBytesMax, &request); err != nil {
			return none, agentapi.NewStatusError(http.StatusBadRequest, "cannot read the request: %v", err)
		}
		return s.DeleteKept(r.Context(), request)
	}))
	mux.HandleFunc("POST /forget/{kind}/{namespace}/{name}", jsonHandler(func(r *http.Request) (agentapi.ForgottenWorkload, error) {
		return s.ForgetWorkload(r.Context(), apps.Key{Kind: apis.WorkloadKind(r.PathValue("kind")), NamespacedName: key(r)})
	}))
}
