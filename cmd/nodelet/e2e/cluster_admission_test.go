package e2e

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

// sleepingPod returns a pod that logs a word, with additional fields for its spec and its container.
func sleepingPod(metadata, word, spec, container string) string {
	return fmt.Sprintf(`
apiVersion: v1
kind: Pod
metadata: {%s}
spec:
  terminationGracePeriodSeconds: 0
  %s
  containers: [{name: main, image: "nodelet.local/busybox:1", command: [sh, -c, "echo %s; exec sleep infinity"], %s}]
`, metadata, spec, word, container)
}

func (u *clusterClient) awaitReason(name string, phase corev1.PodPhase, reason string) {
	u.t.Helper()
	u.kubectl("wait", "--for=jsonpath={.status.reason}="+reason, "pod/"+name)
	require.Equal(u.t, phase, u.pod(name).Status.Phase)
}

// testNodeAdmission: admission uses the Node object, even if the scheduler binds a pod right after the Node has changed.
func testNodeAdmission(u *clusterClient) {
	const dongle, port = "resources: {limits: {example.com/dongle: 1}}, ", "ports: [{containerPort: 80, hostPort: 21017}]"
	u.apply(sleepingPod("name: first", "", "nodeSelector: {disk: ssd}", dongle+port))
	u.kubectl("patch", "node", "edge", "--subresource=status", "--patch",
		`{"status": {"capacity": {"example.com/dongle": "1"}, "allocatable": {"example.com/dongle": "1"}}}`)
	u.kubectl("label", "node", "edge", "disk=ssd")
	u.kubectl("wait", "--for=condition=Ready", "pod/first")

	u.apply(sleepingPod("name: dongle", "", "nodeName: edge", dongle) + "---" + sleepingPod("name: port", "", "nodeName: edge", port))
	u.awaitReason("dongle", corev1.PodFailed, "OutOfexample.com/dongle")
	u.awaitReason("port", corev1.PodFailed, "NodePorts")
}

// testWaitingPods: a pod with an unsupported volume or without a token stays Pending, and reports why.
func testWaitingPods(u *clusterClient) {
	u.kubectl("create", "serviceaccount", "gone")
	u.apply(sleepingPod("name: token", "", "serviceAccountName: gone\n  schedulingGates: [{name: wait}]", ""))
	u.kubectl("delete", "serviceaccount", "gone")
	u.kubectl("patch", "pod", "token", "--type=merge", "--patch", `{"spec": {"schedulingGates": null}}`)
	u.apply(sleepingPod("name: fc", "", "volumes: [{name: data, fc: {wwids: [one]}}]", ""))
	u.awaitReason("fc", corev1.PodPending, "Unsupported")
	u.awaitReason("token", corev1.PodPending, "ObjectUnavailable")
	u.eventually("events name both causes", func() bool {
		events := u.kubectl("get", "events")
		return strings.Contains(events, "spec.volumes[0].fc") && strings.Contains(events, "service account waiting/gone")
	})
}

// testSameName: a local pod and a cluster pod with the same name both run, each with its own log.
func testSameName(u *clusterClient) {
	u.node.apply("namesake", sleepingPod("name: twin, namespace: namesake", "local", "", ""))
	u.apply(sleepingPod("name: twin", "cluster", "", ""))
	u.kubectl("wait", "--for=create", "pod/twin-edge")
	u.kubectl("wait", "--for=condition=Ready", "pod/twin", "pod/twin-edge")
	for name, want := range map[string]string{"twin": "cluster", "twin-edge": "local"} {
		u.eventually(name+" has logged", func() bool { return u.kubectl("logs", name) != "" })
		require.Equal(u.t, want+"\n", u.kubectl("logs", name))
	}
	require.Contains(u.t, u.kubectl("exec", "twin", "--", "env"), "KUBERNETES_SERVICE_HOST=")
	u.node.remove("namesake")
	u.kubectl("wait", "--for=delete", "pod/twin-edge")
	require.Equal(u.t, "cluster\n", u.kubectl("logs", "twin"))
}

// nodeRequests returns how many requests for single Nodes the API server has served.
func (u *clusterClient) nodeRequests(verb, subresource string) (count int) {
	u.t.Helper()
	series := regexp.MustCompile(`(?m)^apiserver_request_total\{.*resource="nodes",scope="resource",subresource="` + subresource +
		`",verb="` + verb + `".*\} (\d+)$`)
	for _, match := range series.FindAllStringSubmatch(u.kubectl("get", "--raw", "/metrics"), -1) {
		n, err := strconv.Atoi(match[1])
		require.NoError(u.t, err)
		count += n
	}
	return count
}

// testStatusIsNotRewritten: an update without a change patches nothing, although the API server drops newer fields.
func testStatusIsNotRewritten(u *clusterClient) {
	before := u.nodeRequests("PATCH", "status")
	require.Positive(u.t, before, "the metric must exist")
	for range 4 {
		reads := u.nodeRequests("GET", "")
		u.node.reload() // a reload triggers an update, which otherwise comes every 10 s
		u.eventually("the Node is read", func() bool { return u.nodeRequests("GET", "") > reads })
	}
	require.LessOrEqual(u.t, u.nodeRequests("PATCH", "status")-before, 1, "only the list of images may have changed")
}

// testDeletedNode: a deleted Node is registered again only when the agent restarts, and then owns the mirror pods.
func testDeletedNode(u *clusterClient) {
	u.node.apply("survivor", sleepingPod("name: survivor, namespace: default", "", "", ""))
	u.kubectl("wait", "--for=create", "pod/survivor-edge")
	u.kubectl("delete", "node", "edge")
	u.node.reload()
	u.eventually("the agent reports the deletion", func() bool { return strings.Contains(u.node.events(), "the Node was deleted") })
	require.Empty(u.t, u.kubectl("get", "nodes", "-o", "name"))

	u.node.stop()
	u.node.start()
	u.kubectl("wait", "--for=create", "node/edge")
	uid := u.kubectl("get", "node", "edge", "-o", "jsonpath={.metadata.uid}")
	u.eventually("the new Node owns the mirror pod", func() bool {
		return u.kubectl("get", "pod", "survivor-edge", "--ignore-not-found", "-o", "jsonpath={.metadata.ownerReferences[0].uid}") == uid
	})
	u.node.remove("survivor")
	u.node.awaitGone("survivor")
}
