package kept

import (
	"bytes"
	"compress/gzip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/node/logs/logfile"
)

func TestNoisyWorkloadDisplacesOnlyItsOwnLogs(t *testing.T) {
	at := func(hour int) time.Time { return time.Unix(int64(hour)*3600, 0) }
	all := []entry{{"quiet", at(0), 10}, {"quiet", at(1), 10}, {"noisy", at(2), 40}, {"noisy", at(3), 40}, {"noisy", at(4), 15}}
	for name, tt := range map[string]struct {
		limits Limits
		want   []entry
	}{
		"fits":          {Limits{24 * time.Hour, 115}, nil},
		"too large":     {Limits{24 * time.Hour, 100}, all[2:3]},
		"much too much": {Limits{24 * time.Hour, 30}, []entry{all[2], all[3], all[0]}},
		"expired":       {Limits{5 * time.Hour, 105}, all[:1]},
		"off":           {Limits{}, all},
		"no size":       {Limits{MaxAge: 24 * time.Hour}, all},
		"cannot fit":    {Limits{24 * time.Hour, 35}, all[2:4]},
	} {
		require.Equal(t, tt.want, tt.limits.excess(append([]entry{}, all...), at(5)), name)
	}
}

func TestNumberOfLogsIsLimited(t *testing.T) {
	all := make([]entry, logsMax+2)
	for i := range all {
		all[i] = entry{"cron", time.Unix(int64(i), 0), 1}
	}
	require.Equal(t, all[:2], Limits{24 * time.Hour, 1 << 40}.excess(all, time.Unix(logsMax, 0)))
}

// addLog keeps a log that has a compressed and a current segment.
func addLog(t *testing.T, s Store, workload string) error {
	t.Helper()
	dir := filepath.Join(string(s), "shop_web_uid", "main")
	require.NoError(t, os.MkdirAll(dir, 0o755))
	var compressed bytes.Buffer
	z := gzip.NewWriter(&compressed)
	_, err := z.Write([]byte("2026-01-01T00:00:00Z stdout F rotated\n"))
	require.NoError(t, err)
	require.NoError(t, z.Close())
	require.NoError(t, os.WriteFile(filepath.Join(dir, "3.log.20260101-000001.gz"), compressed.Bytes(), 0o640))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "3.log"), []byte("2026-01-01T00:00:02Z stdout F current\n"), 0o640))
	key := apps.ParseKey("deployment/x")
	key.Name = workload
	return s.Add(&Container{Pod: "web", Workload: key}, dir, 3, time.Unix(1, 0))
}

func TestKeptLogHasAllSegmentsAndItsPermissions(t *testing.T) {
	s := Store(t.TempDir())
	for _, workload := range []string{"web", "web", "../" + strings.Repeat("long", 70)} {
		require.NoError(t, addLog(t, s, workload))
	}
	logs, err := s.List()
	require.NoError(t, err)
	require.Len(t, logs, 3)
	for _, l := range logs {
		var text strings.Builder
		require.NoError(t, logfile.Read(logfile.NewOutput(&text, nil, logfile.Options{LimitBytes: -1}), l.Path, -1))
		require.Equal(t, "rotated\ncurrent\n", text.String())
		info, err := os.Stat(l.Path)
		require.NoError(t, err)
		require.Equal(t, os.FileMode(0o640), info.Mode())
	}

	require.NoError(t, os.WriteFile(filepath.Join(string(s), Dir, "notes"), nil, 0o600))
	removed, err := s.Prune(Limits{}, time.Unix(2, 0))
	require.NoError(t, err)
	require.True(t, removed)
	left, err := os.ReadDir(filepath.Join(string(s), Dir))
	require.NoError(t, err)
	require.Len(t, left, 1, "a file that is no kept log stays")
}

func TestStoreFollowsNoLinkOutOfTheLogDirectory(t *testing.T) {
	s, outside := Store(t.TempDir()), t.TempDir()
	victim := filepath.Join(outside, "data_1_1")
	require.NoError(t, os.Mkdir(victim, 0o700))
	require.NoError(t, os.Symlink(outside, filepath.Join(string(s), Dir)))
	require.Error(t, addLog(t, s, "web"))
	_, err := s.Prune(Limits{}, time.Unix(2, 0))
	require.Error(t, err)
	left, err := os.ReadDir(outside)
	require.NoError(t, err)
	require.Len(t, left, 1)
}

func FuzzParseEntry(f *testing.F) {
	f.Add("shop_deployment_web_1767225600000000000_16384")
	f.Add("a_9999999999999999999_01")
	f.Fuzz(func(t *testing.T, name string) {
		if e, ok := parseEntry(name); ok {
			require.Equal(t, name, e.name())
			require.Equal(t, []entry{e}, Limits{}.excess([]entry{e}, e.keptAt))
		}
	})
}
