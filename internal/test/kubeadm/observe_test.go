package kubeadm

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
	podresourcesapi "k8s.io/kubelet/pkg/apis/podresources/v1"
)

// observe runs and deletes the pods of testdata/surface, and returns what add-ons can observe of them under the node's
// current agent.
func (a *addOns) observe(agent string) observations {
	start := time.Now()
	a.mu.Lock()
	clear(a.seen)
	a.mu.Unlock()
	a.createVolumes()
	a.await("1", `kubectl get nodes -o 'jsonpath={..allocatable.example\.com/fake}'`)
	a.await(driverName, "kubectl get csinodes -o jsonpath={..drivers[*].name}")
	a.runAsAdmin("cd /testdata/surface; cp static.yaml /etc/kubernetes/manifests; kubectl create -f objects.yaml -f pods.yaml")
	a.runAsAdmin("kubectl wait --timeout=%[1]s --for=create pod/static-control-plane; kubectl wait --timeout=%[1]s --for=condition=Ready pods --all", waitTimeout)

	pods, placeholders := a.recordRuntime()
	uids := strings.Join(slices.Collect(maps.Keys(pods)), " ")
	snapshot := func(prefix string) {
		for line := range strings.Lines(a.runAsAdmin("bash -e /testdata/surface/files.sh %s", uids)) {
			key, value, _ := strings.Cut(strings.TrimSpace(line), "\t")
			if json.Valid([]byte(value)) {
				a.record(prefix+key, json.RawMessage(value))
			} else {
				a.record(prefix+key, value)
			}
		}
		for uid, name := range pods {
			a.recordResources(a.ctx, prefix+"pod-resources "+uid, name)
		}
		allocatable, err := a.podResources.GetAllocatableResources(a.ctx, &podresourcesapi.AllocatableResourcesRequest{})
		require.NoError(a, err)
		a.record(prefix+"pod-resources allocatable", allocatable)
	}
	snapshot("")

	a.runAsAdmin(`rm /etc/kubernetes/manifests/static.yaml; cd /testdata/surface
		kubectl delete --timeout=%s -f pods.yaml`, waitTimeout)
	a.await("", `kubectl get pods -o name; grep -o '"Staged":"/[^"]*' /var/lib/csi/state.json || true
		for uid in %s; do find /var/lib/kubelet/pods -maxdepth 1 -name $uid; done`, uids)
	a.runAsAdmin("kubectl delete --timeout=%s -f /testdata/surface/objects.yaml", waitTimeout)
	snapshot("deleted ")
	a.recordCSI()
	a.Logf("observed %s in %s", agent, time.Since(start).Round(time.Second))

	a.mu.Lock()
	defer a.mu.Unlock()
	return a.seen.normalize(strings.NewReplacer(placeholders...))
}

// createVolumes creates new volumes, and removes what the previous agent left of the old ones.
func (a *addOns) createVolumes() {
	a.runAsAdmin(`rm -rf /mnt/surface /var/lib/kubelet/plugins/kubernetes.io /var/log/pods/default_* /var/log/containers/*_default_*
		for name in local host-pv nfs nfs-pv; do mkdir -p /mnt/surface/$name; touch /mnt/surface/$name/data; done
		: > %s`, driverLog)
	driver := csi.NewControllerClient(a.dial(a.ControlPlane, csiSocket))
	block := &csi.VolumeCapability{AccessType: &csi.VolumeCapability_Block{Block: &csi.VolumeCapability_BlockVolume{}}}
	for name, capabilities := range map[string][]*csi.VolumeCapability{"data": nil, "read-only": nil, "generic": nil, "block": {block}} {
		_, err := driver.DeleteVolume(a.ctx, &csi.DeleteVolumeRequest{VolumeId: name})
		require.NoError(a, err)
		_, err = driver.CreateVolume(a.ctx, &csi.CreateVolumeRequest{
			Name: name, VolumeCapabilities: capabilities, CapacityRange: &csi.CapacityRange{RequiredBytes: 1 << 20},
		})
		require.NoError(a, err)
	}
}

