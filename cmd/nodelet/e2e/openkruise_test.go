package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/controlplane"
)

const cloneSet = `
apiVersion: apps.kruise.io/v1alpha1
kind: SidecarSet
metadata: {name: mesh}
spec:
  selector: {matchLabels: {app: web}}
  containers:
  - {name: mesh, image: "nodelet.local/busybox:1", imagePullPolicy: IfNotPresent, command: [sleep, infinity]}
---
apiVersion: apps.kruise.io/v1alpha1
kind: CloneSet
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  updateStrategy: {type: InPlaceOnly}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - {name: main, image: "nodelet.local/busybox:1", imagePullPolicy: IfNotPresent, command: [sleep, infinity]}
`

// TestRealOpenKruise: OpenKruise changes images in pods that run. They are replaced in place, and it learns of it.
func TestRealOpenKruise(t *testing.T) {
	tools := controlplane.FindForTest(t, checkout)
	kruise, err := filepath.Abs(checkout + "/bin/tools/openkruise")
	require.NoError(t, err)
	manager := filepath.Join(kruise, "manager")
	if _, err := os.Stat(manager); err != nil {
		t.Skip("the controllers of OpenKruise are missing: run it with `make test-openkruise`")
	}
	if !inOwnNetwork(t) {
		return
	}
	all := joined(t, tools)
	all.startOpenKruise(manager, filepath.Join(kruise, "config", "default"))
	t.Run("images", func(t *testing.T) { testOpenKruise(all.in(t, "shop")) })
}

func testOpenKruise(u *user) {
	u.eventually("its webhooks answer", func() bool {
		cmd := u.command("apply", "-f", "-")
		cmd.Stdin = strings.NewReader(cloneSet)
		return cmd.Run() == nil
	})
	u.kubectl("wait", "--for=jsonpath={.status.readyReplicas}=2", "cloneset/web")
	u.kubectl("wait", "--for=jsonpath={.status.readyPods}=2", "sidecarset/mesh")
	pods := u.kubectl("get", "pods", "-o", "jsonpath={.items[*].metadata.uid}")

	image := func(resource, path string) {
		u.kubectl("patch", resource, "--type=json", `--patch=[{"op": "replace", "path": "`+path+`", "value": "nodelet.local/busybox:2"}]`)
	}
	image("cloneset/web", "/spec/template/spec/containers/0/image")
	u.kubectl("wait", "--for=jsonpath={.status.updatedReadyReplicas}=2", "cloneset/web")
	image("sidecarset/mesh", "/spec/containers/0/image")
	u.kubectl("wait", "--for=jsonpath={.status.updatedReadyPods}=2", "sidecarset/mesh")

	require.Equal(u.t, pods, u.kubectl("get", "pods", "-o", "jsonpath={.items[*].metadata.uid}"), "the pods are the same")
	require.Equal(u.t, "1 1 1 1", u.kubectl("get", "pods", "-o", "jsonpath={.items[*].status.containerStatuses[*].restartCount}"))
	require.Equal(u.t, strings.TrimSpace(strings.Repeat("nodelet.local/busybox:2 ", 4)),
		u.kubectl("get", "pods", "-o", "jsonpath={.items[*].status.containerStatuses[*].image}"))
}

// startOpenKruise installs OpenKruise, whose controllers run beside the control plane until the end of the test.
func (u *user) startOpenKruise(manager, config string) {
	u.t.Helper()
	all := u.plane.Kubectl(u.t.Context(), "apply", "--server-side", "-f", "-")
	all.Stdin = strings.NewReader(u.kubectl("kustomize", config))
	out, err := all.CombinedOutput()
	require.NoError(u.t, err, "%s", out)
	u.kubectl("delete", "--namespace=kruise-system", "deployments,daemonsets", "--all")

	log, err := os.Create(filepath.Join(u.plane.Dir, "openkruise.log"))
	require.NoError(u.t, err)
	// It outlives the context of the test: without its webhooks nothing of the test could be deleted.
	cmd := exec.Command(manager, "--enable-leader-election=false", "--enable-pprof=false", "--logtostderr=true")
	cmd.Env = append(os.Environ(), "KUBECONFIG="+u.plane.Admin(), "POD_NAMESPACE=kruise-system", "WEBHOOK_HOST="+u.plane.Address,
		"WEBHOOK_CERT_DIR="+filepath.Join(u.plane.Dir, "openkruise"))
	cmd.Stdout, cmd.Stderr = log, log
	require.NoError(u.t, cmd.Start())
	u.t.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have ended
		_ = cmd.Wait()
		_ = log.Close()
	})
}
