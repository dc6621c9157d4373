package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"nodelet.dev/nodelet/internal/test/testenv"
)

// upgrades is how often each of the two servers is upgraded.
const upgrades = 50

// compareUpgrades runs hot and then cold upgrades of a server under closed-loop load, and prints the client's statistics.
func (d demo) compareUpgrades(ctx context.Context) error {
	if err := d.reset(ctx); err != nil {
		return err
	}
	images, err := d.serverImages(ctx)
	if err != nil {
		return err
	}
	if err := d.startWithImages(ctx, images); err != nil {
		return err
	}
	var rows []upgradeResult
	for _, kind := range []string{"HotUpgrade", "ColdUpgrade"} {
		row, err := d.upgradeUnderLoad(ctx, kind)
		if err != nil {
			return err
		}
		rows = append(rows, row)
	}
	fmt.Printf("\n%-12s %9s %10s %8s %15s %15s\n", "", "upgrades", "requests", "failed", "longest pause", "per upgrade")
	for _, r := range rows {
		fmt.Printf("%-12s %9d %10d %8d %15s %15s\n", r.kind, upgrades, r.stats.Succeeded+r.stats.Failed, r.stats.Failed,
			r.stats.LongestGap.Round(100*time.Microsecond), r.meanDuration.Round(time.Millisecond))
	}
	fmt.Println()
	if hot := rows[0].stats; hot.Failed > 0 {
		return fmt.Errorf("the client saw failed requests (%d) during the hot upgrades: %w", hot.Failed, hot.Failure)
	}
	return nil
}

// serverImages builds two versions of the test server, and its hotUpgradeEmptyImage.
func (d demo) serverImages(ctx context.Context) (map[string]v1.Image, error) {
	logStep("building the hot-upgrade test server")
	image, err := testenv.TwoSlot(ctx, d.dir)
	if err != nil {
		return nil, err
	}
	images := map[string]v1.Image{}
	for _, version := range []string{"a", "b", "empty"} {
		if images["nodelet.local/twoslot:"+version], err = image(version); err != nil {
			return nil, err
		}
	}
	return images, nil
}

// write renames a manifest into place.
func (d demo) write(name, text string) error {
	tmp := d.path("manifest.new")
	if err := os.WriteFile(tmp, []byte(text), 0o600); err != nil {
		return fmt.Errorf("cannot write a manifest: %w", err)
	}
	return os.Rename(tmp, d.path("manifests", name+".yaml"))
}

// sidecarSet returns the SidecarSet that injects the server with the given upgrade type.
func sidecarSet(kind, version string) string {
	empty := ""
	if kind == "HotUpgrade" {
		empty = ", hotUpgradeEmptyImage: nodelet.local/twoslot:empty"
	}
	return fmt.Sprintf(`
apiVersion: apps.kruise.io/v1beta1
kind: SidecarSet
metadata: {name: %[1]s, annotations: {nodelet.dev/min-ready-seconds: "0"}}
spec:
  selector: {matchLabels: {front: %[1]s}}
  volumes: [{name: handover, emptyDir: {}}]
  containers:
  - name: front
    image: nodelet.local/twoslot:%[2]s
    lifecycle: {postStart: {exec: {command: [/bin/twoslot, ready, /handover]}}}
    volumeMounts: [{name: handover, mountPath: /handover}]
    upgradeStrategy: {upgradeType: %[3]s%[4]s}
`, strings.ToLower(kind), version, kind, empty)
}

func application(kind string) string {
	return fmt.Sprintf(`
apiVersion: v1
kind: Pod
metadata: {name: %[1]s, labels: {front: %[1]s}}
spec:
  terminationGracePeriodSeconds: 5
  containers:
  - name: app
    image: nodelet.local/busybox:1
    command: [sh, -c, "trap 'exit 0' TERM; sleep infinity & wait"]
`, strings.ToLower(kind))
}

// upgradeResult holds the results for one upgrade type.
type upgradeResult struct {
	kind         string
	stats        testenv.ClientStats
	meanDuration time.Duration // mean duration of an upgrade
}

// upgradeUnderLoad repeatedly upgrades a pod's server while a client sends requests.
func (d demo) upgradeUnderLoad(ctx context.Context, kind string) (upgradeResult, error) {
	r := upgradeResult{kind: kind}
	name := strings.ToLower(kind)
	if err := errors.Join(d.write(name, sidecarSet(kind, "a")), d.write("pod-"+name, application(kind))); err != nil {
		return r, err
	}
	var address string
	err := wait(ctx, func() bool {
		var found bool
		address, found = d.address(ctx, name)
		return found && d.isUpdated(ctx, name)
	})
	if err != nil {
		return r, fmt.Errorf("pod %s did not become ready: %w; see %s", name, err, d.path("nodelet.log"))
	}
	logStep("%s: %d upgrades under continuous requests", kind, upgrades)
	clientCtx, stop := context.WithCancel(ctx)
	var client testenv.Client
	var running sync.WaitGroup
	running.Go(func() { client.Run(clientCtx, address+":8080") })
	defer running.Wait()
	defer stop()
	began := time.Now()
	for i := range upgrades {
		version := []string{"b", "a"}[i%2]
		if err := d.write(name, sidecarSet(kind, version)); err != nil {
			return r, err
		}
		err := wait(ctx, func() bool {
			return strings.HasPrefix(client.Stats().Last, "version "+version+",") && d.isUpdated(ctx, name)
		})
		if err != nil {
			return r, fmt.Errorf("upgrade %d did not complete: %w; see %s", i+1, err, d.path("nodelet.log"))
		}
	}
	r.meanDuration = time.Since(began) / upgrades
	stop()
	running.Wait()
	r.stats = client.Stats()
	return r, os.Remove(d.path("manifests", "pod-"+name+".yaml"))
}

// address returns the address of a pod that is ready.
func (d demo) address(ctx context.Context, name string) (string, bool) {
	p, err := d.pod(ctx, name)
	return p.Status.PodIP, err == nil && isReady(&p) && p.Status.PodIP != ""
}

// isUpdated reports whether a SidecarSet's only pod is updated and ready.
func (d demo) isUpdated(ctx context.Context, name string) bool {
	var s struct{ Pods []struct{ State string } }
	out, err := d.nodelet(ctx, "sidecarsets", name, "-o", "json").Output()
	if err != nil || json.Unmarshal(out, &s) != nil {
		return false
	}
	return len(s.Pods) == 1 && s.Pods[0].State == "Updated"
}
