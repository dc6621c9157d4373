package fakecri

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// httpTimeout bounds a request of wget, and a client of httpd.
const httpTimeout = 10 * time.Second

// httpd implements `httpd -f -p PORT -h DIR`, which serves the container's files.
func (sh *shell) httpd(args []string) int {
	if len(args) != 5 || !slices.Equal([]string{args[0], args[1], args[3]}, []string{"-f", "-p", "-h"}) {
		sh.stderr("httpd: the fake shell takes only -f -p PORT -h DIR\n")
		return 2
	}
	port, err := strconv.ParseUint(args[2], 10, 16)
	if err != nil {
		sh.stderr("httpd: invalid port\n")
		return 1
	}
	l, err := sh.process.Listen(int32(port))
	if err != nil {
		sh.stderr("httpd: " + err.Error() + "\n")
		return 1
	}
	server := &http.Server{ReadTimeout: httpTimeout, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		file := path.Join(args[4], path.Clean("/"+r.URL.Path))
		if strings.HasSuffix(r.URL.Path, "/") {
			file = path.Join(file, "index.html")
		}
		if content, found := sh.process.files.read(file); found {
			fmt.Fprint(w, content)
		} else {
			http.NotFound(w, r)
		}
	})}
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(l) }) // until Close
	code := sh.pause(forever, false)
	_ = server.Close()
	serving.Wait()
	return code
}

// wget implements `wget -qO- URL` for a server in the same pod.
func (sh *shell) wget(args []string) int {
	if len(args) != 2 || args[0] != "-qO-" {
		sh.stderr("wget: the fake shell takes only -qO- URL\n")
		return 2
	}
	ctx, cancel := context.WithTimeout(channelContext{sh.killed}, httpTimeout)
	defer cancel()
	body, err := sh.process.fetch(ctx, args[1])
	if err != nil {
		sh.stderr("wget: " + err.Error() + "\n")
		return 1
	}
	sh.stdout(body)
	return 0
}

// fetch returns the body of a page that a container of the same pod serves.
func (p *Process) fetch(ctx context.Context, address string) (string, error) {
	target, err := url.Parse(address)
	if err != nil {
		return "", err
	}
	port, err := strconv.ParseUint(target.Port(), 10, 16)
	if err != nil || !slices.Contains([]string{"localhost", "127.0.0.1"}, target.Hostname()) {
		return "", fmt.Errorf("cannot fetch %s: the fake shell reaches only http://localhost:PORT", address)
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return "", err
	}
	transport := &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return p.dial(ctx, int32(port)) },
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return "", err
	}
	defer func() { _ = response.Body.Close() }()
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("server returned error: %s %s", response.Proto, response.Status)
	}
	body, err := io.ReadAll(response.Body)
	return string(body), err
}
