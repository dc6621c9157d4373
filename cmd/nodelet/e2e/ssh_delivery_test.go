package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
	"nodelet.dev/nodelet/internal/test/unshare"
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

// sshAccounts gives the test's mount namespace the user deploy, who logs in with /run/ssh/key, and may run one program with sudo.
const sshAccounts = `mount -t tmpfs -o mode=755 tmpfs /run; mkdir /run/sshd /run/ssh; mkdir -m 777 /run/ssh/out; cd /run/ssh
	{ grep -v '^sshd:\|^deploy:' /etc/passwd; echo 'sshd:*:64001:65534::/run/sshd:/bin/false'
	  echo 'deploy:*:64002:65534::/:/bin/sh'; } > passwd
	printf 'Defaults use_pty\ndeploy ALL=(ALL) NOPASSWD: %s\n' > sudoers; chmod 440 sudoers
	mount --bind passwd /etc/passwd; mount --bind sudoers /etc/sudoers
	ssh-keygen -q -t ed25519 -N '' -f key; ssh-keygen -q -t ed25519 -N '' -f host
	printf 'HostKey /run/ssh/host\nAuthorizedKeysFile /run/ssh/key.pub\n' > config`

// sshOptions log in with the key of sshAccounts. The client runs sshd as its proxy, so no port is opened.
func sshOptions(t *testing.T) []string {
	t.Helper()
	sshd := os.Getenv("E2E_SSHD")
	if sshd == "" {
		t.Skip("run it with make test-interop")
	}
	return []string{
		"-F", os.DevNull, "-i", "/run/ssh/key", "-l", "deploy", "-o", "BatchMode=yes", "-o", "LogLevel=ERROR",
		"-o", "StrictHostKeyChecking=no", "-o", "UserKnownHostsFile=" + os.DevNull, "-o", "ProxyCommand=" + sshd + " -i -f /run/ssh/config",
	}
}

// TestInteropLocalBuild releases an image from a registry that the machine reaches only through OpenSSH's tunnel.
func TestInteropLocalBuild(t *testing.T) {
	needs.Isolation(t)
	options := sshOptions(t)
	if !unshare.Test(t, unshare.Mounts|unshare.Network, binaryVariable+"="+binary(t)) {
		return
	}
	require.NoError(t, unshare.SetUpNetwork())
	runShell(t, fmt.Sprintf(sshAccounts, "/run/ssh/nodelet")+"\necho 'Defaults secure_path=/run/ssh' >> sudoers")
	n := readerNode(t)
	n.mustRun(`printf '#!/bin/sh\n%s exec %s "$@"\n' "$(echo NODELET_RUN_DIR=$RUN_DIR $(env | grep ^NODELET_))" "$BIN" > /run/ssh/nodelet`)
	require.NoError(t, os.Chmod("/run/ssh/nodelet", 0o700))
	n.mustRun("cp /usr/share/doc/nodelet/examples/application/shop.yaml . && nodelet apply --name shop -f shop.yaml --wait")

	nginx, err := testenv.OfficialNginx(t.Context())
	require.NoError(t, err)
	build, err := mutate.CreatedAt(nginx, v1.Time{Time: time.Now()}) // an image that the machine lacks
	require.NoError(t, err)
	laptop := testenv.StartDebianRegistry(t)
	laptop.Push("shop:2", build)

	// The laptop shares the machine's network here, so its registry has another port than the tunnel.
	page := editedFile(t, "../../../docs/delivery.md", "-R 5000:localhost:5000", "-R 5000:"+laptop.Address())
	n.functions = `ssh() { command ssh '` + strings.Join(options, "' '") + `' "$@"; }; `
	n.followAll(guideSection(t, page, "From a local build"))
	require.Positive(t, laptop.Requests.Load())

	n.mustRun("nodelet restart deployment/web && nodelet rollout status deployment/web") // without the tunnel
	require.Regexp(t, `(?m)^server +Running .*localhost:5000/shop:2\s`, n.mustRun("nodelet status web-0"))
}

// TestInteropBrokenUpload sends manifests through OpenSSH and sudo.
func TestInteropBrokenUpload(t *testing.T) {
	needs.Isolation(t)
	options := sshOptions(t)
	if !unshare.Test(t, unshare.Mounts, binaryVariable+"="+binary(t)) {
		return
	}
	dir := t.TempDir()
	runShell(t, fmt.Sprintf(sshAccounts, binary(t)))
	apply := fmt.Sprintf("sudo %s apply --name shop -f - --static-pod-path %s", binary(t), dir)
	ssh := func(command string) *exec.Cmd {
		return exec.CommandContext(t.Context(), "ssh", slices.Concat(options, []string{"edge1", command})...)
	}
	awaitFile := func(name string) {
		require.Eventually(t, func() bool { _, err := os.Stat("/run/ssh/out/" + name); return err == nil }, time.Minute, 10*time.Millisecond)
	}
	const fragment = "{apiVersion: v1, kind: ConfigMap, metadata: {name: first}}\n"
	whole := ssh(apply)
	whole.Stdin = strings.NewReader(fragment + "---\n{apiVersion: v1, kind: ConfigMap, metadata: {name: second}}\n")
	out, err := whole.CombinedOutput()
	require.NoError(t, err, string(out))

	// head takes the first line of the upload, which shows that the fragment has arrived with it.
	broken := ssh("head -c 2 > /dev/null; touch /run/ssh/out/arrived; " + apply + "; touch /run/ssh/out/ended")
	upload, err := broken.StdinPipe()
	require.NoError(t, err)
	require.NoError(t, broken.Start())
	_, err = fmt.Fprint(upload, "#\n"+fragment)
	require.NoError(t, err)
	awaitFile("arrived")
	require.NoError(t, broken.Process.Kill())
	require.Error(t, broken.Wait())
	awaitFile("ended")

	installed, err := os.ReadFile(filepath.Join(dir, "shop.app.yaml"))
	require.NoError(t, err)
	require.Contains(t, string(installed), "second")
}
