package logging

import (
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/coreos/go-systemd/v22/journal"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/test/unshare"
)

func failToSend(string, journal.Priority, map[string]string) error { return unix.ENOENT }

// TestJournal checks that each entry has a priority and fields for journalctl to filter by.
func TestJournal(t *testing.T) {
	var entries []map[string]string
	send := func(message string, priority journal.Priority, fields map[string]string) error {
		fields["MESSAGE"], fields["PRIORITY"] = message, strconv.Itoa(int(priority))
		entries = append(entries, fields)
		return nil
	}
	out := setup(t, Options{Format: Text, Verbosity: 1, Destination: Destination{Journal: send}})
	logAll()
	require.Len(t, entries, 5)
	entry := entries[0]
	require.True(t, strings.HasSuffix(entry["CODE_FILE"], "setup_test.go"))
	require.True(t, strings.HasSuffix(entry["CODE_FUNC"], "logging.logAll"))
	require.NotEmpty(t, entry["CODE_LINE"])
	delete(entry, "CODE_FILE")
	delete(entry, "CODE_LINE")
	delete(entry, "CODE_FUNC")
	require.Equal(t, map[string]string{
		"MESSAGE": `Cannot store err="disk full" pod="dock/web" podUID="1-2"`, "PRIORITY": "3", "SYSLOG_IDENTIFIER": "nodelet",
		"ERR": "disk full", "POD_NAMESPACE": "dock", "POD_NAME": "web", "POD_UID": "1-2",
	}, entry)
	entry = entries[1]
	require.Equal(t, "6", entry["PRIORITY"])
	require.Equal(t, "2", entry["COUNT"])
	entry = entries[2]
	require.Equal(t, "7", entry["PRIORITY"])
	require.Equal(t, "main", entry["CONTAINER_NAME"])
	require.Equal(t, "a\nb", entry["MULTI"])
	entry = entries[3]
	require.Equal(t, "unstructured warning", entry["MESSAGE"])
	require.Equal(t, "4", entry["PRIORITY"])
	entry = entries[4]
	require.Equal(t, "main", entry["CONTAINER_NAME"])
	require.Equal(t, "web", entry["POD_NAME"])
	require.Equal(t, "event text", entry["NODELET_MESSAGE"], "reserved names get a prefix")
	require.Empty(t, out.String())
}

func TestUnsentEntryGoesToTheStream(t *testing.T) {
	out := setup(t, Options{Format: Text, Destination: Destination{Journal: failToSend}})
	klog.ErrorS(errors.New("line\nbreak"), "Fallback")
	slog.Warn("two\nlines")
	require.Equal(t, "<3>Fallback err=\"line\\nbreak\"\n<4>two\n<4>lines\n", out.String())
}

// TestJournalSurvivesRestartOfJournald runs with a private /run, because the path of the socket is fixed.
func TestJournalSurvivesRestartOfJournald(t *testing.T) {
	if !unshare.Test(t, unshare.Mounts|unshare.Network) {
		return
	}
	const socket = "/run/systemd/journal/socket"
	require.NoError(t, unix.Mount("tmpfs", "/run", "tmpfs", 0, ""))
	require.NoError(t, os.MkdirAll(filepath.Dir(socket), 0o755))
	out := setup(t, Options{Format: Text, Destination: Destination{Journal: journal.Send}})
	for range 2 {
		klog.InfoS("Down")
		conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket, Net: "unixgram"})
		require.NoError(t, err)
		klog.InfoS("Up", "pod", klog.KRef("dock", "web"))
		require.NoError(t, conn.SetReadDeadline(time.Now().Add(30*time.Second)))
		entry := make([]byte, 1<<16)
		n, err := conn.Read(entry)
		require.NoError(t, err)
		require.Subset(t, strings.Split(string(entry[:n]), "\n"), []string{`MESSAGE=Up pod="dock/web"`, "PRIORITY=6", "POD_NAME=web"})
		require.NoError(t, errors.Join(conn.Close(), os.Remove(socket)))
	}
	require.Equal(t, "<6>Down\n<6>Down\n", out.String())
}

func TestFieldNames(t *testing.T) {
	for key, want := range map[string]string{
		"pod": "POD_NAME", "namespace": "POD_NAMESPACE", "container": "CONTAINER_NAME", "podUID": "POD_UID", "maxPods": "MAX_PODS",
		"message": "NODELET_MESSAGE", "codeFile": "NODELET_CODE_FILE", "_x": "X", "2nd": "NODELET_2ND", "a.b-ü": "A_B", "": "NODELET_",
		strings.Repeat("k", 80): strings.Repeat("K", 64),
	} {
		require.Equal(t, want, fieldName(key), key)
	}
}
