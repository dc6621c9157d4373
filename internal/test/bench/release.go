package main

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"nodelet.dev/nodelet/internal/test/testenv"
)

const (
	// releaseSpacing keeps the releases from competing for the CPU while they start containers.
	releaseSpacing = 15 * time.Second
	// releaseMargin is how long a client runs before and after a rollout. It covers the removal of the surge pod.
	releaseMargin = 4 * time.Second
)

// goodRelease is an application whose versions all work.
type goodRelease struct {
	application
	startSeconds int    // until the server listens
	onSIGTERM    string // a shell command; "" ignores the signal
}

func goodReleases() (releases []goodRelease) {
	withClaim := func(key, title string) application {
		return application{key: key, title: title, kind: "StatefulSet", spec: dataClaim, server: dataMount}
	}
	for _, unprobed := range []goodRelease{
		{key: "Stateless", title: "stateless", kind: "Deployment", startSeconds: 20, onSIGTERM: "exit 0"},
		{application: withClaim("Obeys", "claim, obeys SIGTERM"), startSeconds: 5, onSIGTERM: "exit 0"},
		{application: withClaim("Ignores", "claim, ignores SIGTERM"), startSeconds: 5},
	} {
		probed := unprobed
		probed.key += "Probed"
		probed.title += ", probe"
		probed.server += serverProbe
		releases = append(releases, probed, unprobed)
	}
	for _, p := range []struct {
		key, title, probe string
		startSeconds      int
	}{
		{"Exec", "exec probe", execProbe, 1},
		{"Startup", "startup probe", startupProbe, 5},
		{"Late", "probe, starts after its period", serverProbe, 11},
	} {
		a := withClaim(p.key, "claim, "+p.title)
		a.server += p.probe
		releases = append(releases, goodRelease{application: a, startSeconds: p.startSeconds, onSIGTERM: "exit 0"})
	}
	return releases
}

// script returns the server. It writes to /etc/startup when it began and when it listened; httpd detaches once it listens.
func (g goodRelease) script() string {
	return fmt.Sprintf("read began _ </proc/uptime; trap '%s' TERM; sleep %d; httpd -p 8080 -h /etc; "+
		"read listened _ </proc/uptime; echo $began $listened >/etc/startup; sleep infinity & wait", g.onSIGTERM, g.startSeconds)
}

// release measures what a good release costs the clients of each kind of server.
func (b *bench) release(ctx context.Context) error {
	releases := goodReleases()
	var applications []application
	for i, g := range releases {
		if err := b.agent.write(g.name(), g.manifest(testenv.BusyboxImage, g.script(), serviceIPOf(i))); err != nil {
			return err
		}
		applications = append(applications, g.application)
	}
	if err := b.awaitFirstVersions(ctx, applications); err != nil {
		return err
	}
	seen := make([]traffic, len(releases))
	all, allCtx := errgroup.WithContext(ctx)
	for i, g := range releases {
		all.Go(func() (err error) {
			if err := sleep(allCtx, time.Duration(i)*releaseSpacing); err != nil {
				return err
			}
			request := getFile(serviceIPOf(i), "version", requestTimeout)
			seen[i], err = trafficDuring(allCtx, request, func() error { return b.rollOut(allCtx, g, serviceIPOf(i)) })
			return err
		})
	}
	if err := all.Wait(); err != nil {
		return err
	}
	for i, g := range releases {
		startup, err := reportedTime(ctx, serviceIPOf(i), "startup")
		if err != nil {
			return fmt.Errorf("%s: cannot read the start time: %w", g.title, err)
		}
		b.recordRelease(g, seen[i], startup)
	}
	return b.clear(ctx)
}

// rollOut gives an application its second version, with releaseMargin on both sides.
func (b *bench) rollOut(ctx context.Context, g goodRelease, serviceIP string) error {
	if err := sleep(ctx, releaseMargin); err != nil {
		return err
	}
	if err := b.agent.write(g.name(), g.manifest(upgradeImageNames()[0], g.script(), serviceIP)); err != nil {
		return err
	}
	if err := b.awaitVersion(ctx, g.application, serviceIP, "2"); err != nil {
		return err
	}
	return sleep(ctx, releaseMargin)
}

// reportedTime returns the time between two values of /proc/uptime that a server has written to a file in its /etc.
func reportedTime(ctx context.Context, serviceIP, file string) (time.Duration, error) {
	answer, err := getFile(serviceIP, file, requestTimeout)(ctx)
	if err != nil {
		return 0, err
	}
	var began, ended float64
	_, err = fmt.Sscan(answer, &began, &ended)
	return time.Duration((ended - began) * float64(time.Second)), err
}

func (b *bench) recordRelease(g goodRelease, seen traffic, startup time.Duration) {
	key, title, subject := "Release"+g.key, "good release ("+g.title+")", b.agent.subject
	seen.record(b.results, subject, key, title)
	b.results.addDuration(metric{key: key + "Start", title: title + ", own start time", unit: unitTime}, subject, startup)
}
