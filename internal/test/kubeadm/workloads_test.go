package kubeadm

import (
	"net/netip"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

// network starts a client pod on each node. containerd has a CNI configuration only if the agent passed it the podCIDR.
func (s *scenario) network() {
	s.admin(`kubectl taint node %s node-role.kubernetes.io/control-plane-
		kubectl create secret generic password --from-literal=password=%s
		kubectl apply -f /testdata/clients.yaml
		kubectl rollout status --timeout=%s -n kube-system daemonset/kube-proxy`, s.ControlPlane.Name, s.password, waitTimeout)
	s.await("2", "kubectl get daemonset client -o jsonpath={.status.numberReady}")
	for _, n := range s.Nodes() {
		var node corev1.Node
		s.get(&node, "node "+n.Name)
		ip := s.client(n).Status.PodIP
		require.True(s, netip.MustParsePrefix(node.Spec.PodCIDR).Contains(netip.MustParseAddr(ip)), "%s is outside %s", ip, node.Spec.PodCIDR)
	}
	s.admin("kubectl exec %s -- ping -c 1 -w 30 %s", s.client(s.ControlPlane).Name, s.client(s.Worker).Status.PodIP)
}

func (s *scenario) client(n *Node) corev1.Pod {
	s.Helper()
	var pods corev1.PodList
	s.get(&pods, "pods -l app=client --field-selector spec.nodeName="+n.Name)
	require.Len(s, pods.Items, 1)
	return pods.Items[0]
}

// awaitReply waits until a Service gives a reply to the client pod of a node.
func (s *scenario) awaitReply(from *Node, service, want string) {
	s.Helper()
	ip := s.admin("kubectl get service %s -o jsonpath={.spec.clusterIP}", service)
	s.await(want, "kubectl exec %s -- timeout 3 wget -qO- http://%s", s.client(from).Name, ip)
}

// awaitWebOn waits until the Deployment web has one pod, ready and on n. A rejected pod would remain in the list.
func (s *scenario) awaitWebOn(n *Node) {
	s.Helper()
	s.await(n.Name+" true", "kubectl get pods -l app=web -o jsonpath='{.items[*].spec.nodeName} {.items[*].status.containerStatuses[*].ready}'")
}

// label selects a label that only the Node object has. Steps that need the Deployment repeat it.
func (s *scenario) label() {
	s.admin("kubectl label --overwrite node %s disk=ssd; kubectl apply -f /testdata/web.yaml", s.Worker.Name)
	s.awaitWebOn(s.Worker)
}

func (s *scenario) logsAndExec() {
	for _, n := range s.Nodes() {
		name := s.client(n).Name
		require.Equal(s, "started on "+n.Name, s.admin("kubectl logs %s", name))
		require.Equal(s, "input\n"+s.password, s.admin("echo input | kubectl exec -i %s -- cat - /secret/password", name))
		require.Equal(s, "7", s.admin("kubectl exec %s -- sh -c 'exit 7' || echo $?", name))
	}
	require.Contains(s, s.admin("kubectl logs -n kube-system etcd-%s", s.ControlPlane.Name), "etcdserver")
}

func (s *scenario) service() {
	s.label()
	for _, n := range s.Nodes() {
		s.awaitReply(n, "web", s.Worker.Name)
	}
}

func (s *scenario) drain() {
	s.label()
	s.admin(`kubectl label node %s disk=ssd
		kubectl drain %s --ignore-daemonsets --timeout=%s`, s.ControlPlane.Name, s.Worker.Name, waitTimeout)
	s.awaitWebOn(s.ControlPlane)
	s.awaitReply(s.Worker, "web", s.ControlPlane.Name)
	s.admin("kubectl uncordon %s", s.Worker.Name)
}

func (s *scenario) helm() {
	for _, release := range []struct{ command, greeting string }{
		{"install greeter /testdata/chart", "hello"},
		{"upgrade greeter /testdata/chart --set greeting=bonjour", "bonjour"},
		{"rollback greeter 1", "hello"},
	} {
		s.admin("helm %s --wait --timeout=%s", release.command, waitTimeout)
		s.awaitReply(s.Worker, "greeter", release.greeting)
	}
	require.Equal(s, "1", s.admin("kubectl get job greeter-migrate -o jsonpath={.status.succeeded}"), "the pre-upgrade hook")
	s.admin("helm uninstall greeter --wait --timeout=%s", waitTimeout)
	s.await("", "kubectl get pods -l app=greeter -o name")
}

func (s *scenario) storage() {
	s.admin("kubectl apply -f /testdata/storage.yaml")
	s.await("/mnt/disk/data", `kubectl get events --field-selector involvedObject.name=storage,reason=FailedMount \
		-o jsonpath={..message} | grep -o /mnt/disk/data | sort -u`)
	s.runOn(s.Worker, "test ! -e /mnt/disk; mkdir -p /mnt/disk; mkdir -m 755 /mnt/disk/data")
	s.await("Succeeded", "kubectl get pod storage -o jsonpath={.status.phase}")
	require.Equal(s, "drwxrwsr-x 2000\n1000 2000 3000", s.admin("kubectl logs storage"))
	s.admin("kubectl delete pod storage")
}
