package main

import (
	"context"
	"fmt"

	"nodelet.dev/nodelet/internal/test/testenv"
)

// A cold application waits this long for each of its two images, and for its init container.
const coldSeconds = 2

// deploymentManifest returns an application as charts write it: a ConfigMap, a Secret, a Service, and a Deployment whose pod serves
// the ConfigMap and has an HTTP readiness probe.
func deploymentManifest(name string, p typicalPod) string {
	p.program = fmt.Sprint("httpd -f -h /config -p ", servicePort)
	p.main = fmt.Sprintf("envFrom: [{secretRef: {name: %s}}], readinessProbe: {httpGet: {port: %d}}", name, servicePort)
	p.mounts, p.volumes = "{name: config, mountPath: /config}", fmt.Sprintf("{name: config, configMap: {name: %s}}", name)
	return fmt.Sprintf(`apiVersion: v1
kind: ConfigMap
metadata: %[2]s
data: {index.html: hello}
---
apiVersion: v1
kind: Secret
metadata: %[2]s
stringData: {PASSWORD: secret}
---
apiVersion: v1
kind: Service
metadata: %[2]s
spec: {selector: {app: %[1]s}, ports: [{port: %[3]d}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: %[2]s
spec:
  selector: {matchLabels: {app: %[1]s}}
  template:
    metadata: {labels: {app: %[1]s}}
    spec: %[4]s
`, name, "{name: "+name+", namespace: bench}", servicePort, p.spec())
}

// newColdPod returns a pod with a slow init container, and pushes two images for it that the node does not have.
func newColdPod(ctx context.Context, registry *testenv.Registry, name string) (p typicalPod, err error) {
	p = newTypicalPod()
	p.initScript = fmt.Sprint("sleep ", coldSeconds)
	if p.initImage, err = pushSlowImage(ctx, registry, name+"-init"); err != nil {
		return p, err
	}
	p.image, err = pushSlowImage(ctx, registry, name+"-main")
	return p, err
}

// pushSlowImage pushes an image whose download takes [coldSeconds]. It limits the rate, because a delay for each request would add up
// differently with the order in which a runtime fetches blobs. The node already has the image's BusyBox layer.
func pushSlowImage(ctx context.Context, registry *testenv.Registry, repository string) (string, error) {
	const bytesPerSecond = 32 << 10
	image, err := testenv.LargeImage(ctx, repository, coldSeconds*bytesPerSecond)
	if err != nil {
		return "", err
	}
	registry.Throttle(repository, bytesPerSecond)
	return registry.Push(ctx, repository+":1", image)
}
