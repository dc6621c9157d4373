package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"nodelet.dev/nodelet/internal/test/testenv"
)

// crashingServer exits at once with any image except [testenv.BusyboxImage].
const crashingServer = "grep -qx 1 /etc/version || exit 1; trap 'exit 0' TERM; httpd -f -p 8080 -h /etc & wait"

func crashingReleases() []application {
	return []application{
		{key: "Surge", title: "Deployment", kind: "Deployment", server: serverProbe},
		{key: "Unprobed", title: "Deployment without a probe", kind: "Deployment"},
		{key: "Recreate", title: "Recreate Deployment", kind: "Deployment", spec: "strategy: {type: Recreate}", server: serverProbe},
		{key: "Stateful", title: "StatefulSet with a claim", kind: "StatefulSet", spec: dataClaim, server: serverProbe + dataMount},
		{key: "Daemon", title: "DaemonSet", kind: "DaemonSet", server: serverProbe},
		{key: "Sidecar", title: "cold sidecar", kind: "Deployment", server: serverProbe, sidecar: true},
	}
}

// rollbackWatch covers both retries of a release.
const rollbackWatch = 12 * time.Minute

// rollback measures what a crashing release costs the clients of each kind of application. They run side by side.
func (b *bench) rollback(ctx context.Context) error {
	releases := crashingReleases()
	for i, c := range releases {
		if err := b.agent.write(c.name(), c.manifest(testenv.BusyboxImage, crashingServer, serviceIPOf(i))); err != nil {
			return err
		}
	}
	if err := b.awaitFirstVersions(ctx, releases); err != nil {
		return err
	}
	var clients []*testenv.CountingClient
	for i := range releases {
		// The timeout is below TCP's first retransmission, so a dropped connection attempt counts as a failure.
		request := getFile(serviceIPOf(i), "version", 900*time.Millisecond)
		clients = append(clients, testenv.StartCountingClient(ctx, request))
		defer clients[i].Stop()
	}
	for i, c := range releases {
		if err := b.agent.write(c.name(), c.manifest(upgradeImageNames()[0], crashingServer, serviceIPOf(i))); err != nil {
			return err
		}
	}
	if err := sleep(ctx, rollbackWatch); err != nil {
		return err
	}
	for i, c := range releases {
		counts := clients[i].Stop()
		out, err := b.agent.command(ctx, "status", "-n", "bench", c.resource())
		if err != nil {
			return fmt.Errorf("%s: %w", c.title, err)
		}
		if status := string(out); !strings.Contains(status, "no retry is left") && !strings.Contains(status, "the surge pod keeps trying") {
			return fmt.Errorf("%s has not had all its tries:\n%s", c.title, status)
		}
		if counts.FirstError != nil {
			fmt.Fprintf(os.Stderr, "crashing %s: the first request failed %v\n", c.title, counts.FirstError)
		}
		key, title, subject := "Rollback"+c.key, "crashing "+c.title, b.agent.subject
		b.results.add(metric{key: key + "Served", title: title + ", served", unit: unitRequests}, subject, float64(counts.Answers["1"]))
		b.results.add(metric{key: key + "Failed", title: title + ", failed", unit: unitRequests}, subject, float64(counts.Failed))
		b.results.addDuration(metric{key: key + "Outage", title: title + ", outage", unit: unitTime}, subject, counts.Outage)
	}
	return b.clear(ctx)
}
