package runtime

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
)

// Auth holds registry credentials. Formatting and JSON encoding omit the secrets.
type Auth struct {
	Username      string
	Password      string
	Auth          string // base64 of "username:password"
	ServerAddress string
	IdentityToken string
	RegistryToken string
	// Source describes the origin of the credentials in messages. It is not sent to the runtime.
	Source string
	// Secret identifies the image pull secret, for [ImageAccess]. It is empty for node credentials, and is not sent to
	// the runtime.
	Secret SecretID
}

// SecretID identifies a Secret.
type SecretID struct{ Namespace, Name, UID string }

// String implements [fmt.Stringer].
func (a Auth) String() string {
	if a.Source == "" {
		return "credentials of user " + a.Username
	}
	return "credentials of " + a.Source
}

// GoString implements [fmt.GoStringer].
func (a Auth) GoString() string { return a.String() }

// MarshalJSON implements [json.Marshaler].
func (a Auth) MarshalJSON() ([]byte, error) { return json.Marshal(a.String()) }

func (a Auth) toCRI() *runtimeapi.AuthConfig {
	a.Source, a.Secret = "", SecretID{}
	if a == (Auth{}) {
		return nil
	}
	return &runtimeapi.AuthConfig{
		Username: a.Username, Password: a.Password, Auth: a.Auth, ServerAddress: a.ServerAddress,
		IdentityToken: a.IdentityToken, RegistryToken: a.RegistryToken,
	}
}

// pullWithCredentials tries the pod's credentials and then the node's credentials, or pulls anonymously if there are none.
// It tries the next credentials after "unauthorized" and after "not found", since registries hide private images. Other
// errors do not depend on the credentials.
func (m *imageManager) pullWithCredentials(ctx context.Context, name string, auths []Auth, prePull bool) (Image, error) {
	var lookupErr error
	if m.credentials != nil {
		var nodeAuths []Auth
		nodeAuths, lookupErr = m.credentials(ctx, name)
		auths = append(slices.Clip(auths), nodeAuths...)
	}
	if ctx.Err() != nil {
		return Image{}, wrapError(ctx.Err(), ReasonPull, "find credentials for image %q", name)
	}
	if len(auths) == 0 {
		image, err := m.pulls.pull(ctx, pullKey{image: name}, prePull)
		if pod.ClassOf(err) == pod.ClassUnauthorized {
			err = withCredentialDetail(err, fmt.Sprintf("no credentials for registry %s are configured", printable.Registry(name)), lookupErr)
		}
		return image, err
	}
	var pullErr error
	var tried []string
	for _, auth := range auths {
		image, err := m.pulls.pull(ctx, pullKey{image: name, auth: auth}, prePull)
		class := pod.ClassOf(err)
		if err == nil || (class != pod.ClassUnauthorized && class != pod.ClassNotFound) {
			return image, err
		}
		if class == pod.ClassUnauthorized {
			tried = append(tried, auth.String())
		}
		// "Not found" is more informative than "unauthorized".
		if pullErr == nil || class == pod.ClassNotFound {
			pullErr = err
		}
	}
	if len(tried) == 0 {
		return Image{}, pullErr
	}
	return Image{}, withCredentialDetail(pullErr,
		fmt.Sprintf("registry %s refused the %s", printable.Registry(name), strings.Join(tried, ", and the ")), lookupErr)
}

// withCredentialDetail adds the credentials that were tried, and any error in finding them, to a pull error.
func withCredentialDetail(err error, detail string, lookupErr error) error {
	if lookupErr != nil {
		detail += "; " + lookupErr.Error()
	}
	return &pod.Error{Class: pod.ClassOf(err), Reason: pod.ReasonOf(err, ReasonPull), Err: pod.WithAdvice(err, detail)}
}
