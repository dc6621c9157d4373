package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// TestInteropHelmHooks takes a chart that real Helm renders through an upgrade, a crashing upgrade, an undo and a second upgrade. The
// chart has a backup with a new name each time, a migration and a post-upgrade smoke test.
func TestInteropHelmHooks(t *testing.T) {
	needs.Isolation(t)
	helm := interopHelm(t)
	if !inPrivateNetns(t) {
		return
	}
	n := newNode(t, binary(t), testenv.ForTest(t, testenv.Debian).Endpoint())
	n.start()
	n.eventually("the agent responds", func() bool { return n.pods() != nil })
	v := newKubeShell(t, n, filepath.Dir(helm)+":"+filepath.Dir(n.bin))
	require.NoError(t, os.CopyFS(filepath.Join(v.home, "chart"), os.DirFS("testdata/hooks")))

	data := t.TempDir()
	paths := fmt.Sprintf(" --config %s --static-pod-path %s --run-dir %s/run --wait", n.config(), n.manifests, n.dir)
	apply := func(values string) string {
		return fmt.Sprintf("helm template shop ./chart --set image=%s,data=%s,%s | nodelet apply --name shop -f -", testenv.BusyboxImage, data, values)
	}
	for _, step := range []struct{ command, hooks string }{
		{apply("version=1") + paths, "migrate-1"},
		{apply("version=2") + paths, "backup-of-1 migrate-2 test-2-meets-2"},
		{"! " + apply("version=3,crash=yes") + paths, "backup-of-2 migrate-3"},
		{"nodelet rollout undo shop" + paths, ""},
		{apply("version=4") + paths, "backup-of-3 migrate-4 test-4-meets-4"},
	} {
		v.requireOutput(step.command)
		v.requireOutput(fmt.Sprintf(`echo "hooks: $(xargs < %[1]s/runs)."; : > %[1]s/runs`, data), "(?m)^hooks: "+step.hooks+`\.$`)
	}
	v.requireOutput("nodelet rollout history shop --run-dir "+n.dir+"/run", `^shop +5 .* Complete `, `skipped the hooks job/a-migration, job/backup-`)
}

// interopHelm returns the path of the Helm that make test-interop installs.
func interopHelm(t *testing.T) string {
	t.Helper()
	helm := os.Getenv("E2E_HELM")
	if helm == "" {
		t.Skip("run it with make test-interop")
	}
	return helm
}
