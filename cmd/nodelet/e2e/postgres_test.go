package e2e

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

const postgresSpec = `{
      securityContext: {runAsUser: 65534, fsGroup: 65534},
      volumes: [{name: out, hostPath: {path: OUT}}, {name: data, persistentVolumeClaim: {claimName: data-db-0}}],
      containers: [{name: main, image: "nodelet.local/postgres:1", env: [{name: PGDATA, value: /data/pg}],
        command: [sh, -ec, "[ -d $PGDATA ] || initdb -N -U app; chmod 700 $PGDATA; exec postgres -h '' -k /out"],
        volumeMounts: [{name: out, mountPath: /out}, {name: data, mountPath: /data}]}]}
`

const (
	postgresClaimSpec = "{accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}\n"
	postgresPod       = "apiVersion: v1\nkind: Pod\nmetadata: {name: db-0}\nspec: " + postgresSpec
	postgresApp       = postgresPod + "---\napiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {name: data-db-0}\nspec: " + postgresClaimSpec
	postgresSet       = `apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  replicas: 1
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec: ` + postgresSpec + `  volumeClaimTemplates:
  - metadata: {name: data}
    spec: ` + postgresClaimSpec
	// postgresSchema destroys all rows if it runs a second time.
	postgresSchema = `apiVersion: batch/v1
kind: Job
metadata: {name: schema}
spec:
  template:
    spec:
      restartPolicy: Never
      volumes: [{name: out, hostPath: {path: OUT}}]
      containers:
      - name: main
        image: nodelet.local/postgres:1
        command: [psql, -h, /out, -U, app, postgres, -c, "drop table if exists t; create table t (n int primary key)"]
        volumeMounts: [{name: out, mountPath: /out}]
`
)

// database is a node that runs PostgreSQL as pod db-0.
type database struct {
	*node
	psql   string
	claims string // the directory of all claims
	rows   int    // committed so far
}

func (d *database) sql(query string) (string, error) {
	out, err := exec.Command(d.psql, "-XAt", "-h", d.outDir, "-U", "app", "postgres", "-c", query).CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

func (d *database) awaitUp() {
	d.t.Helper()
	d.awaitReady("db-0")
	d.eventually("PostgreSQL accepts connections", func() bool { _, err := d.sql("select 1"); return err == nil })
}

// requireAllRows checks that no row is lost, and commits more.
func (d *database) requireAllRows(after string) {
	d.t.Helper()
	d.awaitUp()
	count, _ := d.sql("select count(*) from t")
	require.Equal(d.t, strconv.Itoa(d.rows), count, "rows after: "+after)
	out, err := d.sql(fmt.Sprintf("insert into t select generate_series(%d, %d)", d.rows+1, d.rows+100))
	require.NoError(d.t, err, out)
	d.rows += 100
}

func (d *database) awaitOutput(command, pattern string) {
	d.t.Helper()
	d.eventually(command+" shows "+pattern, func() bool { return d.pods() != nil && regexp.MustCompile(pattern).MatchString(d.output(command)) })
}

// awaitReleased waits until the claim is released and unused, and then for a round of housekeeping.
func (d *database) awaitReleased() {
	d.t.Helper()
	d.awaitOutput("claims", `data-db-0 +Released +\S+ MiB +<none>`)
	marker := filepath.Join(d.claims, ".removed", "marker")
	require.NoError(d.t, os.MkdirAll(marker, 0o700))
	d.eventually("housekeeping has run", func() bool { _, err := os.Stat(marker); return os.IsNotExist(err) })
}

// guideSnippet returns the first code block of one language in a section of the storage or backup guide, with the paths of this node.
func (d *database) guideSnippet(section, language string) string {
	d.t.Helper()
	pages := editedFile(d.t, "../../../docs/storage.md") + editedFile(d.t, "../../../docs/backup.md")
	blocks := fencedBlocks(guideSection(d.t, pages, section), language)
	require.NotEmpty(d.t, blocks, section)
	return strings.NewReplacer(
		"sudo ", "", "/var/lib/nodelet/claims", d.claims, "/var/backups", d.dir, "/mnt", d.dir, "-U postgres", "-h /out -U app",
		"data-db-0.failed-20270103-120000", "$(cd "+d.claims+"/default; echo data-db-0.failed-*)",
	).Replace(blocks[0])
}

func (d *database) runGuideSnippet(section string) {
	d.t.Helper()
	cmd := exec.Command("sh", "-exc", d.guideSnippet(section, "sh"))
	cmd.Env = append(os.Environ(), "PATH="+pathWithBinary(d.t), "NODELET_RUN_DIR="+filepath.Join(d.dir, "run"))
	out, err := cmd.CombinedOutput()
	require.NoError(d.t, err, string(out))
}

// TestRealPostgresKeepsEveryRow takes one database through common operator mistakes (INV-31).
func TestRealPostgresKeepsEveryRow(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		image, psql, err := testenv.Postgres(t.Context())
		require.NoError(t, err)
		require.NoError(t, c.Import(t.Context(), map[string]v1.Image{"nodelet.local/postgres:1": image}))
		d := &database{node: newNode(t, bin, c.Endpoint()), psql: psql}
		d.claims = filepath.Join(d.dir, "root", "claims")
		require.NoError(t, os.Chmod(d.outDir, 0o777))
		d.start()
		d.apply("db", postgresApp)
		d.awaitUp()
		d.reapplyJob()
		d.loseManifests()
		d.breakURLSource()
		d.loseState()
		d.dump()
		d.backUpAndRestore()
		d.moveToVolume()
	})
}

