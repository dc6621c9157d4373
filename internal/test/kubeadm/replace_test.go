package kubeadm

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/test/testenv"
)

// TestKubeadmReplacesAKubelet follows "Replace a kubelet" of the cluster guide, on the node that runs the control plane.
// It runs the same pods before and after, and compares what add-ons can observe of them.
func TestKubeadmReplacesAKubelet(t *testing.T) {
	if filepath.Base(*kubeletPath) != "nodelet" {
		t.Skip("run it with make test-kubeadm")
	}
	s := newTestCluster(t, filepath.Join(*toolsDir, "kubelet"), *kubeletPath)
	defer s.describeFailure() // in a cleanup, the context would be canceled
	n := s.ControlPlane
	addOns := s.installAddOns()
	_, err := s.Init(s.ctx)
	require.NoError(t, err)
	s.awaitControlPlane(s.Version)
	s.runAsAdmin("kubectl rollout status --timeout=%s -n kube-system daemonset/kube-proxy", waitTimeout)
	uid := s.runAsAdmin("kubectl get node %s -o jsonpath={.metadata.uid}", n.Name)
	kubelet := addOns.observe("kubelet")

	s.runAsAdmin("kubectl drain %s --ignore-daemonsets --delete-emptydir-data; systemctl stop kubelet", n.Name)
	refusal := s.runAsAdmin("ln -s /usr/local/bin/nodelet /tmp/kubelet; /tmp/kubelet --config /var/lib/kubelet/config.yaml 2>&1 || true")
	require.Contains(t, refusal, "belongs to a pod of the previous kubelet")
	s.removeSandboxes(n)
	s.runAsAdmin(`findmnt -rno TARGET | grep -E '^/var/lib/kubelet/(pods|plugins/kubernetes.io/csi)/' | sort -r | xargs -r umount
		mv /var/lib/kubelet/pods /var/lib/kubelet/pods.old
		umount /usr/local/bin/kubelet; ln -sf nodelet /usr/local/bin/kubelet
		systemctl start kubelet`)

	s.await("nodelet", "kubectl get node %s -o jsonpath={.status.nodeInfo.kubeletVersion} | grep -o nodelet", n.Name)
	s.awaitControlPlane(s.Version)
	s.runAsAdmin("kubectl uncordon %s", n.Name)
	require.Equal(t, uid, s.runAsAdmin("kubectl get node %s -o jsonpath={.metadata.uid}", n.Name))
	s.await("1", "nodelet status | grep -c 'kube-proxy.* 1/1 *Running'")
	s.compareObservations(kubelet, addOns.observe("nodelet"))
	s.runAsAdmin(`kubectl run after --image=%s --restart=Never --overrides='{"spec":{"nodeName":"%s"}}' -- true`, testenv.BusyboxImage, n.Name)
	s.await("Succeeded", "kubectl get pod after -o jsonpath={.status.phase}")
}

// removeSandboxes does what crictl rmp -fa does.
func (s *testCluster) removeSandboxes(n *Node) {
	s.Helper()
	cri := runtimeapi.NewRuntimeServiceClient(s.dial(n, containerdSocket))
	list, err := cri.ListPodSandbox(s.ctx, &runtimeapi.ListPodSandboxRequest{})
	require.NoError(s, err)
	for _, sandbox := range list.GetItems() {
		_, err := cri.StopPodSandbox(s.ctx, &runtimeapi.StopPodSandboxRequest{PodSandboxId: sandbox.GetId()})
		require.NoError(s, err)
		_, err = cri.RemovePodSandbox(s.ctx, &runtimeapi.RemovePodSandboxRequest{PodSandboxId: sandbox.GetId()})
		require.NoError(s, err)
	}
}
