package source

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// link is a transport to a handler. It delivers the header, and then each 8000 bytes, after a pause.
type link struct {
	handler            http.HandlerFunc
	headerPause, pause time.Duration
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

func (l link) RoundTrip(r *http.Request) (*http.Response, error) {
	wait := func(d time.Duration) error {
		select {
		case <-r.Context().Done():
		case <-time.After(d):
		}
		return r.Context().Err()
	}
	if err := wait(l.headerPause); err != nil {
		return nil, err
	}
	w := httptest.NewRecorder()
	l.handler(w, r)
	response, left := w.Result(), 0
	response.Request, response.Body = r, io.NopCloser(readerFunc(func(p []byte) (int, error) {
		if left == 0 {
			if err := wait(l.pause); err != nil {
				return 0, err
			}
			left = 8000
		}
		n, err := w.Body.Read(p[:min(len(p), left)])
		left -= n
		return n, err
	}))
	return response, nil
}

func (l link) fetcher() *fetcher {
	const address = "http://site.invalid/latest"
	f := &fetcher{url: address, origin: address, client: &http.Client{Transport: l}, lastGood: newLastGoodStore(HTTPName, nil)}
	f.client.CheckRedirect = f.redirect
	return f
}

func TestFetchGivesUpOnlyWhenStalled(t *testing.T) {
	serve := func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, strings.Repeat("#", bytesMax)) }
	for name, c := range map[string]struct {
		link link
		err  string
		took time.Duration
	}{
		"64 kbit/s":    {link{serve, 0, time.Second}, "", 1311 * time.Second},
		"no header":    {link{serve, time.Hour, 0}, "no data arrived for 30s", stallTimeout},
		"stalled body": {link{serve, 0, time.Hour}, "no data arrived for 30s", stallTimeout},
		"trickle":      {link{serve, 0, 29 * time.Second}, "did not finish within 30m", fetchTimeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			body, err := c.link.fetcher().fetch(t.Context())
			require.Equal(t, c.took, time.Since(began), name)
			if c.err != "" {
				require.ErrorContains(t, err, c.err, name)
				return
			}
			require.NoError(t, err, name)
			require.Len(t, body, bytesMax, name)
		})
	}
}

func TestUnchangedContentIsNotDownloaded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path, etag, body, downloads := "/1", `"a"`, manifest("a", "one"), 0
		f := link{handler: func(w http.ResponseWriter, r *http.Request) {
			require.Empty(t, r.Header.Get("If-Modified-Since"))
			switch {
			case r.URL.Path != path:
				http.Redirect(w, r, path+"?signature="+time.Now().Format("150405"), http.StatusFound)
			case r.Header.Get("If-None-Match") == etag:
				w.WriteHeader(http.StatusNotModified)
			default:
				downloads++
				w.Header().Set("ETag", etag)
				w.Header().Set("Last-Modified", "Thu, 01 Jan 1970 00:00:01 GMT")
				_, _ = io.WriteString(w, body)
			}
		}}.fetcher()
		expect := func(after time.Duration, want string, wantDownloads int) {
			t.Helper()
			time.Sleep(after)
			s, _ := f.poll(t.Context(), true)
			require.Equal(t, want, summary(s))
			require.Equal(t, wantDownloads, downloads)
		}
		expect(0, "a=one", 1)
		require.Equal(t, "ETag a", f.provenance()[f.origin].Label())
		body = manifest("a", "two") // under the same ETag
		expect(59*time.Minute, "a=one", 1)
		expect(time.Minute, "a=two", 2)
		path, body = "/2", manifest("a", "six")
		expect(time.Minute, "a=six", 3)
		etag, body = `"b"`, "{broken"
		expect(time.Minute, "a=six !Syntax(kept)", 4)
		expect(time.Minute, "a=six !Syntax(kept)", 4)
		require.Empty(t, f.provenance(), "the objects in force are not those of the response")
	})
}

func TestUnrequestedNotModifiedIsAnError(t *testing.T) {
	f := link{handler: func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNotModified) }}.fetcher()
	_, err := f.fetch(t.Context())
	require.ErrorContains(t, err, "the server answered 304")
}
