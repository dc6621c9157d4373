package convert

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/component-helpers/node/util/sysctl"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// SandboxInput is the input of [SandboxConfig].
type SandboxInput struct {
	Pod     *corev1.Pod
	Attempt uint32
	// SpecHash is the hash of the pod's spec as submitted.
	SpecHash string
	Node     Node
	// CgroupParent is the pod's cgroup. If empty, the runtime chooses.
	CgroupParent string
	// Users is the host ID range of the pod's user namespace, if the pod has a user namespace.
	Users IDRange
	// MirrorName, if set, replaces the pod's name in the metadata, labels, hostname and log directory.
	MirrorName string
}

// SandboxConfig returns the configuration of a pod's sandbox.
func SandboxConfig(in SandboxInput) (*runtimeapi.PodSandboxConfig, error) {
	p := pod.WithName(in.Pod, in.MirrorName)
	hostname, err := sandboxHostname(pod.WithDownwardAPIName(in.Pod, in.MirrorName), in.Node.ClusterDomain)
	if err != nil {
		return nil, err
	}
	dns, _, err := DNS(p, in.Node)
	if err != nil {
		return nil, err
	}
	resources, overhead := PodResources(p, pod.ResourcesOfPod(p), in.Node.CPU)
	return &runtimeapi.PodSandboxConfig{
		Metadata: &runtimeapi.PodSandboxMetadata{
			Name: p.Name, Namespace: p.Namespace, Uid: string(p.UID), Attempt: in.Attempt,
		},
		Hostname:     hostname,
		LogDirectory: LogDir(in.Node.PodLogsDir, p),
		DnsConfig:    dns,
		PortMappings: portMappings(p),
		Labels:       sandboxLabels(p),
		Annotations:  sandboxAnnotations(in),
		Linux: &runtimeapi.LinuxPodSandboxConfig{
			CgroupParent:    in.CgroupParent,
			SecurityContext: sandboxSecurity(p, in.Users),
			Sysctls:         sysctls(p),
			Resources:       resources,
			Overhead:        overhead,
		},
	}, nil
}

// SandboxWarnings returns the warnings to record as events for a pod's sandbox.
func SandboxWarnings(p *corev1.Pod, node Node) []Warning {
	_, warnings, err := DNS(p, node)
	if err != nil {
		return nil // SandboxConfig reports it
	}
	return append(warnings, seLinuxWarnings(p, node)...)
}

// seLinuxWarnings warns about seLinuxOptions on a node without SELinux. The kubelet ignores them silently.
func seLinuxWarnings(p *corev1.Pod, node Node) []Warning {
	if node.SELinux {
		return nil
	}
	labelled := p.Spec.SecurityContext != nil && p.Spec.SecurityContext.SELinuxOptions != nil
	for c := range pod.AllContainers(&p.Spec) {
		labelled = labelled || c.SecurityContext != nil && c.SecurityContext.SELinuxOptions != nil
	}
	if !labelled {
		return nil
	}
	return []Warning{{Reason: "SELinuxNotEnabled", Message: "seLinuxOptions have no effect: SELinux is not enabled on this node"}}
}

// portMappings maps the host ports of all containers; the kubelet leaves out sidecars and init containers. A pod on the host
// network needs no mappings.
func portMappings(p *corev1.Pod) []*runtimeapi.PortMapping {
	if p.Spec.HostNetwork {
		return nil
	}
	var mappings []*runtimeapi.PortMapping
	for _, hp := range pod.HostPorts(&p.Spec) {
		target, ok := containerPort(&p.Spec, hp)
		if !ok {
			continue
		}
		mappings = append(mappings, &runtimeapi.PortMapping{
			Protocol: protocol(hp.Protocol), ContainerPort: target, HostPort: hp.Port, HostIp: hp.IP,
		})
	}
	return mappings
}

// containerPort returns the target of a host port. Regular containers take precedence over init containers that declare
// the same port.
func containerPort(spec *corev1.PodSpec, hp pod.HostPort) (int32, bool) {
	for _, list := range [][]corev1.Container{spec.Containers, spec.InitContainers} {
		for _, c := range list {
			for i := range c.Ports {
				one := &corev1.PodSpec{Containers: []corev1.Container{{Ports: c.Ports[i : i+1]}}}
				if slices.Contains(pod.HostPorts(one), hp) {
					return c.Ports[i].ContainerPort, true
				}
			}
		}
	}
	return 0, false
}

