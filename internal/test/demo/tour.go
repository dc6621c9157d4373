package main

import (
	"context"
	"embed"
	"fmt"
	"io/fs"
	"os"
	"strings"
)

// tourDir is the working directory of the tour's commands, below the demo's directory.
const tourDir = "tour"

//go:embed manifests
var manifests embed.FS

// runTour runs the chapters of the tour, which are the same on both runtimes.
func (d demo) runTour(ctx context.Context) error {
	files, err := fs.Sub(manifests, "manifests")
	if err == nil {
		err = os.CopyFS(d.path(tourDir), files)
	}
	if err != nil {
		return fmt.Errorf("cannot write the tour's manifests: %w", err)
	}
	t := d.newTerminal()
	t.set(ctx, d.exportLine())
	t.set(ctx, "cd "+d.path(tourDir))
	t.startServer(ctx)
	t.swapImage(ctx)
	t.injectSidecar(ctx)
	t.hotUpgrade(ctx)
	t.rollBack(ctx)
	return t.err
}

func (t *terminal) startServer(ctx context.Context) {
	t.say("1/5 Start a server from an ordinary Kubernetes manifest.")
	t.run(ctx, "cat web.yaml")
	t.run(ctx, "nodelet apply -f web.yaml --wait")
	pods := t.pods(ctx)
	t.run(ctx, "nodelet status web-0")
	t.check(pods.run("server", "demo.local/web:1"), "all three pods are ready")
	t.requestPage(ctx, "web-0", 1)
}

func (t *terminal) swapImage(ctx context.Context) {
	t.say("2/5 Swap the image in place. nodelet replaces only the container, in one pod at a time.")
	before := t.pods(ctx)
	t.run(ctx, "sed -i s/web:1/web:2/ web.yaml")
	t.run(ctx, "nodelet apply -f web.yaml --wait")
	after := t.pods(ctx)
	t.run(ctx, "nodelet status web-0")
	t.check(after.run("server", "demo.local/web:2"), "all three pods run the new image")
	t.check(after.keptIdentity(&before), "each pod has kept its UID and its address, such as %s", before[0].Status.PodIP)
	t.requestPage(ctx, "web-0", 2)
}

func (t *terminal) injectSidecar(ctx context.Context) {
	t.say("3/5 Inject a sidecar into the running pods. For hot upgrades it gets two containers: one works, and the other is idle.")
	before := t.pods(ctx)
	t.run(ctx, "cat monitor.yaml")
	t.run(ctx, "nodelet apply -f monitor.yaml --wait")
	after := t.pods(ctx)
	t.run(ctx, "nodelet status web-0")
	t.check(after.run("monitor-1", "demo.local/monitor:1") && after.run("monitor-2", "demo.local/idle:1"), "each pod has the sidecar")
	t.check(after.restartedServers(&before) == 0, "no server was restarted")
	t.readMonitor(ctx, 1)
}

func (t *terminal) hotUpgrade(ctx context.Context) {
	t.say("4/5 Hot-upgrade the sidecar. The new version starts in the idle container before the old version stops.")
	before := t.pods(ctx)
	t.run(ctx, "sed -i s/monitor:1/monitor:2/ monitor.yaml")
	t.run(ctx, "nodelet apply -f monitor.yaml --wait")
	after := t.pods(ctx)
	t.run(ctx, "nodelet status web-0")
	t.check(after.run("monitor-1", "demo.local/idle:1") && after.run("monitor-2", "demo.local/monitor:2"), "the containers have changed roles")
	t.check(after.overlapped("monitor-2", "monitor-1"), "in each pod, version 2 started before version 1 stopped")
	t.check(after.restartedServers(&before) == 0, "no server was restarted")
	t.readMonitor(ctx, 2)
}

func (t *terminal) rollBack(ctx context.Context) {
	t.say("5/5 Release a version that crashes. nodelet tries it in one pod, and rolls that pod back.")
	before := t.pods(ctx)
	t.run(ctx, "sed -i s/web:2/web:3/ web.yaml")
	output := t.runWithExitCode(ctx, "nodelet apply -f web.yaml --wait", 1)
	t.check(strings.Contains(output, "failed: RolledBack") && strings.Contains(output, "\n  serving  "),
		"apply has reported the rollback and what serves, and exited with 1")
	after := t.pods(ctx)
	t.run(ctx, "nodelet status deployment/web")
	t.check(after.run("server", "demo.local/web:2"), "all three pods are ready with the previous image")
	t.check(after.restartedServers(&before) == 1, "only one pod got the bad release")
	for i := range after {
		t.requestPage(ctx, after[i].Name, 2)
	}

	t.say("A rollback does not edit your manifest, and nodelet would try the release twice more. So revert it.")
	t.run(ctx, "sed -i s/web:3/web:2/ web.yaml")
	t.run(ctx, "nodelet apply -f web.yaml --wait")
	reverted := t.pods(ctx)
	t.run(ctx, "nodelet status")
	t.check(reverted.run("server", "demo.local/web:2") && reverted.restartedServers(&after) == 0, "the revert has restarted no server")
}

func (t *terminal) requestPage(ctx context.Context, pod string, version int) {
	output := t.run(ctx, fmt.Sprintf("nodelet exec %s -c server -- wget -qO- %s", pod, pageURL))
	t.check(output == page(version)+"\n", "version %d serves", version)
}

func (t *terminal) readMonitor(ctx context.Context, version int) {
	want := fmt.Sprintf("monitor %d sees: %s\n", version, page(2))
	t.await(ctx, want, "logs", "web-0", "-c", "monitor")
	output := t.run(ctx, "nodelet logs web-0 -c monitor --tail 3")
	t.check(strings.Contains(output, want), "version %d of the sidecar reaches the server", version)
}
