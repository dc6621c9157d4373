package kubeadm

import (
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"strings"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/version"

	"nodelet.dev/nodelet/internal/test/testenv"
)

const (
	currentCertificate = "/var/lib/kubelet/pki/kubelet-client-current.pem"
	// signingDuration applies until the worker has joined. Later certificates last a year, so that none expires while the
	// upgrade restarts the control plane.
	signingDuration = 2 * time.Minute
	signingPatch    = PatchesDir + "/kube-controller-manager+json.yaml"
)

func (s *testCluster) initControlPlane() {
	require.NoError(s, s.ControlPlane.WriteFile(s.ctx, signingPatch,
		fmt.Sprintf("- {op: add, path: /spec/containers/0/command/-, value: --cluster-signing-duration=%s}", signingDuration)))
	out, err := s.Init(s.ctx)
	require.NoError(s, err)
	require.Contains(s, out, "[kubelet-finalize]")
	config := s.runAsAdmin("cat /etc/kubernetes/kubelet.conf")
	require.Contains(s, config, "client-certificate: "+currentCertificate)
	require.Contains(s, config, "client-key: "+currentCertificate)
	s.awaitControlPlane(s.Version)
}

// awaitControlPlane waits until the mirror pods are ready, and checks the images of the containers that actually run.
func (s *testCluster) awaitControlPlane(release string) {
	s.Helper()
	tag := strings.ReplaceAll(release, "+", "_")
	want := fmt.Sprintf("nodelet.local/kube-apiserver:%[1]s\nnodelet.local/kube-controller-manager:%[1]s\nnodelet.local/kube-scheduler:%[1]s", tag)
	s.await(want, `kubectl get pods -n kube-system -l tier=control-plane,component!=etcd \
		-o jsonpath='{range .items[*].status.containerStatuses[?(@.ready==true)]}{.image}{"\n"}{end}'`)
	s.await(want, `export CONTAINERD_NAMESPACE=k8s.io
		ctr containers list | grep -Ff <(ctr tasks list -q) | grep -Eo 'nodelet.local/kube-(api|con|sch)[^ ]*' | sort`)
}

func (s *testCluster) join() {
	require.NoError(s, s.Join(s.ctx))
	s.firstCertificates, s.readySince = map[string]*x509.Certificate{}, map[string]string{}
	for _, n := range s.Nodes() {
		s.firstCertificates[n.Name], s.readySince[n.Name] = s.certificate(n), s.readyCondition(n)
	}
	s.runAsAdmin("rm %s; kubeadm init phase control-plane controller-manager --config %s", signingPatch, ConfigPath)
	s.await("", `kubectl get pods -n kube-system -l component=kube-controller-manager -o jsonpath={..command} | { grep signing-duration || true; }`)
	s.awaitControlPlane(s.Version)
}

func (s *testCluster) certificate(n *Node) *x509.Certificate {
	s.Helper()
	block, _ := pem.Decode([]byte(s.runOn(n, "sed -n '/BEGIN CERT/,/END CERT/p' %s", currentCertificate)))
	require.NotNil(s, block)
	certificate, err := x509.ParseCertificate(block.Bytes)
	require.NoError(s, err)
	return certificate
}

func (s *testCluster) readyCondition(n *Node) string {
	s.Helper()
	return s.runAsAdmin(`kubectl get node %s -o jsonpath='{.status.conditions[?(@.type=="Ready")]['"'status','lastTransitionTime'"']}'`, n.Name)
}

// version checks the skew policy: no kubelet is newer than its API server.
func (s *testCluster) version() {
	cluster := version.MustParseSemantic(s.Version)
	for _, n := range s.Nodes() {
		var node corev1.Node
		s.get(&node, "node "+n.Name)
		printed, found := strings.CutPrefix(s.runOn(n, "kubelet --version"), "Kubernetes ")
		require.True(s, found, "kubeadm cannot parse %q", printed)
		require.Equal(s, printed, node.Status.NodeInfo.KubeletVersion)
		v, err := version.ParseSemantic(printed)
		require.NoError(s, err)
		require.True(s, cluster.AtLeast(v), "%s is newer than the cluster's %s", v, cluster)
	}
}

// rotation checks that a node renews its certificate and still reaches the API server after the first one expired.
func (s *testCluster) rotation() {
	for _, n := range s.Nodes() {
		first := s.firstCertificates[n.Name]
		if time.Until(first.NotAfter) > time.Hour {
			require.Equal(s, s.ControlPlane, n, "only the first node can have a certificate that kubeadm signed itself")
			continue
		}
		s.awaitLongLivedCertificate(n)
		require.NotEqual(s, first.PublicKey, s.certificate(n).PublicKey)
		// The API server caches a successful authentication for a few seconds.
		expired := first.NotAfter.Add(10 * time.Second)
		var renewed time.Time
		require.True(s, testenv.Poll(signingDuration+waitTimeout, 2*time.Second, func() bool {
			require.NoError(s, renewed.UnmarshalText([]byte(s.runAsAdmin("kubectl get lease -n kube-node-lease %s -o jsonpath={.spec.renewTime}", n.Name))))
			return renewed.After(expired)
		}), "%s last renewed its Lease at %s; its first certificate expired at %s", n.Name, &renewed, first.NotAfter)
		require.Equal(s, s.readySince[n.Name], s.readyCondition(n), "%s did not stay Ready", n.Name)
	}
}

