package volumes

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

func fixedHosts(text string) HostsText { return func() string { return text } }

// The file is bind-mounted, so the test reads it through a descriptor that stays open.
func TestHostsFileIsWrittenInPlace(t *testing.T) {
	const first = "first\n" + servicesBegin + servicesEnd
	m, p := New(Options{Root: t.TempDir()}), &corev1.Pod{UID: "u"}
	require.NoError(t, m.UpdateHosts(p, "10.96.0.2\tdb\n"), "a pod without a hosts file")
	require.NoError(t, m.resetHosts(p.UID, fixedHosts(first)))
	require.NoFileExists(t, m.hostsFile(p.UID))
	require.NoError(t, os.MkdirAll(filepath.Dir(m.hostsFile(p.UID)), 0o700))
	require.NoError(t, m.createHosts(p.UID, fixedHosts(first)))
	mounted, err := os.OpenFile(m.hostsFile(p.UID), os.O_RDWR|os.O_APPEND, 0)
	require.NoError(t, err)
	defer func() { _ = mounted.Close() }()
	content := func() string {
		text, err := io.ReadAll(io.NewSectionReader(mounted, 0, 1000))
		require.NoError(t, err)
		return string(text)
	}

	_, err = mounted.WriteString("192.0.2.1 mine\n")
	require.NoError(t, err)
	for _, services := range []string{"10.96.0.2\ta-long-name\n", "10.96.0.2\tdb\n", ""} {
		require.NoError(t, m.UpdateHosts(p, services))
		require.NoError(t, m.createHosts(p.UID, fixedHosts("second\n")))
		require.Equal(t, "first\n"+servicesBegin+services+servicesEnd+"192.0.2.1 mine\n", content())
	}

	// A container can enlarge the file; the agent must not read all 8 TiB.
	require.NoError(t, mounted.Truncate(8<<40))
	require.NoError(t, m.UpdateHosts(p, "10.96.0.2\tdb\n"))
	require.Contains(t, content(), "mine")
	require.NoError(t, m.resetHosts(p.UID, fixedHosts("second\n")))
	require.Equal(t, "second\n", content())

	p.UID = "../x"
	require.Error(t, m.UpdateHosts(p, ""))
}
