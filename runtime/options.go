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
	"nodelet.dev/nodelet/runtime/convert"
)

// Options configure a Client. Only RuntimeEndpoint is required.
type Options struct {
	// RuntimeEndpoint is the CRI socket, as a path or a unix:// URL.
	RuntimeEndpoint string
	// ImageEndpoint is the socket of the image service, by default the same.
	ImageEndpoint string
	// Node is what conversions need to know of the machine. PodLogsDir is by default
	// /var/log/pods; the client itself finds out ResolvConf, SELinux and MaskedPaths.
	Node convert.Node
	// ContainerLogLinksDir holds the links that log collectors follow; empty
	// means none are made.
	ContainerLogLinksDir string
	// ResolvConf is the path of the machine's resolver configuration; empty
	// gives containers none of it.
	ResolvConf string
	// RequestTimeout limits each call; creating a sandbox gets twice that, a
	// stop gets its grace period on top, a pull has no limit. Default 2 min.
	RequestTimeout time.Duration
	// MaxParallelPulls limits pulls at one time; default 4.
	MaxParallelPulls int
	// PullQPS and PullBurst limit how often a pull begins. More requests wait,
	// they do not fail. Zero means no limit.
	PullQPS   float64
	PullBurst int
	// MaxSandboxStarts limits sandboxes in the making; default twice the cores,
	// at least four and at most eight.
	MaxSandboxStarts int
	// RuntimeHandler, if set, returns how the runtime is to run the containers of a
	// pod; empty is its usual way.
	RuntimeHandler func(p *corev1.Pod) (string, error)
	// CgroupParent, if set, returns the control group of a pod; empty lets the
	// runtime choose.
	CgroupParent func(p *corev1.Pod) string
	// Users are what user namespaces map to; nil means that there are none.
	Users Users
	// MachineSecurity tells what the kernel has switched on; nil means to ask it.
	MachineSecurity func() MachineSecurity
	// Credentials returns the node's credentials for an image, in the order in
	// which to try them. What is returned beside an error is used; a pull that is
	// refused then tells of the error. Nil means that there are none.
	Credentials func(ctx context.Context, image string) ([]Auth, error)
	// Objects are the ConfigMaps and Secrets that containers refer to; nil for none.
	Objects convert.Objects
	// UsesKey is the node's own, for what containers tell of the objects that they use.
	UsesKey convert.UsesKey
	// Files are the files in volumes that variables come from; nil for none.
	Files convert.Files
	// Access decides who may use an image that is present; nil means everybody.
	Access ImageAccess
	// Arriving waits for the next images that come without a registry, and reports
	// whether there was anything to wait for. It is asked when an image is missing.
	Arriving func(ctx context.Context) bool
	// Dialer makes the connections instead, for runtimes that no socket leads to.
	// RuntimeEndpoint is handed to it and need not be a socket then.
	Dialer func(ctx context.Context, endpoint string) (net.Conn, error)
	// Observe is told of every call: its name, how long it took, and how it ended.
	// It must be quick and safe for concurrent use.
	Observe func(op string, took time.Duration, err error)
	// Trace, if set, is asked before every call: the call gets the context that it
	// returns, and how the call ended is told to what it returns beside. A pull
	// that callers share is traced for the first of them.
	Trace func(ctx context.Context, op string) (traced context.Context, end func(error))
	// Flying, if set, is told of every pull that has its turn, and what it returns is
	// called when that is over. It may call stalled when nothing arrives any more: then
	// another pull has the turn, since that may be from a registry that answers.
	Flying func(image string, stalled func()) (landed func())
	// Pulled, if set, is told of every pull that succeeded: how long it took
	// without its wait for a turn, and the size of the image.
	Pulled func(took time.Duration, sizeBytes int64)

	// Deprecated: Use Node.Name.
	NodeName string
	// Deprecated: Use Node.HostIPs.
	HostIPs []string
	// Deprecated: Use Node.PodLogsDir.
	PodLogsDir string
	// Deprecated: Use Node.ClusterDNS.
	ClusterDNS []string
	// Deprecated: Use Node.ClusterDomain.
	ClusterDomain string
	// Deprecated: Use Node.Allocatable.
	Allocatable corev1.ResourceList
	// Deprecated: Use Node.MemoryCapacityBytes.
	MemoryCapacityBytes int64
	// Deprecated: Use Node.MinOOMScoreAdj.
	MinOOMScoreAdj int64
	// Deprecated: Use Node.CPU.
	CPU convert.CPUPolicy
	// Deprecated: Use Node.Memory.
	Memory convert.MemoryPolicy
	// Deprecated: Use Node.HugepageSizes.
	HugepageSizes []string
	// Deprecated: Use Node.SeccompDir.
	SeccompDir string
	// Deprecated: Use Node.SeccompDefault.
	SeccompDefault bool
}

