package runtime

import (
	"errors"
	"fmt"
	"regexp"
	goruntime "runtime"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	crierrors "k8s.io/cri-api/pkg/errors"

	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
)

// Only this file parses error messages. CRI reports registry errors and name conflicts as text with code Unknown. An
// unrecognised message is retried like any other failure, and a failed pull counts as an outage of the registry.

// criDisabledMessage is the advice for a containerd whose CRI plug-in is disabled, as some packages ship it.
const criDisabledMessage = "containerd is running but has no CRI service; remove cri from disabled_plugins in /etc/containerd/config.toml"

// isCRIDisabled reports whether the server lacks the CRI service. gRPC uses the same code for a missing method.
func isCRIDisabled(err error) bool {
	var grpcErr interface{ GRPCStatus() *status.Status }
	if !errors.As(err, &grpcErr) {
		return false
	}
	st := grpcErr.GRPCStatus() // unwrapped
	return st.Code() == codes.Unimplemented && strings.Contains(st.Message(), "unknown service runtime.v1.")
}

// explainDialError rewords a connection error for users.
func explainDialError(endpoint string, err error) error {
	path := strings.TrimPrefix(endpoint, "unix://")
	switch {
	case isCRIDisabled(err):
		return errors.New(criDisabledMessage)
	case messageContains(err, "no such file or directory"):
		return fmt.Errorf("no socket at %s; start the container runtime, or correct containerRuntimeEndpoint", path)
	case messageContains(err, "connection refused"):
		return fmt.Errorf("connection refused at %s; start the container runtime", path)
	case messageContains(err, "permission denied"):
		return fmt.Errorf("cannot open %s: permission denied", path)
	case classOf(err) == pod.ClassDeadline:
		return fmt.Errorf("timed out connecting to %s", path)
	}
	return trimRPCPrefix(err)
}

// nameReserved reports whether a sandbox or container with that name and attempt exists or is being created. containerd 1.6
// returns Unknown for this, and 2.4 returns FailedPrecondition.
func nameReserved(err error) bool {
	return messageContains(err, "is reserved for")
}

// hasLeakedTask reports whether RemoveContainer failed because a container that CRI reports as stopped still has a task.
func hasLeakedTask(err error) bool {
	return messageContains(err, "cannot delete running task")
}

// isOnlyInCRI reports whether RemoveContainer failed because CRI lists a container that containerd does not have.
func isOnlyInCRI(err error) bool {
	return isNotFound(err) && messageContains(err, "get container info")
}

// classifyCreateError returns the class of a failure to create a sandbox or container.
func classifyCreateError(err error) pod.Class {
	if nameReserved(err) {
		return pod.ClassExists
	}
	return classOf(err)
}

// classifyStartError classifies an error of StartContainer. A wrong state is a conflict rather than a container failure: an
// earlier call is still starting the container or was interrupted.
func classifyStartError(err error) pod.Class {
	if messageContains(err, "failed to set starting state for container") {
		return pod.ClassConflict
	}
	return classOf(err)
}

// registryFailure returns the class and reason of a failed pull. A registry refuses an image in three ways: it denies access, it does not
// have the image, or it names a blocked address. Any other failure counts as an outage of the registry, unless the node is at fault.
func registryFailure(err error) (pod.Class, string) {
	switch class := classOf(err); {
	case messageContains(err, crierrors.ErrSignatureValidationFailed.Error()):
		return pod.ClassInvalid, ReasonSignature
	case messageContains(err, crierrors.ErrRegistryUnavailable.Error()):
		return pod.ClassUnavailable, ReasonRegistry
	case class == pod.ClassCancelled, class == pod.ClassDeadline, class == pod.ClassUnavailable: // the runtime, not the registry
		return class, ReasonPull
	case isBlockedAddress(err):
		return pod.ClassInvalid, ReasonPull
	case class == pod.ClassUnauthorized, accessDenied.MatchString(messageOf(err)): // first, because a denial often says "not found"
		return pod.ClassUnauthorized, ReasonPull
	case isForOtherPlatform(err), messageContains(err, "no space left on device", "failed to extract layer"):
		return pod.ClassUnknown, ReasonPull
	case messageContains(err, "unexpected media type"): // a captive portal's page, for which containerd reports "not found"
	case class == pod.ClassNotFound, noSuchImage.MatchString(messageOf(err)):
		return pod.ClassNotFound, ReasonPull
	}
	return pod.ClassUnavailable, ReasonRegistry
}

