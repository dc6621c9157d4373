package e2e

import (
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/fakeapi"
	"nodelet.dev/nodelet/internal/test/needs"
)

// TestRealNodeFollowsAddress: after the machine's address has changed, the Node and new pods have the new one.
func TestRealNodeFollowsAddress(t *testing.T) {
	needs.Isolation(t)
	if !inPrivateNetns(t) {
		return
	}
	n, api := newNodeWithoutRuntime(t, binary(t)), fakeapi.New(t)
	n.extraArgs = []string{"--kubeconfig", api.Kubeconfig()}
	n.startFakeCRI()
	n.start()
	awaitAddress := func(want string) {
		object := &corev1.Node{Name: "edge"}
		n.eventually("the Node has "+want, func() bool { return api.Get(object) && object.Status.Addresses[0].Address == want })
	}
	awaitAddress("192.0.2.1")

	for _, args := range [][]string{{"del", "192.0.2.1/24"}, {"add", "192.0.2.2/24"}} {
		out, err := exec.CommandContext(t.Context(), "ip", "address", args[0], args[1], "dev", "lan0").CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
	n.reload() // triggers the update that otherwise comes within 10 s
	awaitAddress("192.0.2.2")
	web := &corev1.Pod{
		Namespace: "shop", Name: "web",
		Spec: corev1.PodSpec{NodeName: "edge", Containers: []corev1.Container{{Name: "main", Image: "app:1"}}},
	}
	api.Create(web)
	n.eventually("the pod has the new host IP", func() bool { return api.Get(web) && web.Status.HostIP == "192.0.2.2" })
}
