package e2e

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/needs"
)

// sshStandIn does what ssh and sshd do with a command: it joins the words, and runs them in a new shell, in another directory and
// without a terminal. Only the standard streams and the exit code connect that shell with the caller.
const sshStandIn = `ssh() { shift; (export -f sudo nodelet; cd / && bash -c "$*" < <(cat)); }; `

// TestRealDeliveryOverSSH follows the guide with a good and a crashing release. follow checks their exit codes, 0 and 1.
func TestRealDeliveryOverSSH(t *testing.T) {
	needs.Isolation(t)
	t.Parallel()
	if !inPrivateNetns(t) {
		return
	}
	n := readerNode(t)
	n.functions = sshStandIn
	n.mustRun("cp /usr/share/doc/nodelet/examples/application/shop.yaml .")
	n.followAll(guideSection(t, editedFile(t, "../../../docs/delivery.md"), "From CI or a laptop"))
	require.Equal(t, "Welcome to the shop\n", n.mustRun("curl http://192.0.2.7:8080"))
}