// These patterns match a registry's refusals. Each alternative contains a space, so it cannot match a name, port or digest.
var (
	accessDenied = regexp.MustCompile(
		`(?i)401 unauthorized|403 forbidden|authorization failed|no basic auth credentials|: insufficient_scope|access denied|unauthorized: `)
	noSuchImage = regexp.MustCompile(`(?i): not found$|404 not found|manifest unknown|name unknown`)
)

func isForOtherPlatform(err error) bool { return messageContains(err, "no match for platform") }

// isBlockedAddress reports whether containerd has refused to follow a registry to its token service or to a redirect's target.
func isBlockedAddress(err error) bool { return messageContains(err, "destination policy:") }

// tlsAdvice returns the remedy for a failed TLS handshake, or "".
func tlsAdvice(err error, registry string) string {
	hostsFile := "/etc/containerd/certs.d/" + registry + "/hosts.toml (see nodelet help container-images)"
	switch {
	case messageContains(err, "server gave HTTP response to HTTPS client", "first record does not look like a TLS handshake"):
		return registry + " speaks plain HTTP: allow that in " + hostsFile
	case messageContains(err, "x509: certificate has expired or is not yet valid"):
		return "the certificate of " + registry + " is not valid now: check this node's clock, or renew the certificate"
	case messageContains(err, "x509: certificate signed by unknown authority"):
		return "the certificate of " + registry + " is not trusted: name its CA in " + hostsFile
	case messageContains(err, "x509: "):
		return "the certificate is not valid for " + registry + ": use a name that it lists, or check for a captive portal"
	}
	return ""
}

// imageError returns the error for an image that cannot be pulled or used. verb is "pull" or "use".
func imageError(class pod.Class, reason, verb, image string, err error) error {
	subject := fmt.Sprintf("image %q", image)
	cause := pod.Cause{Subject: subject, Awaited: pod.Awaited{Kind: pod.AwaitedImage, Name: image}}
	return pod.OperationError(class, reason, verb+" "+subject, pod.WithCause(err, cause))
}

func registryUnreachable(err error, advice string) error {
	return pod.WithCause(&registryUnreachableError{advice, err}, pod.CauseOf(pod.WithAdvice(err, advice)))
}

// registryUnreachableError adds advice to a failed pull.
type registryUnreachableError struct {
	advice string
	cause  error
}

func (e *registryUnreachableError) Error() string {
	return fmt.Sprintf("registry unreachable: %s: %v", e.advice, e.cause)
}

func (e *registryUnreachableError) Unwrap() error { return e.cause }

// explainPullError prefixes a registry's error with a uniform summary and advice.
func explainPullError(class pod.Class, reason, image, credentialsFile string, err error) error {
	registry := printable.Registry(image)
	switch advice := tlsAdvice(err, registry); {
	case advice != "":
		return fmt.Errorf("%s: %w", advice, err)
	case isBlockedAddress(err):
		return fmt.Errorf("%s names a token service or a redirect on plain HTTP or in another network, which containerd refuses: "+
			"correct the registry's external URL (see nodelet help container-images): %w", registry, err)
	case isForOtherPlatform(err):
		return fmt.Errorf("it is for another architecture: build it for %s/%s: %w", goruntime.GOOS, goruntime.GOARCH, err)
	case messageContains(err, "unexpected commit"):
		return fmt.Errorf("a layer arrived damaged: if that repeats, push the image again or check the proxy: %w", err)
	case reason == ReasonRegistry:
		return registryUnreachable(err, "check that this node can reach "+registry+", or load the image with nodelet images import")
	case reason == ReasonPull && class == pod.ClassNotFound:
		text := "not found: check the image name and that it exists in " + registry
		return pod.WithCause(fmt.Errorf("%s: %w", text, err), pod.Cause{Text: text, ImageNotFound: true})
	case reason == ReasonPull && class == pod.ClassUnauthorized:
		if credentialsFile == "" {
			return fmt.Errorf("unauthorized: add credentials for %s: %w", registry, err)
		}
		return fmt.Errorf("unauthorized: add credentials for %s to %s (see nodelet help container-images): %w", registry, credentialsFile, err)
	}
	return err
}

// messageContains reports whether err's message contains any of the substrings, ignoring case.
func messageContains(err error, substrings ...string) bool {
	if err == nil {
		return false
	}
	text := strings.ToLower(messageOf(err))
	return slices.ContainsFunc(substrings, func(s string) bool { return strings.Contains(text, strings.ToLower(s)) })
}

func messageOf(err error) string { return status.Convert(err).Message() }
