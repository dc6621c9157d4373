package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/test/testenv"
)

const (
	// settleTime covers the deferred writes after a start, and the first checks of the new pods.
	settleTime     = 30 * time.Second
	statusRequests = 50
)

// growth measures what it costs to watch many applications, at a base size and at ten times that size. It uses containerd, because
// the checks of listeners, rules and the pod network skip the pods of an in-memory runtime. Each version gets a machine, and the
// machines of one size run at the same time, so that other load affects all versions alike.
func growth(ctx context.Context, o options, dir string, r *results) error {
	subjects := append([]string{subjectNodelet}, o.baselineSubjects()...)
	for _, size := range []struct {
		column       string
		applications int
	}{{subjectBaseSize, o.applications}, {subjectTenfold, 10 * o.applications}} {
		fmt.Fprintf(os.Stderr, "growth: %d applications\n", size.applications)
		samples := make([][]sample, len(subjects))
		all, allCtx := errgroup.WithContext(ctx)
		for i, subject := range subjects {
			name := fmt.Sprintf("%d-%d", size.applications, i)
			m := machine{
				Dir: filepath.Join(dir, name), Cgroup: fmt.Sprintf("/bench%d-%s", os.Getpid(), name), Subject: subject, Applications: size.applications,
			}
			all.Go(func() (err error) {
				samples[i], err = m.boot(allCtx)
				return err
			})
		}
		if err := all.Wait(); err != nil {
			return fmt.Errorf("growth: with %d applications: %w", size.applications, err)
		}
		for i, subject := range subjects {
			for _, s := range samples[i] {
				title := fmt.Sprintf("CPU time of the agent for %s with %d applications", s.Title, size.applications)
				r.add(metric{key: fmt.Sprint(s.Key, size.applications), title: title, unit: s.Unit}, subject, s.Value)
				title = fmt.Sprintf("%s with %d or %d applications (%s)", s.Title, o.applications, 10*o.applications, subject)
				r.add(metric{key: s.Key + "/" + subject, title: title, unit: s.Unit}, size.column, s.Value)
			}
		}
	}
	return nil
}

// measureApplications is the program of a machine in the stage growth.
func measureApplications(ctx context.Context, o options, m machine, r *results) error {
	node, err := startApplications(ctx, o, m)
	if err != nil {
		return err
	}
	a := node.agent
	if err := sleep(ctx, settleTime); err != nil {
		return err
	}
	watch := time.Duration(o.idle) * time.Second
	spent, err := cpuDuring(a.pid(), func() error { return sleep(ctx, watch) })
	if err != nil {
		return err
	}
	r.add(metric{key: "GrowthIdle", title: "an idle minute", unit: unitTime}, m.Subject, float64(spent)/watch.Minutes())
	for range statusRequests {
		spent, err := cpuDuring(a.pid(), func() error { _, err := a.command(ctx, "status"); return err })
		if err != nil {
			return fmt.Errorf("cannot run nodelet status: %w", err)
		}
		r.addDuration(metric{key: "GrowthStatus", title: "one nodelet status", unit: unitTime}, m.Subject, spent)
	}
	status, err := a.status(ctx)
	if err == nil && len(status.ActiveProblems) > 0 { // a problem causes more checks
		return fmt.Errorf("%s has a problem, so its node was not idle: %+v", m.Subject, status.ActiveProblems[0])
	}
	return err
}

// startApplications starts containerd and the agent, and waits until the applications are available. Each application is a file
// with a Deployment and a Service. The end of the machine stops everything.
func startApplications(ctx context.Context, o options, m machine) (*nodeletOrchestrator, error) {
	runtime, err := testenv.Start(ctx, testenv.Options{Dir: m.path("c"), Flavor: testenv.Flavor(o.flavor)})
	if err != nil {
		return nil, err
	}
	if err := runtime.Reconfigure(ctx, *tunedSettings(m.Dir)); err != nil { // otherwise hundreds of idle shims saturate the machine
		return nil, err
	}
	if baseline := o.baselines[m.Subject]; baseline != "" {
		o.nodelet = baseline
	}
	node := &nodeletOrchestrator{machine: m, o: o}
	if _, err := node.start(ctx, runtime); err != nil {
		return nil, err
	}
	for _, name := range numbered("app", m.Applications) {
		text := application{key: name, kind: "Deployment"}.manifest(testenv.BusyboxImage, serverScript(name), "null")
		if err := node.agent.write(name, text); err != nil {
			return nil, err
		}
	}
	return node, node.agent.awaitAvailable(ctx, m.Applications)
}

// awaitAvailable waits until the agent has n workloads, and all are available.
func (a *agent) awaitAvailable(ctx context.Context, n int) error {
	return a.await(ctx, time.Second, func() (bool, error) {
		status, _ := a.status(ctx) // the agent may not listen yet
		isStarting := func(w agentapi.WorkloadState) bool { return w.Status.Reason != apps.ReasonAvailable }
		return len(status.Workloads) == n && !slices.ContainsFunc(status.Workloads, isStarting), nil
	})
}

func (a *agent) status(ctx context.Context) (status agentapi.Status, err error) {
	err = a.get(ctx, "/status", func(r io.Reader) error { return json.NewDecoder(r).Decode(&status) })
	return status, err
}
