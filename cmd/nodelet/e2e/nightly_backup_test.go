package e2e

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// generatedKey is a chart whose install hook has the generated key %[1]s. Its first pod stores the key with its data.
const generatedKey = `apiVersion: v1
kind: Secret
metadata: {name: key, annotations: {helm.sh/hook: pre-install}}
stringData: {KEY: %[1]s}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
      containers:
      - name: main
        image: busybox:1.37
        command: [sh, -c, "test -f /data/key || echo $KEY > /data/key; trap exit TERM; sleep 9999 & wait"]
        envFrom: [{secretRef: {name: key}}, {secretRef: {name: db}}]
        env: [{name: RELEASE, value: %[1]s}]
        volumeMounts: [{name: data, mountPath: /data}]
`

const keptPassword = `---
{apiVersion: v1, kind: Secret, metadata: {name: db, annotations: {helm.sh/resource-policy: keep}}, stringData: {PASSWORD: kept}}`

// TestRealNightlyBackup follows the guide's backup of a running machine, and its restore on a machine whose agent has already run.
// The node's directory stands for the root file system of each machine in turn.
func TestRealNightlyBackup(t *testing.T) {
	needs.Isolation(t)
	t.Parallel()
	if !inPrivateNetns(t) {
		return
	}
	oldRuntime, newRuntime := readerRuntime(t), readerRuntime(t) // before the node, whose cleanup needs them
	machine := newNode(t, binary(t), oldRuntime.Endpoint())
	machine.manifests = machine.dir + "/conf/manifests"
	require.NoError(t, os.MkdirAll(machine.manifests, 0o700))
	n := startReader(t, machine)
	for _, release := range []string{fmt.Sprintf(generatedKey, "first") + keptPassword, fmt.Sprintf(generatedKey, "second")} {
		writeFiles(t, map[string]string{n.workDir + "/shop.yaml": release})
		n.mustRun("cp shop.yaml " + n.manifests + " && nodelet rollout status shop")
	}

	page := editedFile(t, "../../../docs/backup.md", "/etc/nodelet", n.dir+"/conf", "/var/lib/nodelet", n.dir+"/root",
		"/etc/", n.dir+"/etc/", "/srv/", n.dir+"/srv/", "/root/", n.dir+"/home/", "/var/backups", t.TempDir())
	paths := fencedBlocks(guideSection(t, page, "Move to a new machine"), "text")[0]
	for path := range strings.Lines(paths) {
		require.True(t, strings.HasPrefix(path, n.dir+"/"), "the restore would overwrite %s of the host", path)
	}
	writeFiles(t, map[string]string{n.workDir + "/paths": paths})
	onOld, onNew, found := strings.Cut(guideSection(t, page, "Prepare for the loss of a machine"), "\nPrepare the new machine")
	require.True(t, found)
	claimCopy := n.dir + "/root/claims/default/data.copy-20270103-120000"
	require.NoError(t, os.Mkdir(claimCopy, 0o700))
	sparse := n.dir + "/root/claims/default/data/sparse"
	n.mustRun("truncate -s 1G " + sparse)
	require.NoError(t, unix.Setxattr(sparse, "trusted.tag", []byte("x"), 0))
	nightly := fencedBlocks(onOld, "sh")[0]
	n.mustRun(`ls -d $(cat paths) > present; cp present paths`) // below the node's directory, all paths count as the user's own
	n.mustRun(nightly)
	n.mustRun("echo " + n.dir + "/unmounted > paths; ! {\n" + nightly + "\n}") // the restore needs the first archive

	n.mustRun("nodelet drain")
	n.stop()
	require.NoError(t, testenv.UnmountBelow(n.dir))
	n.removeFiles()
	require.NoError(t, os.MkdirAll(n.manifests, 0o700))
	n.endpoint = newRuntime.Endpoint()
	n.start()
	n.eventually("the new agent responds", func() bool { return n.pods() != nil })
	n.followWithSystemctl(onNew)

	values := n.mustRun(`nodelet exec deployment/web -- sh -c 'echo $KEY $RELEASE $(cat /data/key) $PASSWORD'`)
	require.Equal(t, "first second first kept\n", values)
	require.Equal(t, "0\n", n.mustRun("stat -c %b "+sparse), "holes must stay holes")
	_, err := unix.Getxattr(sparse, "trusted.tag", nil)
	require.NoError(t, err)
	require.NoDirExists(t, claimCopy, "the backup must lack the copies of claims")
	require.Contains(t, n.mustRun("nodelet events"), "Restored 2 objects", "the backup must lack state.db")
}
