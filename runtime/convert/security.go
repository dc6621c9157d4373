package convert

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
	"k8s.io/kubernetes/pkg/securitycontext"

	"nodelet.dev/nodelet/internal/pod"
)

// ImageUser is an image's user: a UID, or a name from the image's passwd file. The zero value means root.
type ImageUser struct {
	UID  *int64
	Name string
}

// containerSecurity returns the security context of a container. The container's fields override the pod's fields.
func containerSecurity(in ContainerInput) (*runtimeapi.LinuxContainerSecurityContext, error) {
	sc := cmp.Or(in.Container.SecurityContext, &corev1.SecurityContext{})
	podContext := cmp.Or(in.Pod.Spec.SecurityContext, &corev1.PodSecurityContext{})
	out := &runtimeapi.LinuxContainerSecurityContext{
		NamespaceOptions: namespaces(in.Pod, in.TargetID),
		Privileged:       privileged(in.Container),
		ReadonlyRootfs:   sc.ReadOnlyRootFilesystem != nil && *sc.ReadOnlyRootFilesystem,
		NoNewPrivs:       securitycontext.AddNoNewPrivileges(sc),
		SelinuxOptions:   seLinux(cmp.Or(sc.SELinuxOptions, podContext.SELinuxOptions)),
		Apparmor:         appArmor(in),
	}
	out.SupplementalGroups, out.SupplementalGroupsPolicy = groups(podContext)
	if err := setUser(out, in, cmp.Or(sc.RunAsUser, podContext.RunAsUser), cmp.Or(sc.RunAsGroup, podContext.RunAsGroup),
		cmp.Or(sc.RunAsNonRoot, podContext.RunAsNonRoot)); err != nil {
		return nil, err
	}
	var err error
	if out.Capabilities, err = capabilities(in, sc.Capabilities); err != nil {
		return nil, err
	}
	if out.Seccomp, err = seccomp(in, cmp.Or(sc.SeccompProfile, podContext.SeccompProfile)); err != nil {
		return nil, err
	}
	if sc.ProcMount == nil || *sc.ProcMount == corev1.DefaultProcMount {
		out.MaskedPaths = append(maskedPaths(), in.Node.MaskedPaths...)
		out.ReadonlyPaths = slices.Clone(securitycontext.ConvertToRuntimeReadonlyPaths(sc.ProcMount))
	}
	return out, nil
}

// setUser sets the user and group, and enforces runAsNonRoot.
func setUser(out *runtimeapi.LinuxContainerSecurityContext, in ContainerInput, user, group *int64, nonRoot *bool) error {
	requireNonRoot := nonRoot != nil && *nonRoot
	if group != nil {
		out.RunAsGroup = &runtimeapi.Int64Value{Value: *group}
	}
	if user != nil {
		if requireNonRoot && *user == 0 {
			return in.invalid("securityContext.runAsUser", "is 0, and runAsNonRoot is set")
		}
		out.RunAsUser = &runtimeapi.Int64Value{Value: *user}
		return nil
	}
	switch image := in.ImageUser; {
	case image.UID != nil && (*image.UID < 0 || *image.UID > math.MaxInt32):
		// Runtimes resolve an out-of-range UID as a name, which the image could map to root.
		return in.invalid("image", "%q has UID %d, which is not between 0 and %d; set runAsUser", in.Container.Image, *image.UID, math.MaxInt32)
	case image.UID != nil:
		if requireNonRoot && *image.UID == 0 {
			return in.invalid("securityContext.runAsNonRoot", "is set, and image %q runs as root", in.Container.Image)
		}
		out.RunAsUser = &runtimeapi.Int64Value{Value: *image.UID}
	case image.Name != "":
		if requireNonRoot {
			return in.invalid("securityContext.runAsNonRoot",
				"is set, and image %q has the non-numeric user %q, which could be root; set runAsUser", in.Container.Image, image.Name)
		}
		out.RunAsUsername = image.Name
	default:
		if requireNonRoot {
			return in.invalid("securityContext.runAsNonRoot", "is set, and image %q specifies no user, so it runs as root", in.Container.Image)
		}
		out.RunAsUser = &runtimeapi.Int64Value{}
	}
	return nil
}

// maskedPaths returns the standard paths in /proc and /sys that leak host information. Kubernetes'
// securitycontext.ConvertToRuntimeMaskedPaths also reads the host's /sys, which this pure package must not do:
// host-specific paths come from Node.MaskedPaths.
func maskedPaths() []string {
	return []string{
		"/proc/asound", "/proc/acpi", "/proc/interrupts", "/proc/kcore", "/proc/keys", "/proc/latency_stats",
		"/proc/timer_list", "/proc/timer_stats", "/proc/sched_debug", "/proc/scsi",
		"/sys/firmware", "/sys/devices/virtual/powercap",
	}
}

func (in ContainerInput) invalid(field, format string, args ...any) error {
	problem := fmt.Errorf(format, args...)
	return in.fieldError(pod.ClassInvalid, field, problem, pod.Cause{Text: field + " " + problem.Error()})
}

// missing returns the error for a reference to a missing object or key. Creating the object or key resolves the error.
func (in ContainerInput) missing(field string, awaited pod.Awaited) error {
	const absent = "does not exist; the container starts once it does"
	return in.fieldError(pod.ClassMissing, field, fmt.Errorf("refers to %s, which %s", awaited, absent), pod.Cause{
		Text: awaited.String() + " " + absent, Subject: containerFieldPath(&in.Pod.Spec, in.Container.Name) + "." + field, Awaited: awaited,
	})
}

func (in ContainerInput) fieldError(class pod.Class, field string, problem error, cause pod.Cause) error {
	err := fmt.Errorf("cannot configure container %s of pod %s: %s.%s %w",
		in.Container.Name, pod.KeyOf(in.Pod), containerFieldPath(&in.Pod.Spec, in.Container.Name), field, problem)
	return &pod.Error{Class: class, Reason: ReasonContainerConfig, Err: pod.WithCause(err, cause)}
}
