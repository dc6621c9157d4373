package e2e

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/controlplane"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// clientsVariable names the directory of k9s, stern and Prometheus.
const clientsVariable = "E2E_CLIENTS"

const podDiscovery = `
scrape_configs:
- job_name: pods
  scrape_interval: 1s
  kubernetes_sd_configs: [{role: pod, kubeconfig_file: kubeconfig}]
  relabel_configs:
  - {source_labels: [__meta_kubernetes_pod_container_port_name], regex: http, action: keep}
  - {source_labels: [__meta_kubernetes_pod_name], target_label: pod}
`

// TestInteropKubernetesClients: stern, Prometheus and k9s work against the agent alone, at its default address.
func TestInteropKubernetesClients(t *testing.T) {
	needs.Isolation(t)
	clients := os.Getenv(clientsVariable)
	if clients == "" {
		t.Skip("run it with make test-interop")
	}
	tools, err := controlplane.Find(repoRoot)
	require.NoError(t, err)
	if !inPrivateNetns(t) {
		return
	}
	n, _ := startWithAllKinds(t, testenv.ForTest(t, testenv.Debian), binary(t))
	admin, view := newKubeShell(t, n, clients+":"+tools), newKubeShell(t, n, clients, "--view")

	require.NoError(t, os.WriteFile(filepath.Join(view.home, "prometheus.yml"), []byte(podDiscovery), 0o600))
	view.background("prometheus", "prometheus --web.listen-address="+prometheusAddress)
	view.background("stern", "stern deploy/site")
	view.await("cat stern", `^site-0 server started site-0`)
	view.await("cat stern", `^site-1 server started site-1`)
	n.output("restart", "site-1")
	view.await("grep -c 'started site-1' stern", `^2$`)
	view.await("busybox wget -qO- 'http://"+prometheusAddress+"/api/v1/query?query=sum(up)'", `"value":.*,"2"`)

	useK9s(admin)
}

func useK9s(v kubeShell) {
	const tmux = "tmux -S tmux.sock "
	v.requireOutput("mkdir -p .config/k9s; echo 'k9s: {skipLatestRevCheck: true}' > .config/k9s/config.yaml")
	v.background("tmux", tmux+"-D")
	v.await(tmux+"-N new-session -d -x 200 -y 50 k9s --splashless && echo started", "^started")
	press := func(keys, pattern string) {
		v.t.Helper()
		v.requireOutput(tmux + "send-keys " + keys)
		v.await(tmux+"capture-pane -p", pattern)
	}
	v.await(tmux+"capture-pane -p", `site-1 .*1/1 +Running`)
	press(":deploy Enter", `site +2/2 +2 +2`)
	press("Enter", `(?i)pods\(default/site\)\[2\]`)
	press("l", `started site-0`)
	press("Escape", `site-1 .*Running`)
	press("s", `Pod: default/site-0`)
	press("'echo $((6 * 7)) in $(hostname)' Enter", `42 in site-0`)
	press("exit Enter", `site-1 .*Running`)
	press("d", `Controlled By:`)
	press(":node Enter", `edge +Ready`)
}
