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

// Fault is what goes wrong with some requests. Of the ways to fail, from Code to DropAfter, it has one or none.
type Fault struct {
	Method string // empty for all
	Path   string // regular expression; empty for all
	Times  int    // how often it happens; 0 for always

	Delay time.Duration // how long the request waits first

	Code      int  // the status of the answer; nothing else is done
	Hang      bool // there is no answer while the client waits
	Drop      bool // the connection breaks; nothing is done
	DropAfter bool // the request is carried out, and then the connection breaks
}

// Fail adds a fault, which comes before those that are there. The function that it returns ends it.
func (s *Server) Fail(f Fault) (heal func()) {
	regexp.MustCompile(f.Path) // a mistake is to show here
	s.mu.Lock()
	defer s.mu.Unlock()
	s.faults = slices.Insert(s.faults, 0, &f)
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.faults = slices.DeleteFunc(s.faults, func(other *Fault) bool { return other == &f })
	}
}

// Heal ends all faults that Fail made.
func (s *Server) Heal() {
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

// Compact forgets the history: a watch that resumes from before now fails with 410 Gone.
func (s *Server) Compact() { s.api.store.compact() }

// Spoil makes something go wrong at random: with the watches, with the whole server, or with some requests to one of the
// paths. It takes up to longest, and so do requests that are slow.
func (s *Server) Spoil(random *rand.Rand, longest time.Duration, paths ...string) {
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

// takeFault returns the fault that hits a request, and counts it.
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

// hit does to a request to an API server what the fault says, and returns whether the request is done with that.
func (f Fault) hit(a *api, w http.ResponseWriter, r *http.Request) bool {
	select {
	case <-time.After(f.Delay):
	case <-r.Context().Done():
		return true
	}
	switch {
	case f.Hang:
		<-r.Context().Done()
	case f.Drop, f.DropAfter && r.URL.Query().Get("watch") != "": // which has no end after which to break
		panic(http.ErrAbortHandler)
	case f.DropAfter:
		a.answer(httptest.NewRecorder(), r)
		panic(http.ErrAbortHandler)
	case f.Code != 0:
		verb := strings.ToLower(r.Method)
		writeError(w, apierrors.NewGenericServerResponse(f.Code, verb, schema.GroupResource{}, "", "as the test wants it", 1, false))
	default:
		return false
	}
	return true
}
