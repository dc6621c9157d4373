package e2e

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/needs"
)

// busyNotes is not root, and rewrites a database of 2 MB all the time. Each transaction adds a row, and sets the counter to the
// number of rows.
const busyNotes = `apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: notes}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: notes, annotations: {nodelet.dev/rollback-volume: data}}
spec:
  selector: {matchLabels: {app: notes}}
  template:
    metadata: {labels: {app: notes}}
    spec:
      terminationGracePeriodSeconds: 1
      securityContext: {runAsUser: 1000, runAsGroup: 1000}
      volumes: [{name: data, persistentVolumeClaim: {claimName: notes}}]
      containers:
      - name: writer
        image: alpine/sqlite:3.51.2
        workingDir: /data
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: [test, -f, upload]}, periodSeconds: 1}
        command:
        - sh
        - -ec
        - |
          test -f upload || { sqlite3 app.db "pragma journal_mode = wal; create table rows (x);
            create table counter as select 0 as n, randomblob(2000000) as padding"; chmod 600 app.db; echo photo > upload; }
          while sleep 0.05; do
            echo "begin immediate; insert into rows values (1); update counter set n = n + 1, padding = randomblob(2000000); commit;"
          done | sqlite3 -bail -cmd '.timeout 30000' app.db
`

// TestRealSQLiteBackup follows the guide's backup of a database that is being written, and restores it after the database was damaged.
func TestRealSQLiteBackup(t *testing.T) {
	needs.Isolation(t)
	t.Parallel()
	if !inPrivateNetns(t) {
		return
	}
	c := readerRuntime(t)
	importProgram(t, c, "alpine/sqlite:3.51.2", "sqlite3")
	importProgram(t, c, "restic/restic:0.18.1", "restic")
	n := startReader(t, newNode(t, binary(t), c.Endpoint()))
	claims, repository := filepath.Join(n.dir, "root", "claims"), t.TempDir()
	page := editedFile(t, "../../../docs/backup.md", "/var/backups", t.TempDir(), "/srv/restic", repository)
	backup, restore, found := strings.Cut(guideSection(t, page, "Back up SQLite every night"), "\n### Restore SQLite\n")
	require.True(t, found)
	query := func(sql string) string {
		return strings.TrimSpace(n.mustRun(`nodelet exec deployment/notes -- sqlite3 -cmd '.timeout 30000' app.db "` + sql + `"`))
	}
	rows := func() int {
		count, err := strconv.Atoi(query("select count(*) from rows"))
		require.NoError(t, err)
		return count
	}

	writeFiles(t, map[string]string{n.workDir + "/notes.yaml": busyNotes})
	n.mustRun("nodelet apply -f notes.yaml --wait")
	before := rows()
	require.Positive(t, before)
	// Only the application knows its own collation. The shell cannot define one, so it renames another.
	const renameCollation = "pragma writable_schema = on; update sqlite_master set sql = replace(sql, '%s', '%s')"
	query("create table names (x text collate nocase unique); insert into names values ('a'), ('b'); " +
		fmt.Sprintf(renameCollation, "nocase", "swedish"))
	copyExample, apply, _ := strings.Cut(backup, "Change the password")
	n.followAll(copyExample)
	manifest := filepath.Join(n.workDir, "restic.yaml")
	writeFiles(t, map[string]string{manifest: editedFile(t, manifest, "/srv/restic", repository)})
	n.followAll(apply)
	n.mustRun("nodelet create job --from cronjob/notes-backup --wait")
	const restic = "export RESTIC_PASSWORD=change-me RESTIC_CACHE_DIR=$PWD/cache\n"
	require.Contains(t, n.mustRun(restic+"restic -r "+repository+" snapshots"), "2 snapshots", "a second backup of a day keeps the first")
	n.mustRun(restic + "restic -r " + repository + " backup --host another-application notes.yaml")
	require.Greater(t, rows(), before, "the application has kept writing")
	require.Regexp(t, `notes-0 +1/1 +Running +0 `, n.mustRun("nodelet status"))

	query("delete from rows")
	n.mustRun("nodelet exec deployment/notes -- sh -c 'echo damaged > upload'")
	n.mustRun(restic + fencedBlocks(restore, "sh")[0])
	n.mustRun("nodelet rollout status deployment/notes")
	query(fmt.Sprintf(renameCollation, "swedish", "nocase"))
	require.Equal(t, "ok", query("pragma integrity_check"))
	require.Equal(t, "wal", query("pragma journal_mode"))
	require.Equal(t, "1000 600\n", n.mustRun("stat -c '%u %a' "+claims+"/default/notes/app.db"))
	require.Equal(t, "1", query("select n = (select count(*) from rows) from counter"), "the backup has only whole transactions")
	require.Equal(t, "photo\n", n.mustRun("nodelet exec deployment/notes -- cat upload"))
	restored := rows()
	require.GreaterOrEqual(t, restored, before)
	n.eventually("the application can write to the restored database", func() bool { return rows() > restored })
	require.Equal(t, "damaged\n", n.mustRun("cat "+claims+"/default/notes.failed-*/upload"), "the replaced data stays")
}
