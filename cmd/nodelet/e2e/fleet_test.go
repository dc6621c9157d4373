package e2e

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/needs"
)

// TestRealFleetGuide runs the page with one machine, which is also the reader's computer.
func TestRealFleetGuide(t *testing.T) {
	needs.Isolation(t)
	t.Parallel()
	for _, program := range []string{"git", "age", "python3"} {
		needs.Program(t, program, program)
	}
	if !inPrivateNetns(t) {
		return
	}
	n := readerNode(t)
	dir := n.workDir
	n.functions = `export GIT_{AUTHOR,COMMITTER}_NAME=reader GIT_{AUTHOR,COMMITTER}_EMAIL=reader@example.com; systemctl() { :; }; `
	n.mustRun("git init -q --bare site.git && git clone -q site.git site && mkdir site/machines")
	n.workDir = filepath.Join(dir, "site")
	page := editedFile(t, "../../../docs/fleet.md", "shop-17", "edge", "/etc/nodelet", dir,
		"https://git.example.com", dir, "https://fleet.example.com", "http://127.0.0.1:8000")
	n.writeManifests(page)
	receiver := exec.Command("python3", "-c", fencedBlocks(page, "python")[0])
	require.NoError(t, receiver.Start())
	t.Cleanup(func() { _, _ = receiver.Process.Kill(), receiver.Wait() })
	n.follow(tutorialStep{"curl http://127.0.0.1:8000", ""})

	n.followAll(guideSection(t, page, "Encrypted Secrets"))
	require.NotContains(t, n.mustRun("git log -p"), "change-me")
	setting := guideSection(t, page, "The machine's setting")
	_, settings, _ := strings.Cut(fencedBlocks(setting, "yaml")[0], "kind: NodeletConfiguration\n")
	n.reconfigure(settings)
	n.followAll(setting)
	n.followAll(guideSection(t, page, "Rings"))
	n.reload() // in place of a minute's wait
	require.NotContains(t, n.mustRun("git ls-remote origin"), "stable", "only the promotion reaches the second ring")
	n.mustRun(`busybox wget -qO- --post-data '{"node": "a-0.6.0", "problems": []}' http://127.0.0.1:8000`) // without an inventory
	n.followAll(guideSection(t, page, "See what each machine runs"))
	require.Contains(t, n.mustRun("nodelet status web-0"), "nginx:1.28")
	require.Equal(t, n.mustRun("git rev-parse HEAD"), n.mustRun("git -C ../site.git rev-parse stable"))
}

// TestInteropFleetChart renders a chart that would generate its password at each commit.
func TestInteropFleetChart(t *testing.T) {
	needs.Isolation(t)
	helm := interopHelm(t)
	n := startGitNode(t)
	id := n.push(`mkdir -p chart/templates machines; age-keygen -o ../age.key
		echo '{apiVersion: v2, name: shop, version: 1.0.0}' >chart/Chart.yaml
		echo '{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data},
			spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}' | tr -d '\t' >chart/templates/claim.yaml
		printf 'apiVersion: v1\nkind: Secret\nmetadata: {name: "{{ .Values.city }}"}\nstringData: {password: "{{ .Values.password | default (randAlphaNum 20) }}"}' >chart/templates/secret.yaml
		echo 'city: leeds' >machines/edge.yaml
		echo 'password: fixed-password' | age -a -r $(age-keygen -y ../age.key) -o values.age`)
	n.followAsIn("fleet", "helm template", "helm", helm, "/etc/nodelet", n.dir, "ref: canary", "interval: 1s",
		"https://fleet.example.com", "http://127.0.0.1:8000")
	n.awaitCommit(id)
	require.Contains(t, n.output("rollout", "history", "shop"), "secret/leeds")
	n.awaitCommit(n.push("touch README"))
	n.output("status", "--problems") // exits with 1 if there is a problem
	require.Contains(t, editedFile(t, filepath.Join(n.manifests, "shop.yaml")), "fixed-password")
}
