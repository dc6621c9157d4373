package reach

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// maxHeaderBytes bounds what a server may send before its answer.
const maxHeaderBytes = 64 << 10

// Request makes the request of an HTTP handler of a container whose pod has the
// address ip. Errors are of pod.ClassInvalid.
func Request(c *corev1.Container, ip string, get *corev1.HTTPGetAction, userAgent string) (*http.Request, error) {
	at, err := Address(c, ip, get.Host, get.Port)
	if err != nil {
		return nil, err
	}
	target, err := url.Parse(get.Path)
	if err != nil {
		target = &url.URL{Path: get.Path} // then it is a path and nothing else
	}
	target.Scheme, target.Host = "http", at
	if strings.EqualFold(string(get.Scheme), string(corev1.URISchemeHTTPS)) {
		target.Scheme = "https"
	}
	r, err := http.NewRequest(http.MethodGet, target.String(), http.NoBody) //nolint:noctx // who sends it gives it one
	if err != nil {
		return nil, pod.Errorf(pod.ClassInvalid, "", "the request cannot be made: %w", err)
	}
	setHeaders(r, get.HTTPHeaders, userAgent)
	return r, nil
}

// maxRedirects is how many redirects on one host are followed.
const maxRedirects = 10

// Client returns what sends requests: one connection for each, without a proxy, and
// with certificates that are not checked, since they are not what is asked about.
// A redirect to another host is not followed: the answer is the
// redirect then.
func Client() *http.Client {
	return &http.Client{CheckRedirect: sameHost, Transport: &http.Transport{
		DialContext: Dialer().DialContext, DisableKeepAlives: true, DisableCompression: true,
		TLSClientConfig:        &tls.Config{InsecureSkipVerify: true},
		MaxResponseHeaderBytes: maxHeaderBytes,
	}}
}

// sameHost ends a chain of redirects where it leaves the host.
func sameHost(r *http.Request, via []*http.Request) error {
	if r.URL.Hostname() != via[0].URL.Hostname() {
		return http.ErrUseLastResponse
	}
	if len(via) >= maxRedirects {
		return fmt.Errorf("stopped after %d redirects", maxRedirects)
	}
	return nil
}

// setHeaders adds the headers of the pod, duplicates kept. User-Agent and Accept
// have defaults; given empty they are not sent. Host names the host.
func setHeaders(r *http.Request, headers []corev1.HTTPHeader, userAgent string) {
	for _, h := range headers {
		r.Header.Add(h.Name, h.Value)
	}
	r.Host = r.Header.Get("Host")
	r.Header.Del("Host")
	if _, given := r.Header["User-Agent"]; !given {
		r.Header.Set("User-Agent", userAgent)
	}
	accept, given := r.Header["Accept"]
	switch {
	case !given:
		r.Header.Set("Accept", "*/*")
	case accept[0] == "":
		r.Header.Del("Accept")
	}
	// A User-Agent that is there and empty keeps the library from sending its own.
}
