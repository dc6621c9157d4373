package server

import (
	"net/http"
	"net/http/pprof"
)

// debugHandlers registers the /debug endpoints.
func debugHandlers(mux *http.ServeMux, d Debug) {
	if d.Profiling {
		mux.HandleFunc("GET /debug/pprof/", pprof.Index)
		mux.HandleFunc("GET /debug/pprof/cmdline", pprof.Cmdline)
		mux.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
		mux.HandleFunc("GET /debug/pprof/symbol", pprof.Symbol)
		mux.HandleFunc("POST /debug/pprof/symbol", pprof.Symbol)
		mux.HandleFunc("GET /debug/pprof/trace", pprof.Trace)
	} else {
		mux.HandleFunc("/debug/pprof/", disabledHandler("profiles", "enableProfilingHandler"))
	}
	if d.State == nil {
		mux.HandleFunc("/debug/state", disabledHandler("the state", "enableStateDump"))
		return
	}
	mux.HandleFunc("GET /debug/state", func(w http.ResponseWriter, r *http.Request) { WriteJSON(w, d.State(r.Context())) })
}

// disabledHandler returns the handler of a disabled endpoint, which names the configuration field that enables it.
func disabledHandler(what, field string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "cannot show "+what+": set "+field+": true in the configuration and restart nodelet", http.StatusNotFound)
	}
}
