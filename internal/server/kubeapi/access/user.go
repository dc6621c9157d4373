// Package access decides who reaches the read-only Kubernetes API. It issues client certificates to users and tokens
// to pods, and runs a TLS listener for each.
package access

import (
	"context"
	"net/http"

	"k8s.io/apimachinery/pkg/types"
)

// The common names of the client certificates.
const (
	adminName = "nodelet-admin"
	viewName  = "nodelet-view"
)

// User is an authenticated client.
type User struct {
	Name string
	// View excludes exec, attach, port forwarding and Secrets.
	View bool
	// Pod is set for the token of a pod. The RBAC rules of Account then decide what it may read.
	Pod     types.UID
	Account types.NamespacedName
	// Generation is that of Account when the token was issued.
	Generation int
}

type userKey struct{}

// WithUser returns a context for the requests of u.
func WithUser(ctx context.Context, u User) context.Context {
	return context.WithValue(ctx, userKey{}, u)
}

// UserOf returns the user of a request. Without one, it returns the least privileged.
func UserOf(ctx context.Context) User {
	if u, ok := ctx.Value(userKey{}).(User); ok {
		return u
	}
	return User{View: true}
}

// authenticate passes on the user of the client certificate, which the TLS handshake has verified.
func authenticate(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name := r.TLS.VerifiedChains[0][0].Subject.CommonName
		serveAs(User{Name: name, View: name != adminName}, next, w, r)
	})
}
