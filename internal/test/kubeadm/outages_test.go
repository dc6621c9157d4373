package kubeadm

import (
	"fmt"
	"strconv"
	"time"

	"github.com/stretchr/testify/require"
)

// runtimeRestart stops the worker's containerd for longer than the period of the Node's status.
func (s *testCluster) runtimeRestart() {
	before := s.readyCondition(s.Worker)
	s.runOn(s.Worker, "systemctl stop containerd; sleep 12; systemctl start containerd")
	s.await("back", "kubectl exec %s -- echo back", s.clientPod(s.Worker).Name)
	require.Equal(s, before, s.readyCondition(s.Worker), "the node did not stay Ready")
}

// eventLimit checks that the API server stops hearing of a pod's failing probes after 25 writes.
func (s *testCluster) eventLimit() {
	const count = `kubectl get events --field-selector involvedObject.name=unready,type=Warning -o jsonpath='{range .items[*]}{.count}{"\n"}{end}' |
		awk '{n += $1} END {print n+0}'`
	s.runAsAdmin("kubectl apply -f /testdata/unready.yaml")
	s.await("reached", "[ $(%s) -ge 25 ]; echo reached", count)
	time.Sleep(2 * time.Second) // one write can add several repeats to a count
	before := s.runAsAdmin("%s", count)
	time.Sleep(3 * time.Second)
	require.Equal(s, before, s.runAsAdmin("%s", count))
	s.runAsAdmin("kubectl delete pod unready")
}

// boot simulates a power cut of the worker, during which the cluster deletes a pod. The API server is late afterwards.
func (s *testCluster) boot() {
	s.runAsAdmin("kubectl apply -f /testdata/boot.yaml; kubectl wait --timeout=%s --for=condition=Ready pod/kept pod/replaced", waitTimeout)
	client := s.clientPod(s.Worker)
	s.runOn(s.Worker, `systemctl stop kubelet
		export CONTAINERD_NAMESPACE=k8s.io
		for task in $(ctr tasks list -q); do ctr tasks kill --signal KILL $task || true; done
		timeout 60 sh -c 'while ctr tasks list | grep -q RUNNING; do sleep 0.2; done'
		cat /proc/sys/kernel/random/uuid > /run/boot_id
		mount --bind /run/boot_id /proc/sys/kernel/random/boot_id
		: > /mnt/boot/starts`)
	s.runAsAdmin("kubectl delete pod replaced --force --grace-period=0")
	route := fmt.Sprintf("unreachable %s/32", s.ControlPlane.Address)
	s.runOn(s.Worker, "ip route add %[1]s; systemctl start kubelet; sleep 8; ip route delete %[1]s", route)

	const restarts = "kubectl get pod %s -o jsonpath='{.status.containerStatuses[?(@.ready==true)].restartCount}'"
	s.await("1", restarts, "kept")
	s.await(strconv.Itoa(int(client.Status.ContainerStatuses[0].RestartCount)+1), restarts, client.Name)
	require.Equal(s, "kept", s.runOn(s.Worker, "timeout 60 sh -c 'until grep -q kept /mnt/boot/starts; do sleep 0.2; done'; cat /mnt/boot/starts"))
	s.runAsAdmin("kubectl delete pod kept")
}
