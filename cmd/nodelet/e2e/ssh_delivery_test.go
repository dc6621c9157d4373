package e2e

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/needs"
)

// sshStandIn does what ssh and sshd do with a command: it joins the words, and runs them in a new shell, in another directory and
// without a terminal. Only the standard streams and the exit code connect that shell with the caller.
const sshStandIn = `ssh() { shift; (export -f sudo nodelet; cd / && bash -c "$*" < <(cat)); }; `

// TestRealDeliveryOverSSH follows the guide with a good and a crashing release. follow checks their exit codes, 0 and 1.
// An upload that is cut off must change nothing.
func TestRealDeliveryOverSSH(t *testing.T) {
	needs.Isolation(t)
	t.Parallel()
	if !inPrivateNetns(t) {
		return
	}
	n := readerNode(t)
	n.functions = sshStandIn
	n.mustRun("cp /usr/share/doc/nodelet/examples/application/shop.yaml .")
	section := guideSection(t, editedFile(t, "../../../docs/delivery.md"), "From CI or a laptop")
	n.followAll(section)

	checkedUpload := regexp.MustCompile(`gzip < .*`).FindString(section)
	cutUpload := strings.Replace(checkedUpload, "| ssh", "| head -c 400 | ssh", 1)
	require.Equal(t, "gzip: stdin: unexpected end of file", strings.TrimSpace(n.mustRun("! { "+cutUpload+"; } 2>&1")), "apply does not run")
	require.Equal(t, "Welcome to the shop\n", n.mustRun("curl http://192.0.2.7:8080"))
}
