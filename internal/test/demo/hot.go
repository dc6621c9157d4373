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

// hot upgrades a server under a client in a closed loop, hot and then cold, and prints
// what the client met.
func (d demo) hot(ctx context.Context) (err error) {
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
		return fmt.Errorf("cannot make the manifest directory: %w", err)
	}
	if err := d.agent(ctx, runtime.Endpoint()); err != nil {
		return err
	}
	var rows []row
	for _, kind := range []string{"HotUpgrade", "ColdUpgrade"} {
		row, err := d.upgradeUnderLoad(ctx, kind)
		if err != nil {
			return err
		}
		rows = append(rows, row)
	}
	fmt.Printf("\n%-12s %9s %10s %8s %15s %15s\n", "", "upgrades", "requests", "failed", "longest pause", "per upgrade")
	for _, r := range rows {
		fmt.Printf("%-12s %9d %10d %8d %15s %15s\n", r.kind, upgrades, r.met.Answered, r.met.Failed, r.met.Longest.Round(100*time.Microsecond),
			r.each.Round(time.Millisecond))
	}
	fmt.Println()
	if hot := rows[0].met; hot.Failed > 0 {
		return fmt.Errorf("the client met %d failed requests while the server was upgraded hot: %w", hot.Failed, hot.Failure)
	}
	return nil
}

// importServers puts two versions of the server on the runtime, and the empty one.
func (d demo) importServers(ctx context.Context, runtime *testenv.Containerd) error {
	say("building the server for two slots")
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
	fresh := d.path("manifest.new")
	if err := os.WriteFile(fresh, []byte(text), 0o600); err != nil {
		return fmt.Errorf("cannot write a manifest: %w", err)
	}
	return os.Rename(fresh, d.path("manifests", name+".yaml"))
}

// set is the SidecarSet that puts the server into the pods of one kind.
func set(kind, version string) string {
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

// row is what a client met while the server of one kind was upgraded.
type row struct {
	kind string
	met  testenv.Met
	each time.Duration // how long an upgrade took in the middle
}

// upgradeUnderLoad upgrades the server of one pod again and again while a client asks.
func (d demo) upgradeUnderLoad(ctx context.Context, kind string) (row, error) {
	r := row{kind: kind}
	name := strings.ToLower(kind)
	if err := errors.Join(d.write(name, set(kind, "a")), d.write("pod-"+name, application(kind))); err != nil {
		return r, err
	}
	var address string
	err := wait(ctx, func() bool {
		var found bool
		address, found = d.address(ctx, name)
		return found && d.isUpdated(ctx, name)
	})
	if err != nil {
		return r, fmt.Errorf("the pod %s does not come up: %w; see %s", name, err, d.path("nodelet.log"))
	}
	say("%s: %d upgrades under a client in a closed loop", kind, upgrades)
	asking, stop := context.WithCancel(ctx)
	var client testenv.Client
	var running sync.WaitGroup
	running.Go(func() { client.Run(asking, address+":8080") })
	defer running.Wait()
	defer stop()
	began := time.Now()
	for i := range upgrades {
		version := []string{"b", "a"}[i%2]
		if err := d.write(name, set(kind, version)); err != nil {
			return r, err
		}
		err := wait(ctx, func() bool {
			return strings.HasPrefix(client.Met().Last, "version "+version+",") && d.isUpdated(ctx, name)
		})
		if err != nil {
			return r, fmt.Errorf("upgrade %d does not end: %w; see %s", i+1, err, d.path("nodelet.log"))
		}
	}
	r.each = time.Since(began) / upgrades
	stop()
	running.Wait()
	r.met = client.Met()
	return r, os.Remove(d.path("manifests", "pod-"+name+".yaml"))
}

// wait polls until something holds.
func wait(ctx context.Context, holds func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, upgradeWait)
	defer cancel()
	for !holds() {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(20 * time.Millisecond):
		}
	}
	return nil
}

// show asks nodelet for something in JSON.
func (d demo) show(ctx context.Context, into any, args ...string) bool {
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
	if !d.show(ctx, &p, "status", name) {
		return "", false
	}
	for _, c := range p.Status.Conditions {
		if c.Type == "Ready" && c.Status == "True" {
			return p.Status.PodIP, p.Status.PodIP != ""
		}
	}
	return "", false
}

// isUpdated reports whether the pod of a set has its newest version, and is ready.
func (d demo) isUpdated(ctx context.Context, name string) bool {
	var s struct{ Pods []struct{ State string } }
	return d.show(ctx, &s, "sidecarsets", name) && len(s.Pods) == 1 && s.Pods[0].State == "Updated"
}
