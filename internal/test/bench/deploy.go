package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"nodelet.dev/nodelet/internal/test/testenv"
)

// Each round of the stage application deploys this many applications. The first fills caches and is not timed, and the last ones are cold.
const (
	deployedApplications = 10
	coldApplications     = 3
)

func readyMetric() metric {
	return metric{key: "Application", title: "application: apply to pod ready", unit: unitTime}
}

func coldMetric() metric {
	return metric{key: "ApplicationCold", title: "cold application: apply to pod ready", unit: unitTime}
}

func daemonMemoryMetrics() (resident, anonymous metric) {
	title := fmt.Sprintf(" memory of the daemons, %d applications", deployedApplications)
	return metric{key: "ApplicationResident", title: "resident" + title, unit: unitBytes},
		metric{key: "ApplicationAnonymous", title: "anonymous" + title, unit: unitBytes}
}

func applicationMetrics() []metric {
	resident, anonymous := daemonMemoryMetrics()
	return []metric{readyMetric(), coldMetric(), resident, anonymous}
}

// platform is everything above containerd that turns an applied manifest into a pod.
type platform struct {
	*bench
	subject      string
	api          podAPI
	apply        func(ctx context.Context, file string) error
	controlPlane []int // process IDs
}

// deployApplications is the stage application. Each subject gets a new agent, so that no other stage affects its memory.
func deployApplications(ctx context.Context, o options, dir string, r *results) error {
	subjects := append([]string{subjectNodelet}, o.baselineSubjects()...)
	if o.kubelet != "" {
		subjects = append(subjects, subjectKubernetes, subjectClusterNode)
	}
	clusterAgents := map[string]string{subjectKubernetes: subjectKubelet, subjectClusterNode: subjectNodelet}
	return takeTurns(o.rounds, subjects, func(subject string, round int) error {
		fmt.Fprintf(os.Stderr, "round %d: %s: application\n", round+1, subject)
		p := &platform{bench: &bench{o: o, results: r}, subject: subject}
		agent, measure := subject, p.measureStandalone
		if clusterAgent, ok := clusterAgents[subject]; ok {
			agent, measure = clusterAgent, p.measureCluster
		}
		err := p.onNewContainerd(ctx, agent, filepath.Join(dir, fmt.Sprint(subject, round)), func() error { return measure(ctx) })
		if err != nil {
			return fmt.Errorf("application: %s: %w", subject, err)
		}
		return nil
	})
}

func (p *platform) measureStandalone(ctx context.Context) (err error) {
	if p.api, err = p.agent.podAPI(ctx); err != nil {
		return err
	}
	p.apply = func(ctx context.Context, file string) error {
		_, err := p.agent.command(ctx, "apply", "-f", file,
			"--config", p.agent.path("config.yaml"), "--static-pod-path", p.agent.path("manifests"))
		return err
	}
	if err := p.measure(ctx); err != nil {
		return err
	}
	return p.clear(ctx)
}

func (p *platform) measureCluster(ctx context.Context) error {
	return p.inCluster(ctx, func(plane testCluster) error {
		kubeconfig, err := os.ReadFile(plane.Admin())
		if err != nil {
			return err
		}
		if p.api, err = newPodAPI(kubeconfig); err != nil {
			return err
		}
		p.apply = func(ctx context.Context, file string) error { return plane.kubectl(ctx, "", "apply", "-f", file) }
		p.controlPlane = plane.PIDs()
		return p.measure(ctx)
	})
}

// measure deploys the applications one at a time, and then records the memory.
func (p *platform) measure(ctx context.Context) (err error) {
	registry, err := testenv.NewRegistry(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, registry.Close()) }()
	names := numbered("app", deployedApplications)
	if _, err := p.deploy(ctx, names[0], newTypicalPod()); err != nil {
		return err
	}
	// A kubelet that has run for less than one probe period delays a first probe by a random part of that period.
	if err := sleep(ctx, probePeriod*time.Second); err != nil {
		return err
	}
	for i := 1; i < len(names); i++ {
		m, pod := readyMetric(), newTypicalPod()
		if i >= len(names)-coldApplications {
			m = coldMetric()
			if pod, err = newColdPod(ctx, registry, names[i]); err != nil {
				return err
			}
		}
		took, err := p.deploy(ctx, names[i], pod)
		if err != nil {
			return err
		}
		p.results.addDuration(m, p.subject, took)
	}
	return p.recordMemory(ctx)
}

// deploy returns the time from the start of the apply command until the application's pod is ready.
func (p *platform) deploy(ctx context.Context, name string, pod typicalPod) (time.Duration, error) {
	file := p.agent.path(name + ".yaml")
	if err := errors.Join(os.WriteFile(file, []byte(deploymentManifest(name, pod)), 0o600), pauseBeforeSample(ctx)); err != nil {
		return 0, err
	}
	return p.api.timeUntilReady(ctx, "app="+name, func() error { return p.apply(ctx, file) })
}

// recordMemory records the memory of the agent and the control plane. Every subject has the same containerd and shims.
func (p *platform) recordMemory(ctx context.Context) error {
	if err := sleep(ctx, settleTime); err != nil {
		return err
	}
	var residentSum, anonymousSum float64
	for _, pid := range append(p.agentPIDs(), p.controlPlane...) {
		resident, anonymous, err := memory(pid)
		if err != nil {
			return err
		}
		residentSum, anonymousSum = residentSum+resident, anonymousSum+anonymous
	}
	resident, anonymous := daemonMemoryMetrics()
	p.results.add(resident, p.subject, residentSum)
	p.results.add(anonymous, p.subject, anonymousSum)
	return nil
}

// writeApplications writes the results of the stage application.
func (r *results) writeApplications(w io.Writer) {
	header := "\n| measure | nodelet | Kubernetes | Kubernetes with nodelet | nodelet / Kubernetes | with nodelet / Kubernetes |\n" +
		"|---|---|---|---|---|---|\n"
	for _, m := range applicationMetrics() {
		v := r.values[m.key]
		if ours, kubernetes, mixed := v[subjectNodelet], v[subjectKubernetes], v[subjectClusterNode]; len(ours) > 0 {
			fmt.Fprintf(w, "%s| %s | %s | %s | %s | %s | %s |\n",
				header, m.title, m.text(ours), m.text(kubernetes), m.text(mixed), ratio(ours, kubernetes), ratio(mixed, kubernetes))
			header = ""
		}
	}
}
