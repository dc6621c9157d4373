package dns

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestResolversFollowTheFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, changes := t.TempDir(), 0
		r := NewResolvers(filepath.Join(dir, "resolv.conf"), self, func() { changes++ })
		r.uplinksPath = filepath.Join(dir, "uplinks")
		require.Contains(t, r.Upstream().Problem, "cannot read resolvConf")
		require.NoError(t, os.WriteFile(r.uplinksPath, []byte("nameserver 2001:db8::1\nnameserver 192.0.2.9\n"), 0o600))
		for _, step := range []struct{ text, servers, fallback, problem string }{
			{"nameserver 10.96.0.10\nnameserver nonsense", "[]", "invalid IP", "no nameserver other than nodelet's own"},
			{"nameserver 127.0.0.1\nnameserver fe80::1%eth0", "[127.0.0.1 fe80::1%eth0]", "invalid IP", "while nodelet is stopped"},
			{"nameserver 127.0.0.53", "[127.0.0.53]", "192.0.2.9", "^$"},
			{"nameserver ::1\nnameserver 192.0.2.1\nnameserver 192.0.2.2\nnameserver 192.0.2.3", "[::1 192.0.2.1 192.0.2.2]", "192.0.2.1", "^$"},
		} {
			before := changes
			require.NoError(t, os.WriteFile(r.path, []byte(step.text), 0o600))
			time.Sleep(rereadAfter)
			require.Equal(t, step.servers, fmt.Sprint(r.current()))
			require.Equal(t, before+1, changes)
			require.Equal(t, step.fallback, r.Upstream().Fallback.String())
			require.Regexp(t, step.problem, r.Upstream().Problem)
		}
		r.prefer(r.current()[2])
		require.NoError(t, os.Remove(r.path))
		require.Equal(t, "192.0.2.2", r.Upstream().Fallback.String(), "the last good resolver outlives the file")
	})
}
