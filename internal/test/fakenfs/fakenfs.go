// Package fakenfs lets tests mount NFS exports without NFS in the kernel.
package fakenfs

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"nodelet.dev/nodelet/internal/test/unshare"
)

// script replaces mount.nfs; mount(8) is the real program. An export is a local directory, and
// the server's name selects a fault.
const script = `#!/bin/sh
echo "$@" >> /sbin/calls
case $1 in
hangs:*) echo $$ > /sbin/pid; exec sleep 600;;
denies:*) echo "mount.nfs: access denied by server" >&2; exit 32;;
background:*) exit 0;;
esac
exec mount --bind "/${1#*:/}" "$2"
`

// Test runs the test again in a private mount namespace that has the fake mount.nfs, and returns true there.
func Test(t *testing.T) bool {
	t.Helper()
	if !unshare.Test(t, unshare.Mounts) {
		return false
	}
	require.NoError(t, unix.Mount("tmpfs", "/sbin", "tmpfs", 0, "size=1m"))
	require.NoError(t, os.WriteFile("/sbin/mount.nfs", []byte(script), 0o700))
	return true
}
