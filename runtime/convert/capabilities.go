package convert

import (
	"fmt"
	"slices"

	linuxcap "github.com/containerd/containerd/v2/pkg/cap"
	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// allCapabilities is the wildcard for add and drop.
const allCapabilities = "ALL"

// capabilities returns the changes to the runtime's default set. It rejects unknown names, because runtimes ignore them and
// a misspelt drop would keep the capability. Like the kubelet, it sets no ambient capabilities, so a non-root process gains
// an added capability only through file capabilities.
func capabilities(in ContainerInput, c *corev1.Capabilities) (*runtimeapi.Capability, error) {
	if c == nil {
		return nil, nil //nolint:nilnil // nil keeps the defaults
	}
	out := &runtimeapi.Capability{}
	var err error
	if out.AddCapabilities, err = capabilityNames(in, "add", c.Add); err != nil {
		return nil, err
	}
	out.DropCapabilities, err = capabilityNames(in, "drop", c.Drop)
	return out, err
}

// capabilityNames validates names and normalises them to upper case without the CAP_ prefix.
func capabilityNames(in ContainerInput, list string, names []corev1.Capability) ([]string, error) {
	var out []string
	for i, given := range names {
		name := pod.CapabilityName(given)
		if name != allCapabilities && !slices.Contains(linuxcap.Known(), "CAP_"+name) {
			return nil, in.invalid(fmt.Sprintf("securityContext.capabilities.%s[%d]", list, i),
				"is not a Linux capability: %q", given)
		}
		out = append(out, name)
	}
	return out, nil
}
