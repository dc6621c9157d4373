package kubeadm

import (
	"net/netip"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

// network starts a client pod on each node. containerd has a CNI configuration only if the agent passed it the podCIDR.
func (s *testCluster) network() {
	s.runAsAdmin(`kubectl taint node %s node-role.kubernetes.io/control-plane-
		kubectl create secret generic password --from-literal=password=%s
		kubectl apply -f /testdata/clients.yaml
		kubectl rollout status --timeout=%s -n kube-system daemonset/kube-proxy`, s.ControlPlane.Name, s.password, waitTimeout)
	s.await("2", "kubectl get daemonset client -o jsonpath={.status.numberReady}")
	for _, n := range s.Nodes() {
		var node corev1.Node
		s.get(&node, "node "+n.Name)
		ip := s.clientPod(n).Status.PodIP
		require.True(s, netip.MustParsePrefix(node.Spec.PodCIDR).Contains(netip.MustParseAddr(ip)), "%s is outside %s", ip, node.Spec.PodCIDR)
	}
	s.runAsAdmin("kubectl exec %s -- ping -c 1 -w 30 %s", s.clientPod(s.ControlPlane).Name, s.clientPod(s.Worker).Status.PodIP)
}

func (s *testCluster) clientPod(n *Node) corev1.Pod {
	s.Helper()
	var pods corev1.PodList
	s.get(&pods, "pods -l app=client --field-selector spec.nodeName="+n.Name)
	require.Len(s, pods.Items, 1)
	return pods.Items[0]
}

// awaitReply waits until a request from a node's client pod to the Service returns want.
func (s *testCluster) awaitReply(from *Node, service, want string) {
	s.Helper()
	ip := s.runAsAdmin("kubectl get service %s -o jsonpath={.spec.clusterIP}", service)
	s.await(want, "kubectl exec %s -- timeout 3 wget -qO- http://%s", s.clientPod(from).Name, ip)
}

// awaitWebOn waits until the Deployment web has one pod, ready and on n. A rejected pod would remain in the list.
func (s *testCluster) awaitWebOn(n *Node) {
	s.Helper()
	s.await(n.Name+" true", "kubectl get pods -l app=web -o jsonpath='{.items[*].spec.nodeName} {.items[*].status.containerStatuses[*].ready}'")
}

// label labels the worker through the API, and deploys "web" with a matching nodeSelector. Other steps call it to get
// the Deployment.
func (s *testCluster) label() {
	s.runAsAdmin("kubectl label --overwrite node %s disk=ssd; kubectl apply -f /testdata/web.yaml", s.Worker.Name)
	s.awaitWebOn(s.Worker)
}

func (s *testCluster) logsAndExec() {
	for _, n := range s.Nodes() {
		name := s.clientPod(n).Name
		require.Equal(s, "started on "+n.Name, s.runAsAdmin("kubectl logs %s", name))
		require.Equal(s, "input\n"+s.password, s.runAsAdmin("echo input | kubectl exec -i %s -- cat - /secret/password", name))
		require.Equal(s, "7", s.runAsAdmin("kubectl exec %s -- sh -c 'exit 7' || echo $?", name))
	}
	require.Contains(s, s.runAsAdmin("kubectl logs -n kube-system etcd-%s", s.ControlPlane.Name), "etcdserver")
}

func (s *testCluster) service() {
	s.label()
	for _, n := range s.Nodes() {
		s.awaitReply(n, "web", s.Worker.Name)
	}
}

func (s *testCluster) drain() {
	s.label()
	s.runAsAdmin(`kubectl label node %s disk=ssd
		kubectl drain %s --ignore-daemonsets --timeout=%s`, s.ControlPlane.Name, s.Worker.Name, waitTimeout)
	s.awaitWebOn(s.ControlPlane)
	s.awaitReply(s.Worker, "web", s.ControlPlane.Name)
	s.runAsAdmin("kubectl uncordon %s", s.Worker.Name)
}

func (s *testCluster) helm() {
	for _, release := range []struct{ command, greeting string }{
		{"install greeter /testdata/chart", "hello"},
		{"upgrade greeter /testdata/chart --set greeting=bonjour", "bonjour"},
		{"rollback greeter 1", "hello"},
	} {
		s.runAsAdmin("helm %s --wait --timeout=%s", release.command, waitTimeout)
		s.awaitReply(s.Worker, "greeter", release.greeting)
	}
	require.Equal(s, "1", s.runAsAdmin("kubectl get job greeter-migrate -o jsonpath={.status.succeeded}"), "the pre-upgrade hook")
	s.runAsAdmin("helm uninstall greeter --wait --timeout=%s", waitTimeout)
	s.await("", "kubectl get pods -l app=greeter -o name")
}

func (s *testCluster) storage() {
	s.runAsAdmin("kubectl apply -f /testdata/storage.yaml")
	s.await("/mnt/disk/data", `kubectl get events --field-selector involvedObject.name=storage,reason=FailedMount \
		-o jsonpath={..message} | grep -o /mnt/disk/data | sort -u`)
	s.runOn(s.Worker, "test ! -e /mnt/disk; mkdir -p /mnt/disk; mkdir -m 755 /mnt/disk/data")
	s.await("Succeeded", "kubectl get pod storage -o jsonpath={.status.phase}")
	require.Equal(s, "drwxrwsr-x 2000\n1000 2000 3000", s.runAsAdmin("kubectl logs storage"))
	s.runAsAdmin("kubectl delete pod storage")
}
