package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"nodelet.dev/nodelet/internal/network"
)

const (
	subjectPolicies = "nodelet-policies"
	// policyRounds is how often the machine gets its policies and loses them again.
	policyRounds = 15
)

// networkPolicies measures the start of a pod and a change of a policy, beside 10 and 100 pods that each have a policy.
func networkPolicies(ctx context.Context, _ options, dir string, r *results) error {
	for _, size := range []int{10, 100} {
		fmt.Fprintf(os.Stderr, "policies: %d pods\n", size)
		m := machine{
			Dir: fmt.Sprint(dir, "/", size), Cgroup: fmt.Sprintf("/bench%d-policies", os.Getpid()), Subject: subjectNodelet,
			Applications: size, Policies: true,
		}
		samples, err := m.boot(ctx)
		if err != nil {
			return fmt.Errorf("policies: with %d pods: %w", size, err)
		}
		for _, s := range samples {
			key, subject, _ := strings.Cut(s.Key, "/")
			r.add(metric{key: fmt.Sprint(key, size), title: fmt.Sprintf("%s, with %d pods", s.Title, size), unit: s.Unit}, subject, s.Value)
		}
	}
	return nil
}

// measurePolicies is the program of a machine in the stage policies. It alternates between starts without and with policies.
func measurePolicies(ctx context.Context, o options, m machine, r *results) error {
	node, err := startApplications(ctx, o, m)
	if err != nil {
		return err
	}
	a := node.agent
	conn, err := node.runtime.Dial() // the end of the machine closes it
	if err != nil {
		return err
	}
	cri, err := newDirectClient(conn, m.path("raw"), false)
	if err != nil {
		return err
	}
	record := func(key, title string, measure func() (time.Duration, error)) {
		if err == nil {
			time.Sleep(time.Second) // for the previous step's work
			var took time.Duration
			took, err = measure()
			r.addDuration(metric{key: key, title: title, unit: unitTime}, m.Subject, took)
		}
	}
	start := func() (time.Duration, error) { return timeStart(ctx, a, cri) }
	change := func(port int) func() (time.Duration, error) {
		return func() (time.Duration, error) { return timeRules(ctx, a, namespacePolicy(port)) }
	}
	for range policyRounds {
		record("PolicyStart/"+subjectNodelet, startMetric().title, start)
		if err == nil {
			err = a.write("policies", applicationPolicies(m.Applications))
		}
		record("PolicyAdd/"+subjectPolicies, "a policy added to rules changed", change(80))
		record("PolicyStart/"+subjectPolicies, startMetric().title, start)
		record("PolicyEdit/"+subjectPolicies, "a policy edited to rules changed", change(81))
		for _, file := range []string{"policies.yaml", "policy.yaml"} {
			if err == nil {
				err = os.Remove(a.path("manifests", file))
			}
		}
	}
	return err
}

// applicationPolicies gives each application a policy like that of a chart. The starting pod is a peer in each.
func applicationPolicies(n int) string {
	var text strings.Builder
	for _, name := range numbered("app", n) {
		fmt.Fprintf(&text, `---
{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: %s, namespace: bench},
  spec: {podSelector: {matchLabels: {app: %[1]s}}, ingress: [{from: [{podSelector: {}}], ports: [{port: 8080}]}], egress: [{}]}}
`, name)
	}
	return text.String()
}

func namespacePolicy(port int) string {
	return fmt.Sprintf("{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: all, namespace: bench}, "+
		"spec: {ingress: [{ports: [{port: %d}]}]}}", port)
}

// timeRules writes a policy, and waits for the next transaction of nftables.
func timeRules(ctx context.Context, a *agent, policy string) (time.Duration, error) {
	before, err := network.Generation()
	began := time.Now()
	if err == nil {
		err = a.write("policy", policy)
	}
	if err == nil {
		err = a.await(ctx, pollFine, func() (bool, error) {
			now, err := network.Generation()
			return now != before, err
		})
	}
	return time.Since(began), err
}

// timeStart starts a pod, and removes it again.
func timeStart(ctx context.Context, a *agent, cri *rawCRIClient) (time.Duration, error) {
	const name = "starting"
	began, err := a.apply(name)
	if err != nil {
		return 0, err
	}
	var at time.Time
	err = a.await(ctx, 5*pollCoarse, func() (bool, error) {
		at, _ = cri.startTime(ctx, name) // it fails until the container exists
		return at.After(began), nil
	})
	if err == nil {
		err = os.Remove(a.path("manifests", name+".yaml"))
	}
	if err == nil {
		err = a.await(ctx, pollCoarse, func() (bool, error) {
			list, err := cri.containerStatuses(ctx, name)
			return len(list) == 0, err
		})
	}
	return at.Sub(began), err
}
