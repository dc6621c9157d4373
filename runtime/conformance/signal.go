package conformance

import (
	"github.com/stretchr/testify/require"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// stopSignal checks that containerd 2 reports and sends a custom stop signal, while 1.6 always sends SIGTERM.
func stopSignal(s *suite) {
	p := s.runPod("signal")
	config := s.containerConfig("main", "sh", "-c", `trap "exit 9" INT; trap "exit 3" TERM; echo armed; while true; do sleep 0.1; done`)
	config.StopSignal = runtimeapi.Signal_SIGNAL_SIGINT
	id := s.create(p, config)
	_, err := s.StartContainer(s.ctx, &runtimeapi.StartContainerRequest{ContainerId: id})
	require.NoError(s, err)
	s.waitLog(p, "main", "armed")
	code, signal := int32(9), runtimeapi.Signal_SIGNAL_SIGINT
	if s.Flavor == Containerd16 {
		code, signal = 3, runtimeapi.Signal_SIGNAL_RUNTIME_DEFAULT
	}
	require.Equal(s, signal, s.status(id).GetStopSignal())
	require.NoError(s, s.stop(s.ctx, id, 30))
	require.Equal(s, code, s.waitExited(id).GetExitCode())
}