func (s *testCluster) awaitLongLivedCertificate(n *Node) {
	s.Helper()
	require.True(s, testenv.Poll(signingDuration+waitTimeout, time.Second, func() bool {
		return time.Until(s.certificate(n).NotAfter) > time.Hour
	}), "%s did not renew its certificate", n.Name)
}

func (s *testCluster) upgrade() {
	// Build metadata changes the image tags, and kubeadm accepts it as its own version.
	release := s.Version + "+upgraded"
	require.NoError(s, s.ImportRelease(s.ctx, release))
	containers := map[string]string{}
	for _, n := range s.Nodes() {
		s.awaitLongLivedCertificate(n)
		containers[n.Name] = s.clientPod(n).Status.ContainerStatuses[0].ContainerID
	}
	// kubeadm checks the version of CoreDNS even if the add-on is disabled.
	s.runAsAdmin("kubeadm upgrade apply %s --yes --patches %s --ignore-preflight-errors=CoreDNSUnsupportedPlugins,CoreDNSMigration",
		release, PatchesDir)
	s.awaitControlPlane(release)
	s.runOn(s.Worker, "kubeadm upgrade node")
	for _, n := range s.Nodes() {
		s.runOn(n, "systemctl daemon-reload; systemctl restart kubelet")
	}
	s.runAsAdmin("kubectl rollout status --timeout=%s -n kube-system daemonset/kube-proxy", waitTimeout)
	for _, n := range s.Nodes() {
		// A new pod proves that the restarted agent works.
		s.runAsAdmin(`kubectl run after-%[1]s --image=%[2]s --restart=Never --overrides='{"spec":{"nodeName":"%[1]s"}}' -- true`, n.Name, testenv.BusyboxImage)
		s.await("Succeeded", "kubectl get pod after-%s -o jsonpath={.status.phase}", n.Name)
		status := s.clientPod(n).Status.ContainerStatuses[0]
		require.Equal(s, containers[n.Name], status.ContainerID, "the upgrade restarted a pod on %s", n.Name)
		require.NotNil(s, status.State.Running)
	}
}

func (s *testCluster) reset() {
	const claim = "/var/lib/nodelet/claims/default/data/file"
	// The programs in containerd's images contain the text of a PEM header, and kubeadm never deletes logs.
	const search = `grep -rlsF -D skip --exclude-dir=log --exclude-dir='io.containerd.snapshotter.*' --exclude-dir='io.containerd.content.*' \
		--exclude-dir='io.containerd.metadata.*' --exclude-dir=rootfs -e %q /var /run /tmp /etc/kubernetes || true`
	uids := map[string]string{}
	for _, n := range s.Nodes() {
		uids[n.Name] = string(s.clientPod(n).UID)
	}
	for _, n := range []*Node{s.Worker, s.ControlPlane} {
		leftoverChecks := map[string]string{
			"the Secret":        fmt.Sprintf(search, s.password),
			"a private key":     fmt.Sprintf(search, "PRIVATE KEY-----"),
			"a pod's state":     fmt.Sprintf(search, uids[n.Name]),
			"a pod's mount":     "grep -E ' /var/lib/(kubelet|nodelet)/' /proc/self/mountinfo || true",
			"a container":       "ctr --namespace k8s.io containers list -q",
			"a pod's process":   "grep -ls kubepods /proc/[0-9]*/cgroup || true",
			"the agent's state": "find /var/lib/kubelet -mindepth 1",
		}
		for what, script := range leftoverChecks {
			require.NotEmpty(s, s.runOn(n, "%s", script), "the search for %s finds nothing on %s before the reset", what, n.Name)
		}
		leftoverChecks["the encoded Secret"] = fmt.Sprintf(search, base64.StdEncoding.EncodeToString([]byte(s.password)))
		require.NoError(s, n.WriteFile(s.ctx, claim, "local data"))

		// kubeadm upgrade leaves a backup of etcd in kubeadm's temporary directory.
		s.runOn(n, "kubeadm reset --force --cleanup-tmp-dir")
		for what, script := range leftoverChecks {
			assert.Empty(s, s.runOn(n, "%s", script), "%s remains on %s", what, n.Name)
		}
		require.Equal(s, "local data", s.runOn(n, "cat %s", claim))
	}
}
