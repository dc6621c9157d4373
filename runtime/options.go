package runtime

import (
	"cmp"
	"context"
	"net"
	goruntime "runtime"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/values"
	"nodelet.dev/nodelet/runtime/convert"
)

// Options configure a Client. Only RuntimeEndpoint is required.
type Options struct {
	// RuntimeEndpoint is the CRI socket, as a path or a unix:// URL.
	RuntimeEndpoint string
	// ImageEndpoint is the socket of the image service. It defaults to RuntimeEndpoint.
	ImageEndpoint string
	// Owner names the program whose pods the client creates and reports, so that several programs can share a runtime with each other
	// and with the nodelet agent. The name becomes the label [convert.LabelOwned], so it must be a label value, such as "my-agent", and
	// must not be "true", which the agent uses. The name must not change while pods exist. If Owner is empty, podworkers.Open derives an
	// owner from its RootDir. A client without any owner uses the agent's value, and also reports the agent's pods.
	Owner string
	// Node holds the node's settings. PodLogsDir defaults to /var/log/pods. The client sets ResolvConf, SELinux and
	// MaskedPaths itself.
	Node convert.Node
	// ContainerLogLinksDir holds the symlinks that log collectors follow. Empty disables them.
	ContainerLogLinksDir string
	// ResolvConf is the path of the node's resolv.conf. If empty, pods inherit no DNS settings.
	ResolvConf string
	// RequestTimeout bounds each call and defaults to two minutes. It is doubled for creating a sandbox, extended by
	// the grace period for stopping a container, and does not apply to pulls.
	RequestTimeout time.Duration
	// MaxParallelPulls limits concurrent pulls of images that are not on the node. It defaults to 4.
	MaxParallelPulls int
	// PullQPS and PullBurst rate limit pulls. Excess pulls wait rather than fail. Zero means no limit.
	PullQPS   float64
	PullBurst int
	// MaxSandboxStarts limits concurrent sandbox creations. It defaults to twice the number of CPUs, within 4 to 8.
	MaxSandboxStarts int
	// RuntimeHandler, if set, returns a pod's runtime handler, or "" for the default.
	RuntimeHandler func(p *corev1.Pod) (string, error)
	// CgroupParent, if set, returns a pod's cgroup, or "" to let the runtime choose.
	CgroupParent func(p *corev1.Pod) string
	// Users allocates the host ID ranges of user namespaces. If nil, pods cannot have user namespaces.
	Users Users
	// MachineSecurity, if set, replaces the detection of AppArmor and SELinux.
	MachineSecurity func() MachineSecurity
	// Credentials, if set, returns the node's credentials for an image, in the order to try them. If it returns both
	// credentials and an error, the credentials are used. The error is reported only if the registry denies the pull.
	Credentials func(ctx context.Context, image string) ([]Auth, error)
	// CredentialsFile, if set, is where a user adds the node's credentials. The error of a denied pull names it.
	// The client does not read it.
	CredentialsFile string
	// Objects, if set, provides the ConfigMaps and Secrets for variables and for the default volumes of package podworkers.
	// It must be safe for concurrent use, and complete before podworkers.Open: an object that it lacks counts as deleted, and
	// empties an optional volume.
	Objects convert.Objects
	// UsesKey is the node's HMAC key for hashing the ConfigMaps and Secrets that a container references.
	UsesKey convert.UsesKey
	// Files, if set, resolves fileKeyRef environment variables.
	Files convert.Files
	// Access, if set, restricts which pods may use a local image.
	Access ImageAccess
	// WaitForImport, if set, is called when an image is missing. It waits for the next pending image import and reports
	// whether an import was pending.
	WaitForImport func(ctx context.Context) bool
	// Dialer, if set, replaces the Unix socket dialer. It receives the endpoints unchanged.
	Dialer func(ctx context.Context, endpoint string) (net.Conn, error)
	// Observe, if set, receives the name, duration and error of each call. It must not block, and must be safe for
	// concurrent use.
	Observe func(op string, took time.Duration, err error)
	// Trace, if set, starts a span for each call. A shared pull belongs to its first caller's trace.
	Trace func(ctx context.Context, op string) (traced context.Context, end func(error))
	// PullStarted, if set, is called when a pull leaves the queue, and done is called when the pull finishes. Calling
	// stalled frees the slot of a pull that makes no progress, so that the pull does not block pulls from other registries.
	PullStarted func(image string, stalled func()) (done func())
	// WrapPull, if set, runs each pull by calling pull once. It may add gRPC metadata to the context, and reject the result.
	WrapPull func(ctx context.Context, image string, pull func(context.Context) error) error
	// Pulled, if set, receives the duration, excluding time in the queue, and the image size of each successful pull.
	Pulled func(took time.Duration, sizeBytes int64)
}

