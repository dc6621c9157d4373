package runtime

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/host/readlimit"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime/convert"
)

// Users allocates the host ID ranges of pods' user namespaces.
type Users interface {
	// Range returns a pod's range. It stays the same until the pod is cleaned up.
	Range(p *corev1.Pod) (IDRange, error)
}

// noUserNamespaces rejects every pod that needs a user namespace.
type noUserNamespaces struct{}

func (noUserNamespaces) Range(p *corev1.Pod) (IDRange, error) {
	return IDRange{}, pod.Errorf(pod.ClassInvalid, convert.ReasonUserNamespaces,
		"cannot create a user namespace for pod %s: no host ID ranges are configured", pod.KeyOf(p))
}

// MachineSecurity describes the security modules that the kernel has enabled.
type MachineSecurity struct {
	AppArmor bool
	// AppArmorProfiles lists the loaded profiles. It is nil if the list is unreadable.
	AppArmorProfiles []string
	SELinux          bool
}

const (
	appArmorEnabled  = "/sys/module/apparmor/parameters/enabled"
	appArmorProfiles = "/sys/kernel/security/apparmor/profiles"
	seLinuxEnforce   = "/sys/fs/selinux/enforce"
)

// readMachineSecurity treats a module whose state is unreadable as disabled, so pods that need it stay pending.
func readMachineSecurity() MachineSecurity {
	enabled, err := readlimit.File(appArmorEnabled, readlimit.System)
	m := MachineSecurity{AppArmor: err == nil && bytes.HasPrefix(enabled, []byte("Y"))}
	if _, err := os.Stat(seLinuxEnforce); err == nil {
		m.SELinux = true
	}
	if !m.AppArmor {
		return m
	}
	text, err := readlimit.File(appArmorProfiles, readlimit.System)
	if err != nil {
		return m
	}
	m.AppArmorProfiles = parseProfiles(string(text))
	return m
}

// parseProfiles parses the kernel's AppArmor profile list, whose lines read "name (mode)".
func parseProfiles(text string) []string {
	names := []string{}
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if i := strings.LastIndex(line, " ("); i > 0 {
			line = line[:i]
		}
		if line != "" {
			names = append(names, line)
		}
	}
	return names
}

// checkFeatures rejects a pod that needs a feature that the runtime or the node lacks. The result is not cached,
// because the runtime can be upgraded and profiles can be loaded at any time.
func (c *Client) checkFeatures(ctx context.Context, p *corev1.Pod) error {
	if !convert.NeedsFeatureCheck(p) {
		return nil
	}
	status, err := c.cri.Status(ctx, &runtimeapi.StatusRequest{})
	var version *runtimeapi.VersionResponse
	if err == nil {
		version, err = c.cri.Version(ctx, &runtimeapi.VersionRequest{Version: "v1"})
	}
	if err != nil {
		return wrapError(err, ReasonCreateSandbox, "get the container runtime's features for pod %s", pod.KeyOf(p))
	}
	handler, err := c.options.RuntimeHandler(p)
	if err != nil {
		return err
	}
	security := c.options.MachineSecurity()
	features := convert.Abilities{
		Runtime:        strings.TrimSpace(version.GetRuntimeName() + " " + version.GetRuntimeVersion()),
		StrictGroups:   status.GetFeatures().GetSupplementalGroupsPolicy(),
		UserNamespaces: handlerFeatures(status, handler).GetUserNamespaces(),
		AppArmor:       security.AppArmor, Profiles: security.AppArmorProfiles,
	}
	if handler != "" {
		features.Runtime += " with its runtime handler " + handler
	}
	features.ImageVolumes, features.ImageSubPaths = convert.SupportsImageVolumes(version.GetRuntimeName(), version.GetRuntimeVersion())
	return convert.CheckFeatures(p, features)
}

// handlerFeatures returns the features of a runtime handler, or nil if the runtime does not list it.
func handlerFeatures(status *runtimeapi.StatusResponse, handler string) *runtimeapi.RuntimeHandlerFeatures {
	for _, h := range status.GetRuntimeHandlers() {
		if h.GetName() == handler {
			return h.GetFeatures()
		}
	}
	return nil
}

// userNamespaceRange returns the host ID range of a pod's user namespace, or zero if it has none.
func (c *Client) userNamespaceRange(p *corev1.Pod) (IDRange, error) {
	if !convert.UserNamespace(p) {
		return IDRange{}, nil
	}
	return c.options.Users.Range(p)
}

// checkSeccompProfile rejects a container whose localhost profile is missing. Runtimes report this inconsistently, and
// some only at start.
func checkSeccompProfile(r ContainerRequest, profile *runtimeapi.SecurityProfile) error {
	if profile.GetProfileType() != runtimeapi.SecurityProfile_Localhost {
		return nil
	}
	_, err := os.Stat(profile.GetLocalhostRef())
	if errors.Is(err, fs.ErrNotExist) {
		return pod.OperationError(pod.ClassMissing, convert.ReasonContainerConfig,
			fmt.Sprintf("configure container %s of pod %s", r.Name, pod.KeyOf(r.Pod)),
			fmt.Errorf("its seccomp profile %s does not exist", profile.GetLocalhostRef()))
	}
	return wrapError(err, convert.ReasonContainerConfig, "read the seccomp profile of container %s of pod %s", r.Name, pod.KeyOf(r.Pod))
}
