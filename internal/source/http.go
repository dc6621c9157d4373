package source

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/host/readlimit"
)

// HTTPName is what pods of an HTTP source carry in pod.SourceAnnotation.
const HTTPName = "http"

const (
	httpEvery   = 20 * time.Second
	httpTimeout = 10 * time.Second
)

// HTTP is a source that fetches manifests from a URL.
type HTTP struct {
	URL    string
	Header http.Header
	// Every is how often to fetch; 20 s when zero.
	Every time.Duration
	// LastGood is what was delivered before the agent was started again, by origin,
	// which is the masked URL.
	LastGood map[string][]objects.Object
	// PodAPIAccess is the setting of that name, for Review.
	PodAPIAccess bool

	problems
	fetches latestValue[fetching]
}

// fetching is how to fetch from now on.
type fetching struct {
	header http.Header
	every  time.Duration
}

// Fetch makes Run fetch now, and from then on with these headers and as often as
// given.
func (h *HTTP) Fetch(header http.Header, every time.Duration) {
	h.fetches.put(fetching{header.Clone(), every})
}

// Run delivers the set whenever it has changed, until the context ends. While
// the URL cannot be fetched the last set stays in force, and nothing is
// delivered before it was fetched for the first time.
func (h *HTTP) Run(ctx context.Context, out chan<- objects.Set) error {
	how := fetching{h.Header, h.Every}
	if _, err := url.Parse(h.URL); err != nil { // the error quotes the URL
		return errors.New("cannot use the URL of the HTTP source: it is invalid; correct staticPodURL")
	}
	f := fetcher{
		url: h.URL, origin: printable.URL(h.URL), header: h.Header,
		held: newHeld(HTTPName, h.LastGood), client: &http.Client{Timeout: httpTimeout},
	}
	f.client.CheckRedirect, f.held.podAPIAccess = f.redirect, h.PodAPIAccess
	defer f.client.CloseIdleConnections()
	for name := range h.LastGood {
		if name != f.origin {
			f.held.forget(name) // of a URL that was configured before
		}
	}
	var d delivery
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case d.channel(out) <- d.set:
			d.sent()
			continue
		case how = <-h.fetches.channel():
			f.header = how.header
		case <-timer.C:
		}
		set, deliver := f.round(ctx, d.any)
		h.newest.Store(&set.Problems)
		if deliver {
			d.offer(set)
		}
		every := how.every
		if every <= 0 {
			every = httpEvery
		}
		timer.Reset(every)
	}
}

// fetcher does one round after the other. The goroutine of Run owns it.
type fetcher struct {
	url      string
	origin   string // the masked URL
	header   http.Header
	client   *http.Client
	held     *lastGoodStore
	accepted []byte // the last body without a problem
}

// round fetches once and says whether the set is one to deliver.
func (f *fetcher) round(ctx context.Context, delivered bool) (objects.Set, bool) {
	body, err := f.fetch(ctx)
	if err != nil {
		p := objects.Problem{Origin: f.origin, Reason: "Unreachable", Message: err.Error()}
		if delivered {
			p.KeptLastGood = true
			p.Message += "; the last good set stays in force"
		}
		return f.held.set(p), delivered
	}
	if f.accepted == nil || !bytes.Equal(body, f.accepted) {
		now := parse(HTTPName, f.origin, body)
		f.held.replace(f.origin, now)
		f.accepted = nil
		if !slices.ContainsFunc(now.problems, func(p objects.Problem) bool { return !p.Note() }) {
			f.accepted = body
		}
	} else {
		return f.held.set(), true
	}
	// A first answer that holds nothing one can use, with nothing to fall back
	// on, says nothing about which pods are wanted.
	o := f.held.origin(f.origin)
	return f.held.set(), delivered || !o.unknown || len(o.items) > 0
}

// redirect follows a redirect. The configured headers are for the configured host alone: they
// may have a token.
func (f *fetcher) redirect(r *http.Request, via []*http.Request) error {
	const most = 10
	first := via[0].URL
	switch {
	case len(via) >= most:
		return fmt.Errorf("stopped after %d redirects", most)
	case first.Scheme == "https" && r.URL.Scheme != "https":
		return fmt.Errorf("it redirects to %s, which is without TLS", printable.URL(r.URL.String()))
	case r.URL.Hostname() == first.Hostname():
		return nil
	}
	r.Header.Del("Referer") // it has the query of the previous URL
	for name := range f.header {
		r.Header.Del(name)
	}
	return nil
}

func (f *fetcher) fetch(ctx context.Context) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, f.url, http.NoBody)
	if err != nil {
		return nil, fmt.Errorf("cannot fetch %s: %w", f.origin, err)
	}
	for name, values := range f.header {
		request.Header[http.CanonicalHeaderKey(name)] = slices.Clone(values)
	}
	if host := request.Header.Get("Host"); host != "" {
		request.Host = host // net/http takes it from here alone
	}
	response, err := f.client.Do(request)
	if err != nil {
		return nil, fmt.Errorf("cannot fetch %s: %w", f.origin, printable.HTTPError(err))
	}
	body, err := readlimit.All(response.Body, bytesMax)
	if err = errors.Join(err, response.Body.Close()); err != nil {
		return nil, fmt.Errorf("cannot fetch %s: %w", f.origin, err)
	}
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("cannot fetch %s: the server answered %s", f.origin, response.Status)
	}
	return body, nil
}
