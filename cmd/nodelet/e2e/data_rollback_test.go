package e2e

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
	"nodelet.dev/nodelet/internal/test/unshare"
)

// migratingDatabase runs testdata/releases/migration.yaml. Its claims and its state file are on a disk that loses all unflushed
// writes at a power cut.
type migratingDatabase struct {
	*database

	reader    *tutorialNode
	runtime   *testenv.Containerd
	diskImage string
	boots     int
}

// TestRealDataGoesBackThroughPowerCuts rolls back a migration that stops halfway, four times, with a power cut in each of five steps
// (INV-47). It then follows the guide back to the copy of a release that has served.
func TestRealDataGoesBackThroughPowerCuts(t *testing.T) {
	needs.Isolation(t)
	t.Parallel()
	// The mount namespaces of parallel tests must not keep the disk mounted.
	if !unshare.Test(t, unshare.Network|unshare.Mounts, binaryVariable+"="+binary(t)) {
		return
	}
	require.NoError(t, unshare.SetUpNetwork())
	d := newMigratingDatabase(t)
	d.writeManifest("1")
	d.reader.mustRun("nodelet apply -f notes.yaml --wait")
	out, err := d.sql("create table t (n int primary key)")
	require.NoError(t, err, out)
	d.requireAllRows("the installation")

	random := rand.New(rand.NewPCG(1, 47))
	d.writeManifest("2")
	d.failMigration("nodelet apply -f notes.yaml", random)
	for range 3 {
		d.failMigration("nodelet restart deployment/db --no-wait", random)
	}
	require.Equal(t, 20, d.boots)
	d.goBackByHand()
}

func newMigratingDatabase(t *testing.T) *migratingDatabase {
	t.Helper()
	c := testenv.ForTest(t, testenv.Flavors(t)[0])
	base, psql, err := testenv.Postgres(t.Context())
	require.NoError(t, err)
	images := map[string]v1.Image{}
	for _, version := range []string{"1", "2", "3"} {
		images["nodelet.local/postgres:"+version], err = mutate.Config(base, v1.Config{Env: []string{"PATH=/bin", "VERSION=" + version}})
		require.NoError(t, err)
	}
	require.NoError(t, c.Import(t.Context(), images))

	diskImage := filepath.Join(t.TempDir(), "disk")
	n := newNode(t, binary(t), c.Endpoint())
	t.Cleanup(func() { // the node's own cleanup cannot remove mount points
		n.removeAllPods()
		n.stop()
		require.NoError(t, unix.Unmount(filepath.Join(n.dir, "root"), unix.MNT_DETACH))
	})
	require.NoError(t, os.Chmod(n.outDir, 0o777))
	d := &migratingDatabase{
		database: &database{node: n, psql: psql, claims: filepath.Join(n.dir, "root", "claims")}, runtime: c, diskImage: diskImage,
	}
	d.onDisk(`mkfs.ext4 -q "$IMAGE" 1G >&2; mkdir root; mount -o loop "$IMAGE" root`)
	d.reader = startReader(t, n)
	return d
}

func (d *migratingDatabase) onDisk(script string) string {
	d.t.Helper()
	return shellOutput(d.t, d.dir, script, "IMAGE="+d.diskImage)
}

func (d *migratingDatabase) writeManifest(tag string) {
	d.t.Helper()
	text := editedFile(d.t, "testdata/releases/migration.yaml", "TAG", tag, "OUT", d.outDir)
	require.NoError(d.t, os.WriteFile(filepath.Join(d.reader.workDir, "notes.yaml"), []byte(text), 0o600))
}

// inClaims returns the paths below the directory of all claims that match a pattern.
func (d *migratingDatabase) inClaims(pattern string) []string {
	paths, err := filepath.Glob(filepath.Join(d.claims, pattern))
	require.NoError(d.t, err)
	return paths
}

func (d *migratingDatabase) copies() []string    { return d.inClaims("default/notes.copy-*") }
func (d *migratingDatabase) displaced() []string { return d.inClaims("default/notes.failed-*") }

func (d *migratingDatabase) isInState(state string) bool {
	var status agentapi.Status
	return d.get("/status", &status) == nil && slices.ContainsFunc(status.Workloads, func(w agentapi.WorkloadState) bool {
		return w.Status.Rollback.State == state
	})
}

