package runtime_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// containerd 2 answers NotFound for a running sandbox that containerd 1.6 created.
func TestResizeSandboxAcceptsAMissingRecord(t *testing.T) {
	withFake(t, fakecri.Options{}, runtime.Options{}, func(f fake) {
		require.NoError(f, f.ResizeSandbox(f.Context(), newPod("old"), "unrecorded", pod.Resources{MemoryLimit: 96 << 20}))
		require.Equal(f, 1, f.count("UpdatePodSandboxResources"))
	})
}
