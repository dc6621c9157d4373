package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"nodelet.dev/nodelet/internal/test/testenv"
)

// upgrades is how often each of the two servers is upgraded.
const upgrades = 50

// upgradeWait bounds how long one upgrade may take.
const upgradeWait = time.Minute

// compareUpgrades runs hot and then cold upgrades of a server under closed-loop load, and prints the client's statistics.
func (d demo) compareUpgrades(ctx context.Context) (err error) {
	defer func() {
		err = errors.Join(err, d.down(context.WithoutCancel(ctx))) //nolint:forbidigo // to clean up after an interrupt
	}()
	runtime, err := d.containerd(ctx)
	if err != nil {
		return err
	}
	if err := d.importServers(ctx, runtime); err != nil {
		return err
	}
	if err := os.MkdirAll(d.path("manifests"), 0o700); err != nil {
		return fmt.Errorf("cannot create the manifest directory: %w", err)
	}
	if err := d.startAgent(ctx, runtime.Endpoint()); err != nil {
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

// importServers imports two versions of the test server, and its hotUpgradeEmptyImage.
func (d demo) importServers(ctx context.Context, runtime *testenv.Containerd) error {
	logStep("building the hot-upgrade test server")
	image, err := testenv.TwoSlot(ctx, d.dir)
	if err != nil {
		return err
	}
	images := map[string]v1.Image{}
	for _, version := range []string{"a", "b", "empty"} {
		if images["nodelet.local/twoslot:"+version], err = image(version); err != nil {
			return err
		}
	}
	return runtime.Import(ctx, images)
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

// wait polls a condition for up to upgradeWait.
func wait(ctx context.Context, condition func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, upgradeWait)
	defer cancel()
	for !condition() {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(20 * time.Millisecond):
		}
	}
	return nil
}

// getJSON runs a nodelet command and decodes its JSON output.
func (d demo) getJSON(ctx context.Context, into any, args ...string) bool {
	out, err := exec.CommandContext(ctx, d.nodelet, append(args, "-o", "json", "--run-dir", d.path("run"))...).Output()
	return err == nil && json.Unmarshal(out, into) == nil
}

// address returns the address of a pod that is ready.
func (d demo) address(ctx context.Context, name string) (string, bool) {
	var p struct {
		Status struct {
			PodIP      string
			Conditions []struct{ Type, Status string }
		}
	}
	if !d.getJSON(ctx, &p, "status", name) {
		return "", false
	}
	for _, c := range p.Status.Conditions {
		if c.Type == "Ready" && c.Status == "True" {
			return p.Status.PodIP, p.Status.PodIP != ""
		}
	}
	return "", false
}

// isUpdated reports whether a SidecarSet's only pod is updated and ready.
func (d demo) isUpdated(ctx context.Context, name string) bool {
	var s struct{ Pods []struct{ State string } }
	return d.getJSON(ctx, &s, "sidecarsets", name) && len(s.Pods) == 1 && s.Pods[0].State == "Updated"
}
