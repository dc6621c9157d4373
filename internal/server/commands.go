package server

import (
	"encoding/json"
	"net/http"
	"slices"
	"strconv"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/host/readlimit"
)

// jsonHandler returns a handler that writes f's result as JSON, or its error.
func jsonHandler[T any](f func(r *http.Request) (T, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		v, err := f(r)
		if err != nil {
			writeError(w, err)
			return
		}
		WriteJSON(w, v)
	}
}

// emptyResponse is the empty body of a successful response.
type emptyResponse struct{}

// commandRoutes registers the restart, stop, start and drain endpoints.
func commandRoutes(mux *http.ServeMux, a Commands) {
	mux.HandleFunc("POST /restart/{namespace}/{pod}", jsonHandler(func(r *http.Request) (agentapi.RestartAccepted, error) {
		containers := r.URL.Query()["container"]
		if slices.Contains(containers, "") {
			return agentapi.RestartAccepted{}, agentapi.NewStatusError(http.StatusBadRequest, "the parameter container is empty")
		}
		token, err := a.Restart(r.Context(), r.PathValue("namespace"), r.PathValue("pod"), containers)
		return agentapi.RestartAccepted{Token: token}, err
	}))
	mux.HandleFunc("GET /restarts/{namespace}/{pod}", jsonHandler(func(r *http.Request) (agentapi.RestartState, error) {
		return a.RestartState(types.NamespacedName{Namespace: r.PathValue("namespace"), Name: r.PathValue("pod")})
	}))
	mux.HandleFunc("POST /restart/{kind}/{namespace}/{name}", jsonHandler(func(r *http.Request) (agentapi.RestartAccepted, error) {
		token, err := a.RestartWorkload(r.Context(), r.PathValue("kind"), r.PathValue("namespace"), r.PathValue("name"))
		return agentapi.RestartAccepted{Token: token}, err
	}))
	mux.HandleFunc("POST /stop/{namespace}/{pod}", jsonHandler(func(r *http.Request) (emptyResponse, error) {
		var grace *int64
		if text := r.URL.Query().Get("graceSeconds"); text != "" {
			n, err := strconv.ParseInt(text, 10, 32)
			if err != nil || n < 0 {
				return emptyResponse{}, agentapi.NewStatusError(http.StatusBadRequest, "invalid graceSeconds %q: must be a non-negative integer", text)
			}
			grace = &n
		}
		return emptyResponse{}, a.StopPod(r.Context(), r.PathValue("namespace"), r.PathValue("pod"), grace)
	}))
	mux.HandleFunc("POST /start/{namespace}/{pod}", jsonHandler(func(r *http.Request) (emptyResponse, error) {
		return emptyResponse{}, a.StartPod(r.Context(), r.PathValue("namespace"), r.PathValue("pod"))
	}))
	mux.HandleFunc("POST /drain", jsonHandler(func(r *http.Request) (emptyResponse, error) { return emptyResponse{}, a.Drain(r.Context()) }))
	mux.HandleFunc("POST /undrain", jsonHandler(func(r *http.Request) (emptyResponse, error) {
		return emptyResponse{}, a.Undrain(r.Context())
	}))
	mux.HandleFunc("GET /drain", jsonHandler(func(r *http.Request) (agentapi.DrainState, error) { return a.Drained(r.Context()) }))
}

// readJSON decodes a request's body of at most limit bytes.
func readJSON[T any](r *http.Request, limit int, into *T) error {
	body, err := readlimit.All(r.Body, limit)
	if err != nil {
		return err
	}
	return json.Unmarshal(body, into)
}
