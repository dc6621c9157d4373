package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

const (
	applyShop = "sudo nodelet apply --name shop -f shop.yaml --wait"
	shopSQL   = "sudo nodelet exec db-0 -- psql -U postgres shop -qAtc "
)

func databaseSection(t *testing.T, heading string) string {
	t.Helper()
	return guideSection(t, editedFile(t, "../../../docs/databases.md"), heading)
}

// TestInteropPostgresUpgrade takes the shop from PostgreSQL 17 to 18 in each way that the database guide shows.
func TestInteropPostgresUpgrade(t *testing.T) {
	needs.Isolation(t)
	if os.Getenv("E2E_POSTGRES_OLD") == "" {
		t.Skip("run it with make test-interop")
	}
	t.Parallel()
	const withPgUpgrade, withDump = "Upgrade with pg_upgrade", "Upgrade by dump and restore"

	t.Run("pg_upgrade", func(t *testing.T) {
		if !inPrivateNetns(t) {
			return
		}
		n := shopBeforeUpgrade(t, testenv.V2, withPgUpgrade)
		n.followAll(databaseSection(t, withPgUpgrade))

		// Version 17 must not serve the old files, which lack the newer row.
		n.mustRun(shopSQL + `"insert into stock values (43)"`)
		out, code := n.runLine("sudo nodelet rollout undo shop --wait")
		require.Equal(t, exitFailure, code, out)
		n.follow(tutorialStep{shopSQL + `"select max(apples) from stock"`, "43\n"})
		n.mustRun(applyShop)
		n.finishUpgrade()
	})
	t.Run("refused pg_upgrade", func(t *testing.T) {
		if !inPrivateNetns(t) {
			return
		}
		n := shopBeforeUpgrade(t, testenv.V2, withPgUpgrade)
		refusal, retry, _ := strings.Cut(databaseSection(t, "If the upgrade fails"), "shows the whole log")
		n.followAll(refusal)
		const logs = "nodelet logs db-0 -c upgrade --history"
		require.Contains(t, refusal, logs)
		require.Contains(t, n.mustRun(logs), "reg* data types")
		require.NotEmpty(t, n.claimDirs("data-db-0.failed-*/18/new/pg_upgrade_output.d/*/tables_using_reg.txt"))
		require.Empty(t, n.claimDirs("data-db-0/18"), "the claim has gone back")
		n.followAll(retry)
	})
	t.Run("dump and restore", func(t *testing.T) {
		if !inPrivateNetns(t) {
			return
		}
		n := shopBeforeUpgrade(t, testenv.Debian, withDump) // this containerd has no image volumes
		n.followAll(databaseSection(t, withDump))
		n.finishUpgrade()
	})
	t.Run("refused restore", func(t *testing.T) {
		if !inPrivateNetns(t) {
			return
		}
		n := shopBeforeUpgrade(t, testenv.Debian, withDump)
		n.mustRun(shopSQL + `"create unlogged table visits (day date) partition by range (day)"`) // version 18 forbids this
		n.follow(tutorialStep{applyShop, "...\nnodelet: statefulset/db failed: RolledBack\n...\n"})
		n.follow(tutorialStep{shopSQL + `"show server_version" -c "select apples from stock"`, "17.10\n42\n"})
		require.Contains(t, n.mustRun("nodelet logs db-0 -c restore --history"), "partitioned tables cannot be unlogged")
		require.Empty(t, n.claimDirs("data-db-0/18"), "the claim has gone back")
	})
}

