package runtime

import (
	"cmp"
	"context"
	"slices"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/host/criinfo"
)

// Status describes the runtime's version, conditions and features.
type Status struct {
	Name           string
	Version        string
	APIVersion     string
	RuntimeReady   bool
	RuntimeMessage string
	NetworkReady   bool
	NetworkMessage string // why the network is not ready, with the CNI directory if known
	// Networks are the names of the CNI networks, if the runtime reports them.
	Networks []string
	// AddressDirs are the directories in which the host-local plug-in reserves addresses, for the networks that set a dataDir.
	AddressDirs []string
	// PodsBypassHost reports that the node is not the gateway of its pods, as with macvlan.
	PodsBypassHost bool
	// Events is the event source: EventsCRI, EventsContainerd or EventsNone.
	Events string
	// SandboxImage is the pause image. Only containerd 1.6 and 1.7 report it; containerd 2 pins the image instead.
	SandboxImage string
	// Handlers are sorted by name. containerd before 2.0 reports none.
	Handlers []Handler
	// SupplementalGroupsPolicy reports support for the Strict policy.
	SupplementalGroupsPolicy bool
}

// Handler is a runtime handler, as named by a RuntimeClass, with its features.
type Handler struct {
	Name                    string // empty for the default handler
	RecursiveReadOnlyMounts bool
	UserNamespaces          bool
}

// Status returns the runtime's status.
func (c *Client) Status(ctx context.Context) (Status, error) {
	if err := c.transport.ready(ctx); err != nil {
		return Status{}, err // shown to users as is
	}
	version, err := c.cri.Version(ctx, &runtimeapi.VersionRequest{Version: "v1"})
	if err != nil {
		return Status{}, wrapError(err, "", "get the version of the container runtime")
	}
	out, err := c.conditions(ctx)
	if err != nil {
		return Status{}, err
	}
	out.Name, out.Version, out.APIVersion = version.GetRuntimeName(), version.GetRuntimeVersion(), version.GetRuntimeApiVersion()
	return out, nil
}

// conditions returns the status without the version.
func (c *Client) conditions(ctx context.Context) (Status, error) {
	response, err := c.cri.Status(ctx, &runtimeapi.StatusRequest{Verbose: true})
	if err != nil {
		return Status{}, wrapError(err, "", "get the status of the container runtime")
	}
	out := Status{
		SandboxImage: criinfo.Parse(response.GetInfo()).SandboxImage,
		Handlers:     handlers(response.GetRuntimeHandlers()), SupplementalGroupsPolicy: response.GetFeatures().GetSupplementalGroupsPolicy(),
	}
	out.setNetworks(response.GetInfo()["cniconfig"])
	if source, ok := c.eventSource.Load().(string); ok {
		out.Events = source
	}
	for _, condition := range response.GetStatus().GetConditions() {
		message := condition.GetMessage()
		if message == "" {
			message = condition.GetReason()
		}
		switch condition.GetType() {
		case runtimeapi.RuntimeReady:
			out.RuntimeReady, out.RuntimeMessage = condition.GetStatus(), message
		case runtimeapi.NetworkReady:
			out.NetworkReady, out.NetworkMessage = condition.GetStatus(), criinfo.NetworkProblem(message, response.GetInfo())
		}
	}
	return out, nil
}

// handlers converts and sorts the handlers, which containerd lists in random order.
func handlers(list []*runtimeapi.RuntimeHandler) (out []Handler) {
	for _, h := range list {
		out = append(out, Handler{
			Name:                    h.GetName(),
			RecursiveReadOnlyMounts: h.GetFeatures().GetRecursiveReadOnlyMounts(),
			UserNamespaces:          h.GetFeatures().GetUserNamespaces(),
		})
	}
	slices.SortFunc(out, func(a, b Handler) int { return cmp.Compare(a.Name, b.Name) })
	return out
}
