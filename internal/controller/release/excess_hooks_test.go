package release

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestKeptHooksAreLimited(t *testing.T) {
	var hooks strings.Builder
	for i := range keptHooksMax + 1 {
		hooks.WriteString(secret(fmt.Sprint("s", i), "helm.sh/hook: 'pre-install,pre-upgrade'", "a"))
	}
	n := newNode()
	n.deliver(map[string]string{"/m": web("a") + hooks.String() + secret("z", keep, "a")})
	n.deliver(map[string]string{"/m": web("b")})
	require.Len(t, n.inForce.Objects, keptHooksMax+1)
	require.Contains(t, n.secrets(), "z=a")
	require.Equal(t, map[string]int{"/m": 1}, n.TakeExcessHooks())
	require.Empty(t, n.TakeExcessHooks())
}
