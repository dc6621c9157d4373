package preflight

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestShutdownCheckWarnsOfDelayThatStaysTooShort(t *testing.T) {
	const etc, lib, sets = "/etc/systemd/logind.conf.d/", "/usr/lib/systemd/logind.conf.d/", "[Login]\nInhibitDelayMaxSec = 30\n"
	for name, tt := range map[string]struct {
		files     map[string]string
		agentRuns bool
		want      string
	}{
		"an earlier file": {map[string]string{lib + "unattended-upgrades-logind-maxdelay.conf": sets}, false, "^ok "},
		"a later file":    {map[string]string{lib + "zzz.conf": sets}, false, "^warn .*" + lib + "zzz.conf overrides"},
		"a masked file":   {map[string]string{lib + "zzz.conf": sets, etc + "zzz.conf": ""}, false, "^ok "},
		"a comment":       {map[string]string{etc + "zzz.conf": "#InhibitDelayMaxSec=5"}, false, "^ok "},
		"a running agent": {map[string]string{etc + "zz-nodelet.conf": sets}, true, "^warn .*has not raised the delay"},
	} {
		m := Machine{Root: t.TempDir(), ShutdownDelay: func(context.Context) (time.Duration, error) { return 30 * time.Second, nil }}
		for path, text := range tt.files {
			require.NoError(t, os.MkdirAll(filepath.Dir(m.path(path)), 0o700))
			require.NoError(t, os.WriteFile(m.path(path), []byte(text), 0o600))
		}
		require.Regexp(t, tt.want, lines(checkShutdown(t.Context(), m, time.Minute, tt.agentRuns))[0], name)
	}
}
