package fakeapi

import (
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// Fault is a failure injected into matching requests. Set at most one of Code, Hang, Drop and DropAfter.
type Fault struct {
	Method string // empty for all
	Path   string // regular expression; empty for all
	Times  int    // number of affected requests; 0 for all

	Delay time.Duration // added latency

	Code      int  // respond with this status, without effect
	Hang      bool // never respond
	Drop      bool // abort the connection, without effect
	DropAfter bool // apply the request, then abort the connection
}

// Fail adds a fault that takes precedence over existing ones. The returned function removes it.
func (s *Server) Fail(f Fault) (removeFault func()) {
	regexp.MustCompile(f.Path) // panic in the caller if the pattern is invalid
	s.mu.Lock()
	defer s.mu.Unlock()
	s.faults = slices.Insert(s.faults, 0, &f)
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.faults = slices.DeleteFunc(s.faults, func(other *Fault) bool { return other == &f })
	}
}

// ClearFaults removes all faults that Fail added.
func (s *Server) ClearFaults() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.faults = nil
}

// DropWatches breaks all watches.
func (s *Server) DropWatches() {
	s.api.mu.Lock()
	defer s.api.mu.Unlock()
	close(s.api.dropped)
	s.api.dropped = make(chan struct{})
}

// Compact discards the history: a watch that resumes from before now fails with 410 Gone.
func (s *Server) Compact() { s.api.store.compact() }

// InjectRandomFault injects a random fault: dropped watches, a server outage, or failing requests to one of the paths. Outages and
// delays last up to longest.
func (s *Server) InjectRandomFault(random *rand.Rand, longest time.Duration, paths ...string) {
	wait := time.Duration(random.Int64N(int64(longest)))
	methods := []string{"", http.MethodGet, http.MethodPost, http.MethodPatch, http.MethodDelete}
	codes := []int{
		http.StatusConflict, http.StatusGone, http.StatusTooManyRequests, http.StatusInternalServerError, http.StatusServiceUnavailable,
	}
	f := Fault{Path: paths[random.IntN(len(paths))], Method: methods[random.IntN(len(methods))], Times: 1 + random.IntN(5)}
	switch random.IntN(8) {
	case 0:
		s.DropWatches()
		return
	case 1:
		s.Compact()
		s.DropWatches()
		return
	case 2:
		s.Stop()
		time.Sleep(wait)
		s.Start()
		return
	case 3:
		f.Delay = wait
	case 4:
		f.Drop = true
	case 5:
		f.DropAfter = true
	default:
		f.Code = codes[random.IntN(len(codes))]
	}
	s.Fail(f)
}

// takeFault returns the first fault that matches a request, and decrements its count.
func (s *Server) takeFault(r *http.Request) Fault {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, f := range s.faults {
		if (f.Method == "" || f.Method == r.Method) && regexp.MustCompile(f.Path).MatchString(r.URL.Path) {
			hit := *f
			if f.Times--; f.Times == 0 {
				s.faults = slices.Delete(s.faults, i, i+1)
			}
			return hit
		}
	}
	return Fault{}
}

// apply applies the fault to a request, and reports whether the request has been handled.
func (f Fault) apply(a *api, w http.ResponseWriter, r *http.Request) bool {
	select {
	case <-time.After(f.Delay):
	case <-r.Context().Done():
		return true
	}
	switch {
	case f.Hang:
		<-r.Context().Done()
	case f.Drop, f.DropAfter && r.URL.Query().Get("watch") != "": // a watch never completes
		panic(http.ErrAbortHandler)
	case f.DropAfter:
		a.handle(httptest.NewRecorder(), r)
		panic(http.ErrAbortHandler)
	case f.Code != 0:
		verb := strings.ToLower(r.Method)
		writeError(w, apierrors.NewGenericServerResponse(f.Code, verb, schema.GroupResource{}, "", "injected fault", 1, false))
	default:
		return false
	}
	return true
}
