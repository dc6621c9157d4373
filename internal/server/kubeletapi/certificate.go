package kubeletapi

import (
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"k8s.io/client-go/util/cert"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/host/atomicfile"
)

// selfSignedFor is how long a certificate holds that the node made for itself. Nobody trusts it by its
// signature, so nothing is gained by another one.
const selfSignedFor = 10 * 365 * 24 * time.Hour

// certificate returns how to get the certificate to serve with. It can be used beside an error too: the
// certificate may be there later.
func (o Options) certificate() (func(*tls.ClientHelloInfo) (*tls.Certificate, error), error) {
	if o.GetCertificate != nil {
		return o.GetCertificate, nil
	}
	c := o.Config.Load()
	if c.TLSCertFile != "" {
		pair := newFromFiles(func() (*tls.Certificate, error) {
			pair, err := tls.LoadX509KeyPair(c.TLSCertFile, c.TLSPrivateKeyFile)
			return &pair, err
		}, c.TLSCertFile, c.TLSPrivateKeyFile)
		_, err := pair.get()
		return func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return pair.get() }, err
	}
	var mu sync.Mutex
	var own *tls.Certificate
	get := func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		mu.Lock()
		defer mu.Unlock()
		if ips := o.HostIPs(); own == nil || !usable(own, ips) {
			next, err := selfSigned(filepath.Join(c.CertDir(), "kubelet-server.pem"), o.Facts.Name, ips)
			if err != nil {
				return nil, err
			}
			own = &next
		}
		return own, nil
	}
	_, err := get(nil)
	return get, err
}

// usable reports whether a certificate has not expired and covers the node's addresses. A boot without a network or
// with an old clock does not replace it.
func usable(pair *tls.Certificate, ips []string) bool {
	uncovered := func(ip string) bool { return !net.ParseIP(ip).IsLoopback() && pair.Leaf.VerifyHostname(ip) != nil }
	return time.Now().Before(pair.Leaf.NotAfter) && !slices.ContainsFunc(ips, uncovered)
}

// selfSigned loads the node's self-signed certificate and key from one file, or replaces it if it is not usable.
func selfSigned(path, nodeName string, ips []string) (tls.Certificate, error) {
	pair, err := tls.LoadX509KeyPair(path, path)
	if err == nil && usable(&pair, ips) {
		return pair, nil
	}
	o := cert.SelfSignedCertKeyOptions{Host: nodeName, MaxAge: selfSignedFor}
	for _, ip := range ips {
		o.AlternateIPs = append(o.AlternateIPs, net.ParseIP(ip))
	}
	certificate, key, err := cert.GenerateSelfSignedCertKeyWithOptions(o)
	if err != nil {
		return pair, fmt.Errorf("cannot make a certificate to serve with: %w", err)
	}
	const mode = 0o600
	if err := atomicfile.Replace(path, append(certificate, key...), mode); err != nil {
		klog.ErrorS(err, "Cannot keep the certificate of the node; there will be another one after a restart")
	}
	return tls.X509KeyPair(certificate, key)
}

// fromFiles is a value that is made from files, and again when one of them has changed. One that cannot be read
// then leaves the value as it was.
type fromFiles[T any] struct {
	load  func() (T, error)
	paths []string
	last  atomic.Pointer[loaded[T]]
}

// loaded is what came of one attempt.
type loaded[T any] struct {
	stamp string // of the files
	value T
	err   error
}

func newFromFiles[T any](load func() (T, error), paths ...string) *fromFiles[T] {
	return &fromFiles[T]{load: load, paths: paths}
}

// get returns the value. It looks at the files each time, and reads them when they have changed.
func (f *fromFiles[T]) get() (T, error) {
	stamp := stampOf(f.paths)
	last := f.last.Load()
	if last != nil && last.stamp == stamp {
		return last.value, last.err
	}
	next := &loaded[T]{stamp: stamp}
	if next.value, next.err = f.load(); next.err != nil {
		next.err = fmt.Errorf("cannot use the certificates of %s: %w", strings.Join(f.paths, " and "), next.err)
		klog.ErrorS(next.err, "Cannot serve clients as configured", "keepsPrevious", last != nil && last.err == nil)
		if last != nil && last.err == nil {
			next.value, next.err = last.value, nil
		}
	}
	f.last.Store(next)
	return next.value, next.err
}

// stampOf returns something else when one of the files has changed, come or gone.
func stampOf(paths []string) string {
	var out strings.Builder
	for _, path := range paths {
		if info, err := os.Stat(path); err == nil {
			fmt.Fprintf(&out, "%d/%d", info.ModTime().UnixNano(), info.Size())
		}
		out.WriteByte(' ')
	}
	return out.String()
}
