package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// The copied claim has 1 GB in 20,000 files.
const (
	claimDirs        = 200
	claimFilesPerDir = 100
	claimFileBytes   = 50_000
)

// downtimeServer writes to /etc/downtime when its predecessor stopped, and when it began itself.
const downtimeServer = "read began _ </proc/uptime; echo $(cat /data/stopped) $began >/etc/downtime; " +
	"trap 'read now _ </proc/uptime; echo $now >/data/stopped; exit 0' TERM; httpd -f -p 8080 -h /etc & wait"

// claimCopy measures how much the annotation rollback-volume lengthens a good release, and compares that with cp -a and sync.
func (b *bench) claimCopy(ctx context.Context) error {
	plain := application{key: "Plain", title: "without a copy", kind: "StatefulSet", spec: dataClaim, server: serverProbe + dataMount}
	copied := plain
	copied.key, copied.title, copied.metadata = "Copied", "with a copy", "annotations: {"+pod.RollbackVolumeAnnotation+": data}"
	applications := []application{plain, copied}
	for i, a := range applications {
		if err := b.agent.write(a.name(), a.manifest(testenv.BusyboxImage, downtimeServer, serviceIPOf(i))); err != nil {
			return err
		}
	}
	if err := b.awaitFirstVersions(ctx, applications); err != nil {
		return err
	}
	claim := b.agent.path("root", "claims", "bench", "data-copied-0")
	if err := fillClaim(claim); err != nil {
		return err
	}
	// The direct copy runs before and after the releases, because the speed of a shared disk drifts.
	before, err := timeDirectCopy(ctx, claim, b.agent.path("direct"))
	if err != nil {
		return err
	}
	var downtimes [2]time.Duration
	for i, a := range applications {
		if downtimes[i], err = b.downtimeOfRelease(ctx, a, serviceIPOf(i)); err != nil {
			return err
		}
	}
	copies, _ := filepath.Glob(claim + ".copy-*") // the pattern is valid
	if len(copies) != 1 {
		return errors.New("the claim was not copied; see " + b.agent.path("log"))
	}
	if err := os.RemoveAll(copies[0]); err != nil {
		return err
	}
	after, err := timeDirectCopy(ctx, claim, b.agent.path("direct"))
	if err != nil {
		return err
	}
	m := metric{key: "ClaimCopy", title: "copy of a claim with 1 GB in 20,000 files", unit: unitTime}
	b.results.addDuration(m, subjectRawCRI, (before+after)/2)
	b.results.addDuration(m, b.agent.subject, downtimes[1]-downtimes[0])
	return b.clear(ctx)
}

func fillClaim(claim string) error {
	content := make([]byte, claimFileBytes)
	for i := range claimDirs * claimFilesPerDir {
		dir := filepath.Join(claim, strconv.Itoa(i/claimFilesPerDir))
		_, _ = rand.Read(content) // it never fails
		if err := errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(filepath.Join(dir, strconv.Itoa(i)), content, 0o600)); err != nil {
			return err
		}
	}
	return nil
}

// timeDirectCopy removes its copy, so that the next copy finds the same page cache and the same free blocks.
func timeDirectCopy(ctx context.Context, from, to string) (time.Duration, error) {
	unix.Sync()
	defer unix.Sync()
	began := time.Now()
	if out, err := exec.CommandContext(ctx, "cp", "-a", from, to).CombinedOutput(); err != nil {
		return 0, fmt.Errorf("cannot run cp: %w: %s", err, out)
	}
	unix.Sync()
	return time.Since(began), os.RemoveAll(to)
}

// downtimeOfRelease gives an application its second version, and returns how long neither version has run.
func (b *bench) downtimeOfRelease(ctx context.Context, a application, serviceIP string) (time.Duration, error) {
	if err := b.agent.write(a.name(), a.manifest(upgradeImageNames()[0], downtimeServer, serviceIP)); err != nil {
		return 0, err
	}
	if err := b.awaitVersion(ctx, a, serviceIP, "2"); err != nil {
		return 0, err
	}
	return reportedTime(ctx, serviceIP, "downtime")
}
