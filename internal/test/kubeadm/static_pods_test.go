package kubeadm

import (
	"encoding/json"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"nodelet.dev/nodelet/internal/test/testenv"
)

const (
	manifestsDir  = "/etc/kubernetes/manifests"
	kubeletConfig = "/var/lib/kubelet/config.yaml"
)

// idlePod returns a pod that runs a command and then waits to be stopped.
func idlePod(name, command string) *corev1.Pod {
	return &corev1.Pod{
		APIVersion: "v1", Kind: "Pod",
		Name: name,
		Spec: corev1.PodSpec{TerminationGracePeriodSeconds: new(int64(1)), Containers: []corev1.Container{{
			Name: "main", Image: testenv.BusyboxImage, Command: []string{"sh", "-c", command + "; trap exit TERM; sleep 3600 & wait"},
		}}},
	}
}

func (s *testCluster) writePod(n *Node, path string, p *corev1.Pod) {
	s.Helper()
	text, err := json.Marshal(p)
	require.NoError(s, err)
	require.NoError(s, n.WriteFile(s.ctx, path, string(text)))
}

// installStatic installs or replaces a static pod on the worker, waits until its mirror pod runs, and returns the mirror's name.
func (s *testCluster) installStatic(p *corev1.Pod) (mirror string) {
	s.Helper()
	s.writePod(s.Worker, manifestsDir+"/.new", p)
	s.runOn(s.Worker, "cd %s; mv .new %s.json", manifestsDir, p.Name)
	mirror = p.Name + "-" + s.Worker.Name
	s.await("Running", "kubectl get pod %s -o jsonpath={.status.phase}", mirror)
	return mirror
}

func (s *testCluster) removeStatic(names ...string) {
	s.Helper()
	for _, name := range names {
		s.runOn(s.Worker, "rm %s/%s.json", manifestsDir, name)
		s.await("", "kubectl get pod --ignore-not-found -o name %s-%s", name, s.Worker.Name)
	}
}

// runOnWorker creates a cluster pod on the worker, and waits until it runs.
func (s *testCluster) runOnWorker(p *corev1.Pod) {
	s.Helper()
	p.Spec.NodeName = s.Worker.Name
	s.writePod(s.ControlPlane, "/tmp/pod.json", p)
	s.runAsAdmin("kubectl create -f /tmp/pod.json")
	s.await("Running", "kubectl get pod %s -o jsonpath={.status.phase}", p.Name)
}

// withClusterClass gives a pod a new PriorityClass, which exists only in the cluster.
func (s *testCluster) withClusterClass(p *corev1.Pod, priority int32) *corev1.Pod {
	s.Helper()
	s.runAsAdmin("kubectl create priorityclass %s --value=%d", p.Name, priority)
	p.Spec.PriorityClassName, p.Spec.Priority = p.Name, &priority
	return p
}

// staticChecksum reloads a file of the host by an edit of an annotation, as Kubespray does for its API proxy.
func (s *testCluster) staticChecksum() {
	p := idlePod("proxy", "cat /conf/upstreams")
	p.Spec.Volumes = []corev1.Volume{{Name: "conf", HostPath: &corev1.HostPathVolumeSource{Path: "/mnt/proxy"}}}
	p.Spec.Containers[0].VolumeMounts = []corev1.VolumeMount{{Name: "conf", MountPath: "/conf"}}
	for _, version := range []string{"old", "new"} {
		require.NoError(s, s.Worker.WriteFile(s.ctx, "/mnt/proxy/upstreams", version+"\n"))
		p.Annotations = map[string]string{"checksum": version}
		s.await(version, "kubectl logs %s", s.installStatic(p))
	}
	s.removeStatic(p.Name)
}

// staticAdmission starts a static pod on a full node. It selects a label and names a class that only the API server knows.
func (s *testCluster) staticAdmission() {
	s.runAsAdmin("kubectl label node %s role=balancer", s.Worker.Name)
	var node corev1.Node
	s.get(&node, "node "+s.Worker.Name)
	filler := s.withClusterClass(idlePod("filler", "true"), 1000)
	filler.Spec.Containers[0].Resources.Requests = corev1.ResourceList{corev1.ResourceCPU: *node.Status.Allocatable.Cpu()}
	s.runOnWorker(filler)

	p := s.withClusterClass(idlePod("balancer", "true"), 10)
	p.Spec.NodeSelector = map[string]string{"role": "balancer"}
	p.Spec.Containers[0].Resources.Requests = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("100m")}
	s.installStatic(p)
	s.await("Failed Preempting", "kubectl get pod filler -o jsonpath='{.status.phase} {.status.reason}'")
	s.runAsAdmin("kubectl delete pod filler")
	s.removeStatic(p.Name)
}

// staticPressure puts the worker under memory pressure, with a threshold that no machine meets. The static pod has the lowest
// priority, so it would be evicted first. Disk pressure would delete images that cannot be pulled again.
func (s *testCluster) staticPressure() {
	const runningContainer = "kubectl get pod %s -o jsonpath={.status.containerStatuses[0].state.running.startedAt}{..containerID}"
	const underPressure = `kubectl get node %s -o jsonpath='{.status.conditions[?(@.type=="MemoryPressure")].status}'`
	mirror := s.installStatic(s.withClusterClass(idlePod("keeper", "true"), -20))
	container := s.runAsAdmin(runningContainer, mirror)
	s.runOnWorker(s.withClusterClass(idlePod("victim", "true"), -10))

	s.runOn(s.Worker, `sed -i '/^evictionPressureTransitionPeriod:/d' %[1]s
		printf '%%s\n' 'evictionPressureTransitionPeriod: 1s' 'evictionSoft: {memory.available: 1Pi}' \
			'evictionSoftGracePeriod: {memory.available: 1s}' >> %[1]s
		systemctl restart kubelet`, kubeletConfig)
	s.await("Failed Evicted", "kubectl get pod victim -o jsonpath='{.status.phase} {.status.reason}'")
	s.await("True", underPressure, s.Worker.Name)
	s.installStatic(idlePod("late", "true"))
	require.Equal(s, container, s.runAsAdmin(runningContainer, mirror))

	s.runOn(s.Worker, "sed -i /^evictionSoft/d %s; systemctl restart kubelet", kubeletConfig)
	s.await("False", underPressure, s.Worker.Name)
	s.removeStatic("keeper", "late")
	s.runAsAdmin("kubectl delete pod victim")
	s.await("true,true", "kubectl get pods -l app=client -o jsonpath={.items[*].status.containerStatuses[*].ready} | tr ' ' ,")
}
