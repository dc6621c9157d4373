package deploy

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/clitest"
)

func TestApplicationsRequestsNoCPURates(t *testing.T) {
	dir, queries := t.TempDir(), make(chan string, 1)
	clitest.ServeFakeAgent(t, dir, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/usage" {
			queries <- r.URL.RawQuery
		}
		fmt.Fprint(w, "{}")
	})
	cmd := applicationsCommand()
	cmd.SetContext(t.Context())
	require.NoError(t, cmd.ParseFlags([]string{"--run-dir", dir}))
	agent, err := readAgent(cmd)
	require.NoError(t, err)
	require.NotNil(t, agent)
	require.Len(t, queries, 1)
	require.Equal(t, "rates=false&disk=false", <-queries)
}
