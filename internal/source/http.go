package source

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/host/readlimit"
)

// HTTPName is the value of pod.SourceAnnotation for the HTTP source.
const HTTPName = "http"

const (
	defaultHTTPPeriod = 20 * time.Second
	// stallTimeout is how long a request may receive nothing.
	stallTimeout = 30 * time.Second
	// fetchTimeout limits a whole request. The largest manifest takes 22 minutes at 64 kbit/s.
	fetchTimeout = 30 * time.Minute
	// etagLifetime limits the trust in an ETag. Many servers derive it from size and time, which two releases can share.
	etagLifetime = time.Hour
	// etagLengthMax limits how much of an ETag a release records.
	etagLengthMax = 80
)

// HTTP is a source that fetches manifests from a URL.
type HTTP struct {
	URL    string
	Header http.Header
	// Period is the polling period. The default is 20 s.
	Period time.Duration
	// LastGood are the objects delivered before the agent restarted, keyed by the masked URL.
	LastGood map[string][]objects.Object
	Checks

	problems
	settings latestValue[fetchSettings]
}

// fetchSettings holds the settings that a reload can change.
type fetchSettings struct {
	header http.Header
	period time.Duration
}

// Fetch triggers a fetch, and sets the headers and the polling period.
func (h *HTTP) Fetch(header http.Header, period time.Duration) {
	h.settings.put(fetchSettings{header.Clone(), period})
}

// Run sends the full set of objects after each change until ctx is done. It sends nothing before the first successful
// fetch, and keeps the last set while the URL is unreachable.
func (h *HTTP) Run(ctx context.Context, out chan<- objects.Set) error {
	settings := fetchSettings{h.Header, h.Period}
	if _, err := url.Parse(h.URL); err != nil { // the error quotes the URL
		return errors.New("cannot use the URL of the HTTP source: it is invalid; correct staticPodURL")
	}
	f := fetcher{
		url: h.URL, origin: printable.URL(h.URL), header: h.Header,
		lastGood: newLastGoodStore(HTTPName, h.LastGood), client: &http.Client{},
	}
	f.client.CheckRedirect = f.redirect
	f.lastGood.use(h.Checks)
	defer f.client.CloseIdleConnections()
	var o outbox
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case o.channel(out) <- o.set:
			o.sent()
			continue
		case settings = <-h.settings.channel():
			f.header, f.cached = settings.header, cachedResponse{} // other headers may select other content
		case <-timer.C:
		}
		set, deliver := f.poll(ctx, o.offered)
		set.Provenance = f.provenance()
		h.newest.Store(&set.Problems)
		if deliver {
			o.offer(set)
		}
		period := settings.period
		if period <= 0 {
			period = defaultHTTPPeriod
		}
		timer.Reset(period)
	}
}

// fetcher is owned by Run's goroutine.
type fetcher struct {
	url      string
	origin   string // the masked URL
	header   http.Header
	client   *http.Client
	lastGood *lastGoodStore
	accepted []byte // the last body without a problem
	cached   cachedResponse
}

// cachedResponse is the last complete response, valid or not.
type cachedResponse struct {
	body       []byte
	etag       string
	from       *url.URL // after redirects
	receivedAt time.Time
}

// setCondition makes a request conditional if it is for the cached resource. It ignores the query, which changes with each
// signed redirect. If-Modified-Since would miss releases, because files from archives have fixed times.
func (c cachedResponse) setCondition(r *http.Request) {
	r.Header.Del("If-None-Match") // a redirect inherits it
	if c.etag != "" && time.Since(c.receivedAt) < etagLifetime && r.URL.Host == c.from.Host && r.URL.Path == c.from.Path {
		r.Header.Set("If-None-Match", c.etag)
	}
}