// node returns Node, with its unset fields taken from the deprecated ones.
func (o Options) node() convert.Node {
	n := o.Node
	n.Name = cmp.Or(n.Name, o.NodeName)
	n.PodLogsDir = cmp.Or(n.PodLogsDir, o.PodLogsDir)
	n.ClusterDomain = cmp.Or(n.ClusterDomain, o.ClusterDomain)
	n.MemoryCapacityBytes = cmp.Or(n.MemoryCapacityBytes, o.MemoryCapacityBytes)
	n.MinOOMScoreAdj = cmp.Or(n.MinOOMScoreAdj, o.MinOOMScoreAdj)
	n.CPU = cmp.Or(n.CPU, o.CPU)
	n.Memory = cmp.Or(n.Memory, o.Memory)
	n.SeccompDir = cmp.Or(n.SeccompDir, o.SeccompDir)
	n.SeccompDefault = cmp.Or(n.SeccompDefault, o.SeccompDefault)
	if n.HostIPs == nil {
		n.HostIPs = o.HostIPs
	}
	if n.ClusterDNS == nil {
		n.ClusterDNS = o.ClusterDNS
	}
	if n.Allocatable == nil {
		n.Allocatable = o.Allocatable
	}
	if n.HugepageSizes == nil {
		n.HugepageSizes = o.HugepageSizes
	}
	return n
}

// noObjects has none.
type noObjects struct{}

func (noObjects) ConfigMap(pod.ObjectKey) (*corev1.ConfigMap, bool) { return nil, false }
func (noObjects) Secret(pod.ObjectKey) (*corev1.Secret, bool)       { return nil, false }

func (noObjects) EnvValue(*corev1.Pod, *corev1.FileKeySelector) (string, bool, error) {
	return "", false, nil
}

// DefaultContainerLogLinksDir is where log collectors look for links.
const DefaultContainerLogLinksDir = "/var/log/containers"

func (o Options) withDefaults() Options {
	o = o.withPorts()
	o.Node = o.node()
	if o.Dialer == nil {
		o.RuntimeEndpoint = endpointURL(o.RuntimeEndpoint)
		o.ImageEndpoint = endpointURL(o.ImageEndpoint)
	}
	if o.ImageEndpoint == "" {
		o.ImageEndpoint = o.RuntimeEndpoint
	}
	if o.Node.PodLogsDir == "" {
		o.Node.PodLogsDir = "/var/log/pods"
	}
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
		o.RuntimeHandler = func(*corev1.Pod) (string, error) { return "", nil }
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
	if o.Flying == nil {
		o.Flying = func(string, func()) func() { return func() {} }
	}
	if o.Pulled == nil {
		o.Pulled = func(time.Duration, int64) {}
	}
	return o
}

// withPorts fills in those that nobody is behind.
func (o Options) withPorts() Options {
	if o.Objects == nil {
		o.Objects = noObjects{}
	}
	if o.Users == nil {
		o.Users = noUsers{}
	}
	if o.MachineSecurity == nil {
		o.MachineSecurity = readMachineSecurity
	}
	if o.Files == nil {
		o.Files = noObjects{}
	}
	if o.Access == nil {
		o.Access = openAccess{}
	}
	return o
}

func endpointURL(endpoint string) string {
	if endpoint == "" || strings.Contains(endpoint, "://") {
		return endpoint
	}
	return "unix://" + endpoint
}
