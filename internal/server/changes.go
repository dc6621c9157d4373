package server

import (
	"net/http"
	"slices"
	"strconv"

	"nodelet.dev/nodelet/internal/apis/agentapi"
)

// answer answers with what f returns, or says why not.
func answer[T any](f func(r *http.Request) (T, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		v, err := f(r)
		if err != nil {
			refused(w, err)
			return
		}
		WriteJSON(w, v)
	}
}

// done is the answer to a request for something that is done.
type done struct{}

// changeRoutes serves requests to restart containers in place, and to keep a pod, or all of
// them, from running and to let them go on.
func changeRoutes(mux *http.ServeMux, a Commands) {
	mux.HandleFunc("POST /restart/{namespace}/{pod}", answer(func(r *http.Request) (agentapi.RestartAccepted, error) {
		containers := r.URL.Query()["container"] // each names one
		if slices.Contains(containers, "") {
			return agentapi.RestartAccepted{}, agentapi.Refuse(http.StatusBadRequest, "the parameter container is empty")
		}
		token, err := a.Restart(r.Context(), r.PathValue("namespace"), r.PathValue("pod"), containers)
		return agentapi.RestartAccepted{Token: token}, err
	}))
	mux.HandleFunc("POST /restart/{kind}/{namespace}/{name}", answer(func(r *http.Request) (agentapi.RestartAccepted, error) {
		token, err := a.RestartWorkload(r.Context(), r.PathValue("kind"), r.PathValue("namespace"), r.PathValue("name"))
		return agentapi.RestartAccepted{Token: token}, err
	}))
	mux.HandleFunc("POST /stop/{namespace}/{pod}", answer(func(r *http.Request) (done, error) {
		var grace *int64
		if text := r.URL.Query().Get("graceSeconds"); text != "" { // how long it has to stop
			n, err := strconv.ParseInt(text, 10, 32)
			if err != nil || n < 0 {
				return done{}, agentapi.Refuse(http.StatusBadRequest, "the parameter graceSeconds is %q, which is no number of seconds", text)
			}
			grace = &n
		}
		return done{}, a.StopPod(r.Context(), r.PathValue("namespace"), r.PathValue("pod"), grace)
	}))
	mux.HandleFunc("POST /start/{namespace}/{pod}", answer(func(r *http.Request) (done, error) {
		return done{}, a.StartPod(r.Context(), r.PathValue("namespace"), r.PathValue("pod"))
	}))
	mux.HandleFunc("POST /drain", answer(func(r *http.Request) (done, error) { return done{}, a.Drain(r.Context()) }))
	mux.HandleFunc("POST /undrain", answer(func(r *http.Request) (done, error) { return done{}, a.Undrain(r.Context()) }))
	mux.HandleFunc("GET /drain", answer(func(r *http.Request) (agentapi.DrainState, error) { return a.Drained(r.Context()) }))
}