// poll fetches once and reports whether the set should be delivered.
func (f *fetcher) poll(ctx context.Context, delivered bool) (objects.Set, bool) {
	body, err := f.fetch(ctx)
	if err != nil {
		p := objects.Problem{Origin: f.origin, Reason: objects.ReasonUnreachable, Message: err.Error()}
		if delivered {
			p.KeptLastGood, p.HoldsOrigin = true, true
			p.Message += "; the last good set stays in force"
		}
		return f.lastGood.buildSet(p), delivered
	}
	if f.accepted == nil || !bytes.Equal(body, f.accepted) {
		content := parse(HTTPName, f.origin, body)
		f.lastGood.replace(f.origin, content)
		for name := range f.lastGood.origins {
			if name != f.origin {
				f.lastGood.forget(name) // a previously configured URL, which is like a renamed file
			}
		}
		f.accepted = nil
		if !slices.ContainsFunc(content.problems, func(p objects.Problem) bool { return !p.IsInformational() }) {
			f.accepted = body
		}
	} else {
		f.lastGood.retryClaimEdits()
		return f.lastGood.buildSet(), true
	}
	// If the first response is unusable and nothing is stored, the desired state is still unknown.
	set := f.lastGood.buildSet()
	o := f.lastGood.origin(f.origin)
	return set, delivered || !o.incomplete || len(o.items) > 0
}

// provenance returns [objects.Set.Provenance].
func (f *fetcher) provenance() map[string]apps.Provenance {
	etag := strings.Trim(strings.TrimPrefix(f.cached.etag, "W/"), `"`)
	if etag == "" || !f.lastGood.isAccepted(f.origin) {
		return nil
	}
	return map[string]apps.Provenance{f.origin: {ETag: fmt.Sprintf("%.*s", etagLengthMax, printable.Line(etag))}}
}

// redirect drops the configured headers on a redirect to another host, because they may contain a token.
func (f *fetcher) redirect(r *http.Request, via []*http.Request) error {
	const maxRedirects = 10
	first := via[0].URL
	f.cached.setCondition(r)
	switch {
	case len(via) >= maxRedirects:
		return fmt.Errorf("stopped after %d redirects", maxRedirects)
	case first.Scheme == "https" && r.URL.Scheme != "https":
		return fmt.Errorf("it redirects to %s, which does not use TLS", printable.URL(r.URL.String()))
	case r.URL.Hostname() == first.Hostname():
		return nil
	}
	r.Header.Del("Referer") // it has the query of the previous URL
	for name := range f.header {
		r.Header.Del(name)
	}
	return nil
}

// fetch returns the current body. A slow link is not an error, but a stalled one is.
func (f *fetcher) fetch(ctx context.Context) ([]byte, error) {
	ctx, stop := context.WithTimeoutCause(ctx, fetchTimeout, fmt.Errorf("the download did not finish within %s", fetchTimeout))
	defer stop()
	ctx, cancel := context.WithCancelCause(ctx)
	var watchdog sync.WaitGroup
	defer watchdog.Wait()
	defer cancel(nil)
	stall := time.NewTimer(stallTimeout)
	watchdog.Go(func() {
		select {
		case <-stall.C:
			cancel(fmt.Errorf("no data arrived for %s", stallTimeout))
		case <-ctx.Done():
		}
	})
	body, err := f.get(ctx, func() { stall.Reset(stallTimeout) })
	if err != nil {
		return nil, fmt.Errorf("cannot fetch %s: %w", f.origin, cmp.Or(context.Cause(ctx), err))
	}
	return body, nil
}

// get sends one request, and calls progress whenever data arrives.
func (f *fetcher) get(ctx context.Context, progress func()) ([]byte, error) {
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotFirstResponseByte: progress})
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, f.url, http.NoBody)
	if err != nil {
		return nil, err
	}
	host.SetHeader(request, f.header)
	f.cached.setCondition(request)
	response, err := f.client.Do(request)
	if err != nil {
		return nil, printable.HTTPError(err)
	}
	body, err := readlimit.All(progressReader{response.Body, progress}, bytesMax)
	switch err = errors.Join(err, response.Body.Close()); {
	case err != nil:
		return nil, err
	case response.StatusCode == http.StatusOK:
		f.cached = cachedResponse{body: body, etag: response.Header.Get("ETag"), from: response.Request.URL, receivedAt: time.Now()}
	case response.StatusCode != http.StatusNotModified || response.Request.Header.Get("If-None-Match") == "":
		return nil, fmt.Errorf("the server answered %s", response.Status)
	}
	return f.cached.body, nil
}

type progressReader struct {
	io.Reader
	progress func()
}

func (r progressReader) Read(p []byte) (int, error) {
	defer r.progress()
	return r.Reader.Read(p)
}
