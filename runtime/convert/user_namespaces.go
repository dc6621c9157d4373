package convert

import (
	"fmt"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// UserNamespace reports whether a pod sets hostUsers to false.
func UserNamespace(p *corev1.Pod) bool { return p.Spec.HostUsers != nil && !*p.Spec.HostUsers }

// userNamespace returns the ID mappings of a user namespace, or nil for the host's user namespace.
func userNamespace(ids IDRange) *runtimeapi.UserNamespace {
	if ids.IsZero() {
		return nil
	}
	return &runtimeapi.UserNamespace{Mode: runtimeapi.NamespaceMode_POD, Uids: mapping(ids), Gids: mapping(ids)}
}

func mapping(ids IDRange) []*runtimeapi.IDMapping {
	return []*runtimeapi.IDMapping{{HostId: ids.First, Length: ids.Length}}
}

// formatIDRange encodes AnnotationIDRange. Not every runtime reports the mapping in the sandbox status.
func formatIDRange(ids IDRange) string {
	if ids.IsZero() {
		return ""
	}
	return fmt.Sprintf("%d+%d", ids.First, ids.Length)
}

// parseIDRange decodes AnnotationIDRange. A malformed value yields zero.
func parseIDRange(text string) IDRange {
	first, length, _ := strings.Cut(text, "+")
	from, err := strconv.ParseUint(first, 10, 32)
	count, err2 := strconv.ParseUint(length, 10, 32)
	if err != nil || err2 != nil || count == 0 {
		return IDRange{}
	}
	return IDRange{First: uint32(from), Length: uint32(count)}
}

// applyIDMappings applies the sandbox's ID mapping to a container and its mounts, so that the pod's root owns the files of the
// host's root. It fails rather than omit a requested user namespace.
func applyIDMappings(in ContainerInput, security *runtimeapi.LinuxContainerSecurityContext, mounts []*runtimeapi.Mount) error {
	if !UserNamespace(in.Pod) {
		return nil
	}
	ids := in.Sandbox.Users
	if ids.IsZero() {
		return pod.Errorf(pod.ClassInvalid, ReasonUserNamespaces,
			"cannot configure container %s of pod %s: spec.hostUsers is false, and the sandbox has no user namespace",
			in.Container.Name, pod.KeyOf(in.Pod))
	}
	security.NamespaceOptions.UsernsOptions = userNamespace(ids)
	for _, m := range mounts {
		m.UidMappings, m.GidMappings = mapping(ids), mapping(ids)
	}
	return nil
}