// shopBeforeUpgrade starts the shop on PostgreSQL 17, and then puts a section's StatefulSet into shop.yaml, without applying it.
func shopBeforeUpgrade(t *testing.T, flavor testenv.Flavor, heading string) *tutorialNode {
	t.Helper()
	c := testenv.ForTest(t, flavor)
	nginx, err := testenv.OfficialNginx(t.Context())
	require.NoError(t, err)
	older, newer, err := testenv.OfficialPostgres17And18(t.Context(), os.Getenv("E2E_POSTGRES_OLD"), os.Getenv("E2E_POSTGRES_NEW"))
	require.NoError(t, err)
	require.NoError(t, c.Import(t.Context(), map[string]v1.Image{
		"docker.io/library/nginx:1.27": nginx, "docker.io/library/postgres:17": older, "docker.io/library/postgres:18": newer,
	}))
	n := startReader(t, newNode(t, binary(t), c.Endpoint()))
	start, _, _ := strings.Cut(editedFile(t, "../../../docs/application.md"), "\n## Update it\n")
	n.followAll(start)
	n.mustRun(shopSQL + `"alter system set work_mem = '7MB'"`)

	file := filepath.Join(n.workDir, "shop.yaml")
	objects := strings.Split(editedFile(t, file), "---\n")
	i := slices.IndexFunc(objects, func(object string) bool { return strings.Contains(object, "kind: StatefulSet") })
	link := regexp.MustCompile(`testdata/examples/\S+\.yaml`).FindString(databaseSection(t, heading))
	objects[i] = editedFile(t, filepath.Join(repoRoot, link))
	writeFiles(t, map[string]string{file: strings.Join(objects, "---\n")})
	return n
}

// finishUpgrade erases the old files, and checks that a new pod has the data, the password, the access rules and the settings.
func (n *tutorialNode) finishUpgrade() {
	t := n.t
	t.Helper()
	n.followAll(databaseSection(t, "After the upgrade"))
	require.Equal(t, n.claimDirs("data-db-0/18"), n.claimDirs("data-db-0/*"), "only the new files are left")
	n.mustRun("nodelet delete pod/db-0")
	n.follow(tutorialStep{
		`sudo nodelet exec db-0 -- env PGPASSWORD=change-me psql -h db -U postgres shop -At ` +
			`-c "show server_version" -c "show work_mem" -c "select min(apples) from stock"`,
		"18.6\n7MB\n42\n",
	})
}

// TestRealDatabaseSidecar runs the recipe in which an application goes back together with its database.
func TestRealDatabaseSidecar(t *testing.T) {
	needs.Isolation(t)
	t.Parallel()
	if !inPrivateNetns(t) {
		return
	}
	n, section := readerNode(t), databaseSection(t, "Roll back an application with its database")
	n.followAll(section)
	require.Len(t, n.claimDirs("data-wiki-0.failed-*/uploads"), 1)
	require.Empty(t, n.claimDirs("data-wiki-0.failed-*/uploads/*"), "the migration has run: it deletes the uploads after the table")
}

// TestRealPostgresRepair removes the write-ahead log of the shop's database, and follows the guide's repair.
func TestRealPostgresRepair(t *testing.T) {
	needs.Isolation(t)
	t.Parallel()
	if !inPrivateNetns(t) {
		return
	}
	n := readerNode(t)
	start, _, _ := strings.Cut(editedFile(t, "../../../docs/application.md"), "\n## Update it\n")
	n.followAll(start)
	n.mustRun("nodelet stop statefulset/db")
	const inClaim = "nodelet create job --from statefulset/db --wait -- "
	n.mustRun(inClaim + "sh -c 'rm $PGDATA/pg_wal/0*'")
	out, code := n.runLine(inClaim + "pg_resetwal -f /var/lib/postgresql/data")
	require.Equal(t, 1, code, out)
	require.Contains(t, out, `cannot be executed by "root"`)
	n.mustRun("nodelet start statefulset/db --timeout 10s || true") // the server crashes, so the wait may fail
	n.eventually("the server refuses the data", func() bool {
		log, _ := n.runLine("nodelet logs db-0")
		return strings.Contains(log, "could not locate a valid checkpoint record")
	})

	n.followAll(databaseSection(t, "Repair a damaged write-ahead log"))

	require.Contains(t, n.mustRun("nodelet create job --from statefulset/db --image nginx:1.27 --user 999:5 --wait -- "+
		"sh -c 'which nginx && id && cat /var/lib/postgresql/data/PG_VERSION'"), "uid=999 gid=5")
	n.mustRun("nodelet delete --name shop --wait && nodelet claims delete data-db-0 --yes")
	require.Empty(t, n.claimDirs("data-db-0"))
}
