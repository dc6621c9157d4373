package runtime

import (
	"testing"

	"github.com/stretchr/testify/require"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// Handlers are sorted, and may lack features on an old runtime.
func TestHandlers(t *testing.T) {
	require.Empty(t, handlers(nil))
	require.Equal(t, []Handler{{UserNamespaces: true}, {Name: "kata", RecursiveReadOnlyMounts: true}, {Name: "runc"}}, handlers([]*runtimeapi.RuntimeHandler{
		{Name: "runc"},
		{Name: "kata", Features: &runtimeapi.RuntimeHandlerFeatures{RecursiveReadOnlyMounts: true}},
		{Features: &runtimeapi.RuntimeHandlerFeatures{UserNamespaces: true}},
	}))
}
