package release

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/objects"
)

// TestStagesOfAnUpgrade follows the table in the package comment.
func TestStagesOfAnUpgrade(t *testing.T) {
	const oldConfig = "{apiVersion: v1, kind: ConfigMap, metadata: {name: old}}\n---\n"
	version := func(v string) string {
		return web("v"+v) + hook("Job", "migrate", "pre-upgrade") + secret("key", preInstall, "v"+v) + service(v)
	}
	n := newNode()
	port := func() int32 { return objects.OfType[*corev1.Service](n.inForce.Objects)[0].Spec.Ports[0].Port }
	n.deliver(map[string]string{"/m": version("1") + secret("db", keep, "a") + oldConfig})

	n.failing = true
	require.Equal(t, "secret/key@0 job/migrate@2", n.deliver(map[string]string{"/m": version("2")}))
	require.Equal(t, []string{"task", "v2"}, imagesOf(contents(&n.inForce)))
	require.Equal(t, "/m:db=a /m:key=v1", n.secrets())
	require.EqualValues(t, 1, port())
	require.Len(t, objects.OfType[*corev1.ConfigMap](n.inForce.Objects), 1)

	n.failing = false
	n.inForce = n.Resume()[0]
	require.Equal(t, "/m:db=a /m:key=v1", n.secrets())
	require.EqualValues(t, 2, port())
	require.Empty(t, objects.OfType[*corev1.ConfigMap](n.inForce.Objects))
}