func (d *database) reapplyJob() {
	for _, after := range []string{"the Job ran", "the Job's file was absent"} {
		d.apply("schema", postgresSchema)
		d.awaitOutput("status", `job/schema +1/1 +Completed`)
		d.requireAllRows(after)
		d.remove("schema")
		d.awaitGone("schema-0")
	}
}

func (d *database) loseManifests() {
	file := filepath.Join(d.manifests, "db.yaml")
	for _, mistake := range []struct {
		name string
		do   func()
	}{
		{"disabled", func() { require.NoError(d.t, os.Rename(file, file+".disabled")) }},
		{"truncated, then moved away", func() {
			d.apply("db", postgresPod)
			d.awaitOutput("claims", `data-db-0 +Released +\S+( \S*B)? +db-0`)
			d.requireAllRows("truncated")
			require.NoError(d.t, os.Rename(file, filepath.Join(d.dir, "db.yaml")))
		}},
		{"renamed", func() {
			const allowed = `{name: renamed, annotations: {nodelet.dev/allow-broken-references: "true"}}`
			d.apply("db", strings.NewReplacer("{name: data-db-0}", allowed, "data-db-0", "renamed").Replace(postgresApp))
		}},
		{"deleted", func() {
			out := d.output("delete", "-f", file, "--config", d.config(), "--static-pod-path", d.manifests)
			require.Contains(d.t, out, "kept the data of claim default/data-db-0 in "+d.claims)
		}},
		{"empty at boot", func() {
			d.kill()
			d.remove("db")
			require.NoError(d.t, os.Remove(file+".disabled"))
			d.wrapCommand = withNewBootID
			d.start()
		}},
	} {
		mistake.do()
		d.awaitReleased()
		d.apply("db", postgresApp)
		d.eventually("no pod is left on the renamed claim", func() bool {
			out := d.output("claims")
			return strings.Count(out, " db-0 ") == 1 && regexp.MustCompile(`data-db-0 +Bound`).MatchString(out)
		})
		d.requireAllRows(mistake.name)
	}
}

func (d *database) breakURLSource() {
	var body atomic.Value
	body.Store(strings.ReplaceAll(postgresApp, "OUT", d.outDir))
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, body.Load().(string)) }))
	defer web.Close()
	d.remove("db")
	d.awaitGone("db-0")
	d.stop()
	d.configure("httpCheckFrequency: 1s\nstaticPodURL: " + web.URL + "\n")
	d.start()
	d.requireAllRows("moved to a URL")
	body.Store(`{"kind":"Status","apiVersion":"v1","status":"Failure"}`)
	d.awaitOutput("status", `last\s+good`)
	d.requireAllRows("the URL answered with a Status")
	d.stop()
	d.configure("")
	d.start()
	d.awaitGone("db-0")
}

