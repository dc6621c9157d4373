package runtime

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// Status is what the runtime says about itself.
type Status struct {
	Name           string
	Version        string
	APIVersion     string
	RuntimeReady   bool
	RuntimeMessage string
	NetworkReady   bool
	NetworkMessage string // of one that is not ready, with the directory that was searched where it tells
	// Networks are the names of the networks that pods get, where the runtime tells them.
	Networks []string
	// AddressDirs are the directories in which host-local reserves the addresses of networks with a dataDir.
	AddressDirs []string
	// PodsBypassHost reports that the node is not the gateway of its pods, as with macvlan.
	PodsBypassHost bool
	// Events is where hints come from: EventsCRI, EventsContainerd or EventsNone.
	Events string
	// SandboxImage is the image of the pause process as containerd 1.6 and 1.7
	// report it. It is empty with others: containerd 2 marks the image as pinned
	// instead.
	SandboxImage string
	// Handlers are sorted by name. Runtimes that are older than containerd 2.0 tell of none.
	Handlers []Handler
	// SupplementalGroupsPolicy says that pods may have Strict as theirs.
	SupplementalGroupsPolicy bool
}

// Handler is one that a RuntimeClass can name, and what pods may ask of it.
type Handler struct {
	Name                    string // empty for the default one
	RecursiveReadOnlyMounts bool
	UserNamespaces          bool
}

// Status asks the runtime about itself.
func (c *Client) Status(ctx context.Context) (Status, error) {
	if _, err := c.connection(ctx); err != nil {
		return Status{}, err // people see this, so it comes without more words
	}
	version, err := c.cri.Version(ctx, &runtimeapi.VersionRequest{Version: "v1"})
	if err != nil {
		return Status{}, failed(err, "", "get the version of the container runtime")
	}
	out, err := c.conditions(ctx)
	if err != nil {
		return Status{}, err
	}
	out.Name, out.Version, out.APIVersion = version.GetRuntimeName(), version.GetRuntimeVersion(), version.GetRuntimeApiVersion()
	return out, nil
}

// conditions asks for the conditions alone.
func (c *Client) conditions(ctx context.Context) (Status, error) {
	response, err := c.cri.Status(ctx, &runtimeapi.StatusRequest{Verbose: true})
	if err != nil {
		return Status{}, failed(err, "", "get the status of the container runtime")
	}
	out := Status{
		SandboxImage: sandboxImage(response.GetInfo()["config"]),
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
			out.NetworkReady, out.NetworkMessage = condition.GetStatus(), networkProblem(message, response.GetInfo())
		}
	}
	return out, nil
}

// handlers returns them in an order that stays: containerd lists them in another one each time.
func handlers(list []*runtimeapi.RuntimeHandler) (out []Handler) {
	for _, h := range list {
		out = append(out, Handler{
			Name:                    h.GetName(),
			RecursiveReadOnlyMounts: h.GetFeatures().GetRecursiveReadOnlyMounts(),
			UserNamespaces:          h.GetFeatures().GetUserNamespaces(),
		})
	}
	slices.SortFunc(out, func(a, b Handler) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// sandboxImage finds the image of the pause process in the verbose status.
func sandboxImage(config string) string {
	var parsed struct {
		SandboxImage string `json:"sandboxImage"`
	}
	if err := json.Unmarshal([]byte(config), &parsed); err != nil {
		return "" // not in a form that we know
	}
	return parsed.SandboxImage
}