// noObjects is the default for Objects and Files.
type noObjects struct{}

func (noObjects) ConfigMap(pod.ObjectKey) (*corev1.ConfigMap, bool) { return nil, false }
func (noObjects) Secret(pod.ObjectKey) (*corev1.Secret, bool)       { return nil, false }

func (noObjects) EnvValue(*corev1.Pod, *corev1.FileKeySelector) (string, bool, error) {
	return "", false, nil
}

// withStringData merges the stringData of Secrets into their data, as an API server does.
type withStringData struct{ convert.Objects }

func (d withStringData) Secret(key pod.ObjectKey) (*corev1.Secret, bool) {
	secret, found := d.Objects.Secret(key)
	if found && secret != nil && len(secret.StringData) > 0 {
		secret = values.MergeStringData(secret)
	}
	return secret, found
}

// DefaultContainerLogLinksDir is where log collectors look for links.
const DefaultContainerLogLinksDir = "/var/log/containers"

func (o Options) withDefaults() Options {
	if o.Dialer == nil {
		o.RuntimeEndpoint = endpointURL(o.RuntimeEndpoint)
		o.ImageEndpoint = endpointURL(o.ImageEndpoint)
	}
	o.ImageEndpoint = cmp.Or(o.ImageEndpoint, o.RuntimeEndpoint)
	o.Node.PodLogsDir = cmp.Or(o.Node.PodLogsDir, "/var/log/pods")
	if o.RequestTimeout <= 0 {
		o.RequestTimeout = 2 * time.Minute
	}
	if o.MaxParallelPulls <= 0 {
		o.MaxParallelPulls = 4
	}
	if o.MaxSandboxStarts <= 0 {
		o.MaxSandboxStarts = min(max(2*goruntime.NumCPU(), 4), 8)
	}
	if o.RuntimeHandler == nil {
		o.RuntimeHandler = defaultRuntimeHandler
	}
	if o.CgroupParent == nil {
		o.CgroupParent = func(*corev1.Pod) string { return "" }
	}
	if o.Observe == nil {
		o.Observe = func(string, time.Duration, error) {}
	}
	if o.Trace == nil {
		o.Trace = func(ctx context.Context, _ string) (context.Context, func(error)) { return ctx, func(error) {} }
	}
	if o.WrapPull == nil {
		o.WrapPull = func(ctx context.Context, _ string, pull func(context.Context) error) error { return pull(ctx) }
	}
	if o.Objects == nil {
		o.Objects = noObjects{}
	}
	o.Objects = withStringData{o.Objects}
	if o.Users == nil {
		o.Users = noUserNamespaces{}
	}
	if o.MachineSecurity == nil {
		o.MachineSecurity = readMachineSecurity
	}
	if o.Files == nil {
		o.Files = noObjects{}
	}
	if o.Access == nil {
		o.Access = unrestrictedAccess{}
	}
	return o
}

func endpointURL(endpoint string) string {
	if endpoint == "" || strings.Contains(endpoint, "://") {
		return endpoint
	}
	return "unix://" + endpoint
}

// defaultRuntimeHandler rejects every RuntimeClass, because the default handler may isolate less than the pod requires.
func defaultRuntimeHandler(p *corev1.Pod) (string, error) {
	if class := p.Spec.RuntimeClassName; class != nil && *class != "" {
		return "", pod.Errorf(pod.ClassInvalid, "RuntimeClassNotFound",
			"cannot create the sandbox of pod %s: spec.runtimeClassName is %q, and Options.RuntimeHandler is not set", pod.KeyOf(p), *class)
	}
	return "", nil
}