// record adds the JSON form of a value to the observations.
func (a *addOns) record(key string, value any) {
	text, err := json.Marshal(value)
	assert.NoError(a, err)
	var decoded any
	assert.NoError(a, json.Unmarshal(text, &decoded))
	a.mu.Lock()
	defer a.mu.Unlock()
	a.seen.add(key, decoded)
}

// recordRuntime records the CRI requests, which containerd returns in a verbose status. It returns the names of the
// pods by UID, and pairs of a generated identifier and its placeholder.
func (a *addOns) recordRuntime() (pods map[string]string, placeholders []string) {
	recordConfig := func(key string, verbose map[string]string) {
		var info map[string]json.RawMessage
		require.NoError(a, json.Unmarshal([]byte(verbose["info"]), &info))
		require.NotEmpty(a, info["config"], key)
		a.record(key, info["config"])
	}
	cri := runtimeapi.NewRuntimeServiceClient(a.dial(a.ControlPlane, containerdSocket))
	selector := map[string]string{"io.kubernetes.pod.namespace": "default"}
	sandboxes, err := cri.ListPodSandbox(a.ctx, &runtimeapi.ListPodSandboxRequest{Filter: &runtimeapi.PodSandboxFilter{LabelSelector: selector}})
	require.NoError(a, err)
	pods = map[string]string{}
	for _, sandbox := range sandboxes.GetItems() {
		status, err := cri.PodSandboxStatus(a.ctx, &runtimeapi.PodSandboxStatusRequest{PodSandboxId: sandbox.GetId(), Verbose: true})
		require.NoError(a, err)
		uid, name := sandbox.GetMetadata().GetUid(), sandbox.GetMetadata().GetName()
		recordConfig("sandbox "+uid, status.GetInfo())
		pods[uid] = name
		node, inline := a.ControlPlane.Name, csiName(uid+"inline")
		placeholders = append(placeholders, uid, "<"+strings.TrimSuffix(name, "-"+node)+">", sandbox.GetId(), "<id>",
			inline, "<inline>", csiName(inline+driverName+node), "<inline attachment>")
	}
	containers, err := cri.ListContainers(a.ctx, &runtimeapi.ListContainersRequest{Filter: &runtimeapi.ContainerFilter{LabelSelector: selector}})
	require.NoError(a, err)
	for _, c := range containers.GetContainers() {
		status, err := cri.ContainerStatus(a.ctx, &runtimeapi.ContainerStatusRequest{ContainerId: c.GetId(), Verbose: true})
		require.NoError(a, err)
		recordConfig("container "+c.GetLabels()["io.kubernetes.pod.uid"]+"/"+c.GetMetadata().GetName(), status.GetInfo())
		placeholders = append(placeholders, c.GetId(), "<id>")
	}
	return pods, placeholders
}

// csiName derives the handle of an inline volume or the name of a VolumeAttachment.
func csiName(from string) string { return fmt.Sprintf("csi-%x", sha256.Sum256([]byte(from))) }

// recordResources records what List and Get of the pod-resources API return for a pod.
func (a *addOns) recordResources(ctx context.Context, key, name string) {
	list, err := a.podResources.List(ctx, &podresourcesapi.ListPodResourcesRequest{})
	assert.NoError(a, err)
	for _, pod := range list.GetPodResources() {
		if pod.GetName() == name {
			a.record(key+" List", pod)
		}
	}
	if reply, err := a.podResources.Get(ctx, &podresourcesapi.GetPodResourcesRequest{PodName: name, PodNamespace: "default"}); err == nil {
		a.record(key+" Get", reply.GetPodResources())
	}
	time.Sleep(20 * time.Millisecond) // the kubelet allows 100 calls a second
}

// recordCSI records the requests that set up and tore down the volumes.
func (a *addOns) recordCSI() {
	log := a.runAsAdmin("cat %s", driverLog)
	assert.NotContains(a, log, "VIOLATION")
	call := regexp.MustCompile(`Node/(\w+(?:tage|ublish)Volume)","Request":({"volume_id":"([^"]+)".*),"Response"`)
	for _, match := range call.FindAllStringSubmatch(log, -1) {
		a.record("csi "+match[3]+" "+match[1], json.RawMessage(match[2]))
	}
}
