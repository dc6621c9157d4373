package release

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/source"
)

func TestCorrectedInstallIsNoUpgrade(t *testing.T) {
	n, twins := newNode(), hook("Job", "task", "pre-install")+hook("Job", "task", "pre-upgrade")
	n.failing = true
	n.deliver(map[string]string{"/m": web("a") + twins})
	n.failing = false
	require.Equal(t, "job/task@0", n.deliver(map[string]string{"/m": web("b") + twins}))
	require.Equal(t, "job/task@3", n.deliver(map[string]string{"/m": web("c") + twins}))
	n.deliver(map[string]string{"/m": web("b") + twins})
	require.Equal(t, "pre-upgrade", n.inForce.Workloads[1].GetAnnotations()["helm.sh/hook"], "an undo is no install")
}

func TestInvalidInstallHookMayBeCorrected(t *testing.T) {
	n, m := newNode(), source.Parse("/m", []byte(strings.Replace(seeded("a"), "image: task", "imaeg: task", 1)))
	set := objects.Set{Source: objects.FileSource, Problems: m.Problems}
	for _, o := range m.Objects {
		put(&set, o)
	}
	n.Accept(set, time.Unix(1, 0))
	n.Resume()
	require.Contains(t, n.deliver(map[string]string{"/m": seeded("a")}), "seed-a")
	require.NotContains(t, n.deliver(map[string]string{"/m": seeded("a") + hook("Job", "late", "pre-install")}), "late")
}

func TestFileThatComesBackAfterARestartRunsNoRenamedHook(t *testing.T) {
	n := newNode()
	n.deliver(map[string]string{"/m": seeded("a")})
	n.deliver(nil)
	n.restart()
	require.Equal(t, "secret/key@0", n.deliver(map[string]string{"/m": seeded("b")}))
}
