package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
	"nodelet.dev/nodelet/internal/test/unshare"
)

// gallery serves the host path %s from an image that no registry has. Its Job records each of its runs there.
const gallery = `apiVersion: apps/v1
kind: Deployment
metadata: {name: gallery}
spec:
  selector: {matchLabels: {app: gallery}}
  template:
    metadata: {labels: {app: gallery}}
    spec:
      volumes: [{name: photos, hostPath: {path: %[1]s, type: Directory}}]
      containers:
      - name: server
        image: gallery:1
        command: [sh, -c, "trap exit TERM; httpd -f -p 80 -h /photos & wait"]
        volumeMounts: [{name: photos, mountPath: /photos, readOnly: true}]
---
apiVersion: v1
kind: Service
metadata: {name: gallery}
spec: {type: LoadBalancer, selector: {app: gallery}, ports: [{port: 8081, targetPort: 80}]}
---
apiVersion: batch/v1
kind: Job
metadata: {name: once}
spec:
  template:
    spec:
      restartPolicy: Never
      volumes: [{name: photos, hostPath: {path: %[1]s, type: Directory}}]
      containers:
      - {name: main, image: "gallery:1", command: [sh, -c, "echo ran >> /photos/runs"], volumeMounts: [{name: photos, mountPath: /photos}]}
`

// TestInteropMoveToNewMachine follows the backup guide from one machine to another, which has another name, boot ID and containerd,
// and no file of the first except the archive. The node's directory stands for the root file system of each in turn.
func TestInteropMoveToNewMachine(t *testing.T) {
	needs.Isolation(t)
	t.Parallel()
	needs.Program(t, "git", "git")
	if !unshare.Test(t, unshare.Mounts|unshare.Network, binaryVariable+"="+binary(t)) {
		return
	}
	require.NoError(t, unshare.SetUpNetwork())
	oldRuntime, newRuntime := readerRuntime(t), readerRuntime(t)
	machine := newNode(t, binary(t), oldRuntime.Endpoint())
	machine.manifests = machine.dir + "/conf/manifests"
	photos := machine.dir + "/srv/photos"
	require.NoError(t, os.MkdirAll(machine.manifests, 0o700))
	n := startReader(t, machine)
	n.functions = fmt.Sprintf(`ctr() { %q --address %q "$@"; }
		export GIT_CONFIG_GLOBAL=/dev/null GIT_AUTHOR_NAME=test GIT_COMMITTER_NAME=test EMAIL=test@example.com; `,
		oldRuntime.Ctr(), oldRuntime.Address())

	// The old machine gets the shop and the gallery from git.
	dockerArchive(t, filepath.Join(n.workDir, "gallery.tar"), "docker.io/library/gallery:1", busybox(t, "gallery"))
	writeFiles(t, map[string]string{
		photos + "/index.html": "Holiday photos\n", n.workDir + "/site/gallery.yaml": fmt.Sprintf(gallery, photos),
	})
	n.mustRun(`set -e; nodelet images import - < gallery.tar
		cp /usr/share/doc/nodelet/examples/application/shop.yaml site; git -C site init -q; git -C site add -A; git -C site commit -qm first`)
	settings := "git: {interval: 1s, url: " + n.workDir + "/site}\n"
	n.reconfigure(settings)
	n.eventually("the commit is delivered", func() bool { return strings.Contains(n.mustRun("nodelet applications"), "gallery") })
	n.mustRun(`set -e; nodelet rollout status deployment/web statefulset/db job/migrate deployment/gallery job/once
		nodelet exec db-0 -- psql -U postgres shop -c "insert into stock values (42)"`)

	section := guideSection(t, editedFile(t, "../../../docs/backup.md", "/etc/nodelet", n.dir+"/conf", "/var/lib/nodelet", n.dir+"/root",
		"/etc/", n.dir+"/etc/", "/srv/", n.dir+"/srv/", "/root/", n.dir+"/home/", "/var/backups", t.TempDir()), "Move to a new machine")
	paths := fencedBlocks(section, "text")[0]
	for path := range strings.Lines(paths) {
		require.True(t, strings.HasPrefix(path, n.dir+"/"), "the restore would overwrite %s of the host", path)
	}
	writeFiles(t, map[string]string{n.workDir + "/paths": paths})
	onOld, onNew, _ := strings.Cut(section, "\nOn the new machine")
	n.followWithSystemctl(onOld)

	require.NoError(t, testenv.UnmountBelow(n.dir))
	n.removeFiles()
	require.NoError(t, os.MkdirAll(n.manifests, 0o700))
	n.endpoint, n.extraArgs = newRuntime.Endpoint(), []string{"--node-name", "successor"}
	// withNewBootID would hide the agent's mounts from containerd.
	n.mustRun("cat /proc/sys/kernel/random/uuid > boot_id && mount --bind boot_id /proc/sys/kernel/random/boot_id")
	n.start()
	n.eventually("the new agent responds", func() bool { return n.pods() != nil })
	require.Empty(t, n.pods())
	require.NotContains(t, n.mustRun("nodelet images"), "gallery")
	n.configure(settings) // on a real machine, the archive has this file
	n.followWithSystemctl(onNew)

	n.follow(tutorialStep{"curl http://192.0.2.7:8080", "Welcome to the shop\n"})
	n.follow(tutorialStep{"curl http://192.0.2.7:8081", "Holiday photos\n"})

	// The restored files accept the next release.
	n.mustRun(`sed -i 's/Welcome to the shop/We have moved/' site/shop.yaml && git -C site commit -qam second`)
	n.eventually("the second commit is delivered", func() bool { return strings.Count(n.output("rollout", "history", "shop"), " commit ") == 2 })
	n.follow(tutorialStep{"curl http://192.0.2.7:8080", "We have moved\n"})
	require.Equal(t, "ran\n", editedFile(t, photos+"/runs"), "a finished Job does not run again")
	n.mustRun("nodelet status --problems")
}

// followWithSystemctl runs the console blocks of a text, and starts and stops the agent in place of systemd.
func (n *tutorialNode) followWithSystemctl(text string) {
	n.t.Helper()
	for _, step := range tutorialSteps(n.t, text) {
		switch step.command {
		case "sudo systemctl stop nodelet":
			n.stop()
		case "sudo systemctl start nodelet":
			n.start()
			n.eventually("the agent responds", func() bool { return n.pods() != nil })
		default:
			require.NotContains(n.t, step.command, "systemctl", "it would reach the host's systemd")
			n.follow(step)
		}
	}
}

// writeFiles writes texts by path, and creates their directories.
func writeFiles(t *testing.T, texts map[string]string) {
	t.Helper()
	for path, text := range texts {
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	}
}
