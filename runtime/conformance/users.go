package conformance

import (
	"github.com/stretchr/testify/require"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// userNamespaces checks that Status reports user namespace support. There is no other way to detect it, because
// RunPodSandbox succeeds either way.
func userNamespaces(s *suite) {
	status, err := s.Status(s.ctx, &runtimeapi.StatusRequest{})
	require.NoError(s, err)
	supported := false
	for _, h := range status.GetRuntimeHandlers() {
		supported = supported || h.GetName() == "" && h.GetFeatures().GetUserNamespaces()
	}
	mapping := []*runtimeapi.IDMapping{{HostId: 9 << 16, Length: 1 << 16}}
	mapped := func(o *runtimeapi.NamespaceOption) *runtimeapi.NamespaceOption {
		o.UsernsOptions = &runtimeapi.UserNamespace{Mode: runtimeapi.NamespaceMode_POD, Uids: mapping, Gids: mapping}
		return o
	}
	config := s.podConfig("mapped")
	if config.GetLinux() == nil {
		config.Linux = &runtimeapi.LinuxPodSandboxConfig{}
	}
	config.Linux.SecurityContext = &runtimeapi.LinuxSandboxSecurityContext{NamespaceOptions: mapped(&runtimeapi.NamespaceOption{})}
	p := s.runPodWith(config)
	if s.Flavor == Containerd16 {
		require.False(s, supported)
		return
	}
	main := s.containerConfig("main", "sh", "-c", "cat /proc/self/uid_map")
	_, err = s.tryCreate(p, main)
	require.Error(s, err, "a container must use its sandbox's user namespace")
	if !supported {
		return // whether such a container can start depends on the OCI runtime
	}
	if main.GetLinux() == nil {
		main.Linux = &runtimeapi.LinuxContainerConfig{}
	}
	main.Linux.SecurityContext = &runtimeapi.LinuxContainerSecurityContext{
		NamespaceOptions: mapped(&runtimeapi.NamespaceOption{Pid: runtimeapi.NamespaceMode_CONTAINER}),
	}
	_, err = s.tryCreate(p, main)
	require.NoError(s, err)
}
