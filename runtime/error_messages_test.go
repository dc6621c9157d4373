package runtime

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"nodelet.dev/nodelet/internal/host/criinfo"
	"nodelet.dev/nodelet/internal/pod"
)

// Both return Unimplemented, but a disabled CRI service counts as unavailable and a missing method does not.
func TestCRIDisabled(t *testing.T) {
	noService := status.Error(codes.Unimplemented, "unknown service runtime.v1.RuntimeService")
	noMethod := status.Error(codes.Unimplemented, "unknown method RuntimeConfig for service runtime.v1.RuntimeService")
	require.Equal(t, pod.ClassUnavailable, classOf(noService))
	require.Equal(t, pod.ClassInvalid, classOf(noMethod))
	require.EqualError(t, wrapError(noService, "", "list pods"), "cannot list pods: "+criDisabledMessage)
	require.EqualError(t, wrapError(noMethod, "", "list pods"), "cannot list pods: unknown method RuntimeConfig for service runtime.v1.RuntimeService")
}

func TestExplainDialError(t *testing.T) {
	for text, err := range map[string]error{
		criDisabledMessage: fmt.Errorf("validate: %w", status.Error(codes.Unimplemented, "unknown service runtime.v1.RuntimeService")),
		"no socket at /x; start the container runtime, or correct containerRuntimeEndpoint": status.Error(codes.Unavailable, "dial unix /x: connect: no such file or directory"),
		"connection refused at /x; start the container runtime":                             status.Error(codes.Unavailable, "dial unix /x: connect: connection refused"),
		"cannot open /x: permission denied":                                                 status.Error(codes.Unavailable, "dial unix /x: connect: permission denied"),
		"timed out connecting to /x":                                                        context.DeadlineExceeded,
	} {
		require.EqualError(t, explainDialError("unix:///x", wrapError(err, "", "connect to the container runtime at /x")), explainDialError("unix:///x", err).Error(), "a wrapped error gets the same message")
		require.EqualError(t, explainDialError("unix:///x", err), text)
	}
}

func TestNetworkProblem(t *testing.T) {
	require.Equal(t, "cni plugin not initialized", criinfo.NetworkProblem("cni plugin not initialized", nil))
	require.Equal(t, "cni plugin not initialized", criinfo.NetworkProblem("cni plugin not initialized", map[string]string{"lastCNILoadStatus": "OK"}))
	require.Equal(t, "no network config found in /etc/cni/net.d",
		criinfo.NetworkProblem("cni plugin not initialized", map[string]string{"lastCNILoadStatus": `"no network config found in /etc/cni/net.d"`}))
}

// Each kind of pull failure gets its own advice.
func TestExplainPullError(t *testing.T) {
	cause := errors.New("registry error")
	for _, c := range []struct {
		class  pod.Class
		reason string
		want   string
	}{
		{pod.ClassNotFound, ReasonPull, "not found: check the image name and that it exists in docker.io: registry error"},
		{
			pod.ClassUnauthorized, ReasonPull,
			"unauthorized: add credentials for docker.io to /login.json (see nodelet help container-images): registry error",
		},
		{pod.ClassUnavailable, ReasonRegistry, "registry unreachable: check that this node can reach docker.io, or load the image with nodelet images import: registry error"},
		{pod.ClassUnavailable, ReasonPull, "registry error"},
		{pod.ClassInvalid, ReasonSignature, "registry error"},
	} {
		err := explainPullError(c.class, c.reason, "web:1", "/login.json", cause)
		require.EqualError(t, err, c.want)
		require.ErrorIs(t, err, cause)
	}
	require.EqualError(t, explainPullError(pod.ClassUnauthorized, ReasonPull, "web:1", "", cause),
		"unauthorized: add credentials for docker.io: registry error", "a program that embeds the engine may have no such file")
}

func TestEveryPullFailureButARefusalIsAnOutage(t *testing.T) {
	for want, messages := range map[pod.Class][]string{
		pod.ClassUnauthorized: {"pulling from host r failed with status code [manifests 1]: 403 Forbidden", "pull access denied, not found"},
		pod.ClassNotFound:     {"failed to resolve image: r/app:1: not found", "manifest unknown"},
		pod.ClassUnknown:      {"no match for platform in manifest: not found", "write /var/lib/containerd/x: no space left on device"},
		pod.ClassUnavailable: {
			`Head "http://r:4040/v2/app404/manifests/1": EOF`, "unexpected status from HEAD request: 522 ???", "words of a later release",
			"unexpected media type text/html for sha256:404: not found", "short read: expected 404 bytes but got 18",
		},
	} {
		for _, message := range messages {
			class, _ := registryFailure(status.Error(codes.Unknown, message))
			require.Equal(t, want, class, message)
		}
	}
}

func TestBlockedAddressIsARefusal(t *testing.T) {
	for _, err := range []error{
		status.Error(codes.FailedPrecondition, `failed to authorize: failed to fetch anonymous token: destination policy: `+
			`Get "http://r/token": callscreen: blocked http://r/token: scheme not permitted`),
		status.Error(codes.Unknown, `authorization failed: destination policy: callscreen: blocked 10.0.0.1 port 443 (private): class not permitted`),
	} {
		class, reason := registryFailure(err)
		require.Equal(t, pod.ClassInvalid, class)
		require.Equal(t, ReasonPull, reason)
		require.ErrorContains(t, explainPullError(class, reason, "r.example/web:1", "", err), "r.example names a token service or a redirect on plain HTTP")
	}
}
