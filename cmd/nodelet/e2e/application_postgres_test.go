package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// TestInteropPostgreSQLChart follows the Helm pipeline of the guide. The generated password must work after an upgrade, an
// undo and a boot without a network.
func TestInteropPostgreSQLChart(t *testing.T) {
	needs.Isolation(t)
	helm := interopHelm(t)
	if !inPrivateNetns(t) {
		return
	}
	c := testenv.ForTest(t, testenv.Debian)
	image, _, err := testenv.Postgres(t.Context())
	require.NoError(t, err)
	require.NoError(t, c.Import(t.Context(), map[string]v1.Image{"nodelet.local/postgres:1": image}))
	n := newNode(t, binary(t), c.Endpoint())
	n.start()
	n.eventually("the agent responds", func() bool { return n.pods() != nil })
	v := newKubeShell(t, n, filepath.Dir(helm)+":"+filepath.Dir(n.bin))
	require.NoError(t, os.CopyFS(filepath.Join(v.home, "chart"), os.DirFS("testdata/postgresql")))

	flags := fmt.Sprintf(" --config %s --static-pod-path %s --run-dir %s/run --wait", n.config(), n.manifests, n.dir)
	const template = "helm template db ./chart -n shop --dry-run=server --take-ownership"
	apply, inPod := " | nodelet apply --name db -n shop -f -"+flags, "nodelet exec --run-dir "+n.dir+"/run -n shop db-0 -- "
	v.requireOutput("helm show crds ./chart | nodelet apply --name db-crds -f -" + flags)
	v.requireOutput(template+apply+" --strict", "^clusterbackup/nightly created")
	// apply prints a kind named Cluster... without a namespace, but its definition decides where it is stored.
	v.requireOutput("kubectl get clusterbackup nightly -n shop -o jsonpath={.metadata.namespace}", "^shop$")

	password := strings.TrimSpace(v.requireOutput(inPod + "sh -c 'echo $PGPASSWORD'"))
	require.Len(t, password, 16)
	query := func(password string) string {
		return inPod + "env PGPASSWORD=" + password +
			` psql -XAt -h 127.0.0.1 -U app postgres -c "select current_setting('max_connections'), count(*) from seeds"`
	}
	v.requireOutput("! "+query("wrong"), "password authentication failed")
	v.requireOutput(query(password), `^20\|1$`)

	v.requireOutput("! helm template db ./chart -n shop"+apply, "secret/db gets a different value for PGPASSWORD, .* db/PGPASSWORD")
	for _, upgrade := range []string{"", " --is-upgrade"} {
		v.requireOutput(template+upgrade+" --set maxConnections=30,autoscaling=true"+apply, "secret/db unchanged", "job/seed unchanged")
		v.requireOutput(query(password), `^30\|1$`)
	}

	v.requireOutput("nodelet rollout undo db --strict"+flags, "statefulset/db configured", "horizontalpodautoscaler/db deleted")
	v.requireOutput(query(password), `^20\|1$`)

	before := n.awaitReady("db-0")
	simulatePowerLoss(t, n, c)
	require.NoError(t, c.Restart(t.Context()))
	n.wrapCommand = withNewBootID
	n.start()
	n.await("db-0", "restarted", func(p *corev1.Pod) bool { return isReady(p) && containerID(p, "main") != containerID(&before, "main") })
	v.requireOutput(template+apply+" --strict", "secret/db unchanged", "statefulset/db unchanged")
	v.requireOutput(query(password), `^20\|1$`)
}