// failMigration starts the release of image 2 with a command, and cuts the power at a random moment of each step. Moments that are
// spread evenly would hardly ever fall into the copy or the restore.
func (d *migratingDatabase) failMigration(command string, random *rand.Rand) {
	d.t.Helper()
	migrations, displaced := len(d.podOutput("migrations")), len(d.displaced())
	d.reader.mustRun(command)
	for _, step := range []struct {
		name     string
		hasBegun func() bool
		lasts    time.Duration
	}{
		{"the old pod stops", func() bool { return true }, 400 * time.Millisecond},
		{"the claim is copied", func() bool { return len(d.inClaims(".copying"))+len(d.copies()) > 0 }, 300 * time.Millisecond},
		{"the migration runs", func() bool { return len(d.podOutput("migrations")) > migrations }, time.Second},
		{"the release fails", func() bool { return d.isInState("Restored") }, 400 * time.Millisecond},
		{"the claim is restored", func() bool { return len(d.displaced()) > displaced }, 50 * time.Millisecond},
	} {
		d.eventually(step.name, step.hasBegun)
		delay := time.Duration(random.Int64N(int64(step.lasts))) >> random.IntN(5) // a step is much shorter on a fast machine
		time.Sleep(delay)
		d.cutPowerAndBoot(fmt.Sprintf("%s after %s", delay.Round(time.Millisecond), step.name))
	}
	d.awaitOutput("claims", fmt.Sprintf(`(?s)( Displaced .*){%d}`, displaced+1))
	d.requireAllRows(command)
	require.True(d.t, d.isInState("Restored"))
	require.Empty(d.t, d.copies())
	require.Len(d.t, d.displaced(), displaced+1, "each try is restored once")
	require.ElementsMatch(d.t, d.inClaims("default/*/migrated"), d.inClaims("default/notes.failed-*/migrated"), "the claim is not migrated")
	require.Len(d.t, d.inClaims("default/*/migrated"), displaced+1, "the data of each try is kept")
}

// cutPowerAndBoot also discards all writes that have not reached the disk.
func (d *migratingDatabase) cutPowerAndBoot(moment string) {
	d.t.Helper()
	const ext4Shutdown, withoutFlush = 0x8004587d, 2 // EXT4_IOC_SHUTDOWN and EXT4_GOING_FLAGS_NOLOGFLUSH
	root, err := os.Open(filepath.Join(d.dir, "root"))
	require.NoError(d.t, err)
	simulatePowerLoss(d.t, d.node, d.runtime)
	require.NoError(d.t, unix.IoctlSetPointerInt(int(root.Fd()), ext4Shutdown, withoutFlush))
	require.NoError(d.t, root.Close())
	d.bootWithoutAgent(d.runtime)
	d.eventually("the disk is released", func() bool { return d.onDisk(`losetup -j "$IMAGE"`) == "" })
	d.onDisk(`mount -o loop "$IMAGE" root`)
	d.boots++
	d.t.Logf("power cut %d, %s: %s", d.boots, moment, strings.Fields(d.onDisk("cd root/claims; ls -A . default")))
	boot := d.boots
	d.wrapCommand = func(t *testing.T, cmd *exec.Cmd) *exec.Cmd { t.Helper(); return withBootID(t, cmd, boot) }
	d.start()
}

// goBackByHand releases image 3, which fails after it has served.
func (d *migratingDatabase) goBackByHand() {
	d.t.Helper()
	d.writeManifest("3")
	d.reader.mustRun("nodelet apply -f notes.yaml --wait")
	out, err := d.sql("create table acknowledged ()")
	require.NoError(d.t, err, out)
	require.NoError(d.t, os.WriteFile(filepath.Join(d.outDir, "poison"), nil, 0o644))
	d.reader.runLine("nodelet exec db-0 -- kill -INT 1") // the container may exit before the command
	d.eventually("the release is held", func() bool { return d.isInState("NoRollback") })
	require.Len(d.t, d.copies(), 1)
	copyName := filepath.Base(d.copies()[0])
	require.Contains(d.t, d.output("status", "deployment/db"), copyName)
	require.FileExists(d.t, filepath.Join(d.claims, "default", "notes", "migrated"), "the data of a release that has served stays")

	displaced := len(d.displaced())
	d.writeManifest("1")
	steps := fencedBlocks(guideSection(d.t, editedFile(d.t, "../../../docs/rollback-data.md"), "Go back to a copy by hand"), "sh")
	require.Len(d.t, steps, 1)
	d.reader.mustRun(strings.NewReplacer(
		"notes.copy-20270103-120000", copyName, "deployment/notes", "deployment/db",
	).Replace(steps[0]))
	d.requireAllRows("the steps of the guide")
	require.Len(d.t, d.displaced(), displaced+1)
	require.Equal(d.t, []string{filepath.Join(d.claims, "default", copyName)}, d.copies(), "the steps use a duplicate")
}
