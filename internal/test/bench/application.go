package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"nodelet.dev/nodelet/internal/test/testenv"
)

// application has one pod and a Service. It sets no deadline or probe interval.
type application struct {
	key, title string
	kind       string
	metadata   string // more fields of the workload's metadata
	spec       string // one more line of the workload's spec
	server     string // more fields of the server container
	sidecar    bool   // whether a SidecarSet injects the server
}

// Parts of an [application].
const (
	serverProbe  = "readinessProbe: {httpGet: {port: 8080, path: /version}},"
	execProbe    = "readinessProbe: {exec: {command: [wget, -qO, /dev/null, 'http://127.0.0.1:8080/version']}},"
	startupProbe = "startupProbe: {httpGet: {port: 8080, path: /version}},"
	dataMount    = "volumeMounts: [{name: data, mountPath: /data}],"
	dataClaim    = "volumeClaimTemplates: [{metadata: {name: data}, " +
		"spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}]"
)

func (a application) name() string { return strings.ToLower(a.key) }

// resource names the object that has the server, as nodelet's commands expect it.
func (a application) resource() string {
	if a.sidecar {
		return "sidecarset/" + a.name()
	}
	return strings.ToLower(a.kind) + "/" + a.name()
}

// manifest returns the application, whose server runs a shell script.
func (a application) manifest(image, script, serviceIP string) string {
	container := fmt.Sprintf("{name: server, image: %q, command: [sh, -c, %q], %s}", image, script, a.server)
	set := ""
	if a.sidecar {
		set = fmt.Sprintf(`---
apiVersion: apps.kruise.io/v1beta1
kind: SidecarSet
metadata: {name: %[1]s}
spec: {selector: {matchLabels: {app: %[1]s}}, containers: [%[2]s]}
`, a.name(), container)
		container = fmt.Sprintf(`{name: main, image: %q, command: [sh, -c, "trap 'exit 0' TERM; sleep infinity & wait"]}`, testenv.BusyboxImage)
	}
	return set + fmt.Sprintf(`---
apiVersion: apps/v1
kind: %[2]s
metadata: {name: %[1]s, namespace: bench, %[6]s}
spec:
  %[3]s
  selector: {matchLabels: {app: %[1]s}}
  template:
    metadata: {labels: {app: %[1]s}}
    spec: {containers: [%[4]s]}
---
apiVersion: v1
kind: Service
metadata: {name: %[1]s, namespace: bench}
spec: {clusterIP: %[5]s, selector: {app: %[1]s}, ports: [{port: 8080}]}
`, a.name(), a.kind, a.spec, container, serviceIP, a.metadata)
}

// serviceIPOf returns the ClusterIP for the application with an index.
func serviceIPOf(index int) string { return fmt.Sprint("10.96.0.", 100+index) }

// getFile returns a request for a file in the server's /etc.
func getFile(serviceIP, name string, timeout time.Duration) testenv.Request {
	return testenv.HTTPGet("http://"+serviceIP+":8080/"+name, timeout)
}

// awaitFirstVersions waits until new applications, which have the only pods of the node, serve. It sends no request before
// the pods are ready. A request that precedes the rules of its Service leaves a conntrack entry without NAT for two minutes, and a
// measured request that gets the same source port would be refused.
func (b *bench) awaitFirstVersions(ctx context.Context, applications []application) error {
	if err := b.agent.awaitReady(ctx, len(applications)); err != nil {
		return err
	}
	for i, a := range applications {
		if err := b.awaitVersion(ctx, a, serviceIPOf(i), "1"); err != nil {
			return err
		}
	}
	return nil
}

// awaitVersion waits until an application serves a version of the image, and its rollout is complete.
func (b *bench) awaitVersion(ctx context.Context, a application, serviceIP, version string) error {
	request := getFile(serviceIP, "version", time.Second)
	serves := func() (bool, error) {
		answer, err := request(ctx)
		return err == nil && answer == version, nil
	}
	if err := b.agent.await(ctx, pollCoarse, serves); err != nil {
		return fmt.Errorf("%s: %w", a.title, err)
	}
	if out, err := b.agent.command(ctx, "rollout", "status", "-n", "bench", a.resource()); err != nil {
		return fmt.Errorf("%s: version %s is not available: %w: %s", a.title, version, err, out)
	}
	return nil
}

// sleep waits for a while, unless the benchmark is interrupted.
func sleep(ctx context.Context, while time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(while):
		return nil
	}
}
