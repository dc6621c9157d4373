package runtime

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"strings"

	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/host/readlimit"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime/convert"
)

// Users gives pods the ranges of users that their user namespaces map to.
type Users interface {
	// Range returns the range of a pod: the same one each time, until it is given
	// back by whoever ends the pod.
	Range(p *corev1.Pod) (pod.IDRange, error)
}

// noUsers has no range for anybody.
type noUsers struct{}

func (noUsers) Range(p *corev1.Pod) (pod.IDRange, error) {
	return pod.IDRange{}, pod.Errorf(pod.ClassInvalid, convert.ReasonUserNamespaces,
		"cannot map the users of pod %s: there are no users to map to", pod.KeyOf(p))
}

// MachineSecurity is what the kernel of the machine has switched on.
type MachineSecurity struct {
	AppArmor bool
	// AppArmorProfiles are those that are loaded; nil when that cannot be read.
	AppArmorProfiles []string
	SELinux          bool
}

// Files of the kernel that tell what it has switched on.
const (
	appArmorEnabled  = "/sys/module/apparmor/parameters/enabled"
	appArmorProfiles = "/sys/kernel/security/apparmor/profiles"
	seLinuxEnforce   = "/sys/fs/selinux/enforce"
)

// readMachineSecurity asks the kernel. What cannot be read is taken for off: a pod
// that needs it waits.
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

// parseProfiles reads the kernel's list of profiles: a name and a mode in
// brackets per line.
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

// meets refuses a pod that asks for what the runtime or the machine cannot do.
// Both are asked each time, for such pods alone: a runtime may be another one
// after its restart, and a profile may be loaded at any time.
func (c *Client) meets(ctx context.Context, p *corev1.Pod) error {
	if !convert.NeedsAbilities(p) {
		return nil
	}
	status, err := c.cri.Status(ctx, &runtimeapi.StatusRequest{})
	var version *runtimeapi.VersionResponse
	if err == nil {
		version, err = c.cri.Version(ctx, &runtimeapi.VersionRequest{Version: "v1"})
	}
	if err != nil {
		return failed(err, ReasonCreateSandbox, "ask the container runtime what it can do for pod %s", pod.KeyOf(p))
	}
	handler, err := c.o.RuntimeHandler(p)
	if err != nil {
		return err
	}
	machine := c.o.MachineSecurity()
	a := convert.Abilities{
		Runtime:        strings.TrimSpace(version.GetRuntimeName() + " " + version.GetRuntimeVersion()),
		StrictGroups:   status.GetFeatures().GetSupplementalGroupsPolicy(),
		UserNamespaces: featuresOf(status, handler).GetUserNamespaces(),
		AppArmor:       machine.AppArmor, Profiles: machine.AppArmorProfiles,
	}
	if handler != "" {
		a.Runtime += " with its runtime handler " + handler
	}
	a.ImageVolumes, a.ImageSubPaths = convert.MountsImages(version.GetRuntimeName(), version.GetRuntimeVersion())
	return convert.Unmet(p, a)
}

// featuresOf returns what a runtime says of one of its handlers: nothing, if it does
// not know it.
func featuresOf(status *runtimeapi.StatusResponse, handler string) *runtimeapi.RuntimeHandlerFeatures {
	for _, h := range status.GetRuntimeHandlers() {
		if h.GetName() == handler {
			return h.GetFeatures()
		}
	}
	return nil
}

// users returns what the user namespace of a pod is to map to, zero for a pod
// without one.
func (c *Client) users(p *corev1.Pod) (pod.IDRange, error) {
	if !convert.UserNamespace(p) {
		return pod.IDRange{}, nil
	}
	return c.o.Users.Range(p)
}

// checkProfile refuses a container whose seccomp profile is not on the machine:
// runtimes say it too, each in its own words and some as late as the start.
func checkProfile(r ContainerRequest, profile *runtimeapi.SecurityProfile) error {
	if profile.GetProfileType() != runtimeapi.SecurityProfile_Localhost {
		return nil
	}
	_, err := os.Stat(profile.GetLocalhostRef())
	if errors.Is(err, fs.ErrNotExist) {
		return pod.Errorf(pod.ClassMissing, convert.ReasonContainerConfig,
			"cannot configure container %s of pod %s: its seccomp profile %s does not exist", r.Name, pod.KeyOf(r.Pod), profile.GetLocalhostRef())
	}
	return failed(err, convert.ReasonContainerConfig, "read the seccomp profile of container %s of pod %s", r.Name, pod.KeyOf(r.Pod))
}

// SetSeccompDefault says whether containers that ask for no seccomp profile get
// the runtime's own. It holds for those that are made from now on.
func (c *Client) SetSeccompDefault(on bool) { c.seccompDefault.Store(on) }