func protocol(p corev1.Protocol) runtimeapi.Protocol {
	switch p {
	case corev1.ProtocolUDP:
		return runtimeapi.Protocol_UDP
	case corev1.ProtocolSCTP:
		return runtimeapi.Protocol_SCTP
	case corev1.ProtocolTCP:
		return runtimeapi.Protocol_TCP
	}
	return runtimeapi.Protocol_TCP
}

// sysctls returns the pod's sysctls in the dotted form that CRI requires.
func sysctls(p *corev1.Pod) map[string]string {
	sc := p.Spec.SecurityContext
	if sc == nil || len(sc.Sysctls) == 0 {
		return nil
	}
	out := make(map[string]string, len(sc.Sysctls))
	for _, s := range sc.Sysctls {
		out[sysctl.NormalizeName(s.Name)] = s.Value
	}
	return out
}

func sandboxSecurity(p *corev1.Pod, idRange IDRange) *runtimeapi.LinuxSandboxSecurityContext {
	out := &runtimeapi.LinuxSandboxSecurityContext{
		NamespaceOptions: namespaces(p, ""),
		// The pause process needs nothing that the default profile forbids.
		Seccomp: &runtimeapi.SecurityProfile{ProfileType: runtimeapi.SecurityProfile_RuntimeDefault},
	}
	out.NamespaceOptions.UsernsOptions = userNamespace(idRange)
	for c := range pod.AllContainers(&p.Spec) {
		out.Privileged = out.Privileged || privileged(c)
	}
	sc := p.Spec.SecurityContext
	if sc == nil {
		return out
	}
	if sc.RunAsUser != nil {
		out.RunAsUser = &runtimeapi.Int64Value{Value: *sc.RunAsUser}
		// Runtimes reject a group without a user, and the pause process does not need a group.
		if sc.RunAsGroup != nil {
			out.RunAsGroup = &runtimeapi.Int64Value{Value: *sc.RunAsGroup}
		}
	}
	out.SupplementalGroups, out.SupplementalGroupsPolicy = groups(sc)
	out.SelinuxOptions = seLinux(sc.SELinuxOptions)
	return out
}

// namespaces returns the network, PID and IPC namespace modes.
func namespaces(p *corev1.Pod, targetID string) *runtimeapi.NamespaceOption {
	o := &runtimeapi.NamespaceOption{
		Network: runtimeapi.NamespaceMode_POD,
		Pid:     runtimeapi.NamespaceMode_CONTAINER,
		Ipc:     runtimeapi.NamespaceMode_POD,
	}
	if p.Spec.HostNetwork {
		o.Network = runtimeapi.NamespaceMode_NODE
	}
	if p.Spec.HostIPC {
		o.Ipc = runtimeapi.NamespaceMode_NODE
	}
	switch {
	case p.Spec.HostPID:
		o.Pid = runtimeapi.NamespaceMode_NODE
	case p.Spec.ShareProcessNamespace != nil && *p.Spec.ShareProcessNamespace:
		o.Pid = runtimeapi.NamespaceMode_POD
	case targetID != "":
		o.Pid, o.TargetId = runtimeapi.NamespaceMode_TARGET, targetID
	}
	return o
}

func groups(sc *corev1.PodSecurityContext) ([]int64, runtimeapi.SupplementalGroupsPolicy) {
	ids := slices.Clone(sc.SupplementalGroups)
	if sc.FSGroup != nil && !slices.Contains(ids, *sc.FSGroup) {
		ids = append(ids, *sc.FSGroup)
	}
	if sc.SupplementalGroupsPolicy != nil && *sc.SupplementalGroupsPolicy == corev1.SupplementalGroupsPolicyStrict {
		return ids, runtimeapi.SupplementalGroupsPolicy_Strict
	}
	return ids, runtimeapi.SupplementalGroupsPolicy_Merge
}

func privileged(c *corev1.Container) bool {
	return c.SecurityContext != nil && c.SecurityContext.Privileged != nil && *c.SecurityContext.Privileged
}