func (d *database) loseState() {
	d.apply("db", postgresSet)
	d.requireAllRows("a StatefulSet took over")
	for _, lose := range []func(string) error{os.Remove, func(path string) error { return os.Truncate(path, 5000) }} {
		d.apply("db", strings.Replace(postgresSet, "replicas: 1", "replicas: 0", 1))
		d.awaitGone("db-0")
		d.kill()
		require.NoError(d.t, lose(filepath.Join(d.dir, "root", "state.db")))
		d.start()
		d.awaitReleased()
		require.Contains(d.t, d.output("claims"), "state was lost")
		d.apply("db", postgresSet)
		d.requireAllRows("the state was lost")
	}
}

func (d *database) dump() {
	d.runGuideSnippet("Dump a database from the host")
	file := filepath.Join(d.dir, "db.sql")
	text, err := os.ReadFile(file)
	require.NoError(d.t, err)
	require.Contains(d.t, string(text), fmt.Sprintf("\n%d\n\\.\n", d.rows), "the last row")
	info, err := os.Stat(file)
	require.NoError(d.t, err)
	require.Equal(d.t, os.FileMode(0o600), info.Mode())
}

func (d *database) backUpAndRestore() {
	saved := d.rows
	d.runGuideSnippet("Back up a claim")
	d.requireAllRows("a backup")
	info, err := os.Stat(filepath.Join(d.dir, "db.tgz"))
	require.NoError(d.t, err)
	require.Equal(d.t, os.FileMode(0o600), info.Mode())
	d.runGuideSnippet("Restore a claim")
	d.rows = saved
	d.requireAllRows("a restore")
	d.runGuideSnippet("Delete")
	require.NotContains(d.t, d.output("claims"), "Displaced")

	d.remove("db")
	d.awaitGone("db-0")
	require.NoError(d.t, os.RemoveAll(d.claims))
	require.Contains(d.t, d.output("claims", "restore", "data-db-0", "--from", filepath.Join(d.dir, "db.tgz")), "claim default/data-db-0 restored")
	archive := filepath.Join(d.claims, "default", "db.tgz")
	require.NoError(d.t, os.Rename(filepath.Join(d.dir, "db.tgz"), archive))
	d.awaitReleased()
	require.FileExists(d.t, archive)
	d.apply("db", postgresSet)
	d.rows = saved
	d.requireAllRows("a restore before the manifest")
}

func (d *database) moveToVolume() {
	onVolume := d.guideSnippet("Use another disk", "yaml") + "---\n" + strings.Replace(postgresSet, "{accessModes", "{storageClassName: ssd, accessModes", 1)
	d.apply("db", onVolume)
	d.awaitOutput("claims", "keeps its own directory.* PersistentVolume ssd")
	d.requireAllRows("a matching volume appeared")

	d.remove("db")
	d.awaitGone("db-0")
	disk, unmounted := filepath.Join(d.dir, "ssd"), filepath.Join(d.dir, "unmounted")
	require.NoError(d.t, os.MkdirAll(unmounted+"/db", 0o700))
	require.NoError(d.t, os.Rename(d.claims+"/default/data-db-0/pg", unmounted+"/db/pg"))
	d.apply("db", onVolume)
	d.awaitOutput("events", `FailedMount.*is the disk mounted`)
	require.NoDirExists(d.t, disk)
	require.NoError(d.t, os.Rename(unmounted, disk))
	d.requireAllRows("the disk was mounted late")
	saved := d.rows
	d.runGuideSnippet("Back up a claim")
	d.requireAllRows("a backup of the volume")
	d.runGuideSnippet("Restore a claim")
	d.rows = saved
	d.requireAllRows("a restore of the volume")

	d.remove("db")
	d.awaitGone("db-0")
	require.Contains(d.t, d.output("claims", "delete", "data-db-0", "--yes"), "kept the files in "+disk)
	d.apply("db", onVolume)
	d.requireAllRows("the claim of a volume was deleted")
}
