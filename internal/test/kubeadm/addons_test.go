package kubeadm

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"os/exec"
	"strings"
	"sync"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	deviceapi "k8s.io/kubelet/pkg/apis/deviceplugin/v1beta1"
	registerapi "k8s.io/kubelet/pkg/apis/pluginregistration/v1"
	podresourcesapi "k8s.io/kubelet/pkg/apis/podresources/v1"

	"nodelet.dev/nodelet/internal/test/fakedevice"
)

const (
	driverName         = "test.csi.nodelet.dev"
	containerdSocket   = "/run/containerd/containerd.sock"
	csiSocket          = "/run/csi.sock"
	deviceSocket       = "/run/device.sock"
	podResourcesSocket = "/var/lib/kubelet/pod-resources/kubelet.sock"
)

// addOns is a test cluster whose control-plane node has a CSI driver, a device plug-in and a CNI plug-in that records
// its calls.
type addOns struct {
	*testCluster
	podResources podresourcesapi.PodResourcesListerClient

	mu   sync.Mutex
	seen observations
}

// installAddOns must run before kubeadm init, when containerd reads its CNI template.
func (s *testCluster) installAddOns() *addOns {
	n := s.ControlPlane
	out, err := exec.CommandContext(s.ctx, "go", "build", "-o", n.HostPath("/usr/local/bin/csidriver"), "../csidriver").CombinedOutput()
	require.NoError(s, err, "%s", out)
	s.copyTestdata()
	s.runAsAdmin(". /testdata/surface/install.sh")
	s.Cleanup(func() {
		// After a failure, the loop device with which the kubelet locks a block volume would outlive the node.
		ctx := context.WithoutCancel(s.ctx) //nolint:forbidigo // the test's context is canceled before its cleanup
		_, err := n.Run(ctx, `for file in /var/lib/kubelet/plugins/kubernetes.io/csi/volumeDevices/*/dev/*; do
			[ ! -b "$file" ] || losetup -nO NAME -j "$file" | xargs -r losetup -d; done`)
		assert.NoError(s, err)
	})
	listen := func(path string) net.Listener {
		l, err := new(net.ListenConfig).Listen(s.ctx, "unix", n.HostPath(path))
		require.NoError(s, err)
		return l
	}
	s.Cleanup(fakedevice.Serve(listen(deviceSocket), &deviceapi.DevicePluginOptions{}, "full").Stop)
	for _, info := range []*registerapi.PluginInfo{
		{Type: registerapi.CSIPlugin, Name: driverName, Endpoint: csiSocket, SupportedVersions: []string{"1.0.0"}},
		{Type: registerapi.DevicePlugin, Name: "example.com/fake", Endpoint: deviceSocket, SupportedVersions: []string{deviceapi.Version}},
	} {
		server, l := grpc.NewServer(), listen("/var/lib/kubelet/plugins_registry/"+info.GetType()+".sock")
		registerapi.RegisterRegistrationServer(server, registrar{info: info})
		go func() { _ = server.Serve(l) }() // fails only after Stop
		s.Cleanup(server.Stop)
	}
	a := &addOns{testCluster: s, seen: observations{}, podResources: podresourcesapi.NewPodResourcesListerClient(s.dial(n, podResourcesSocket))}
	cni, l := &http.Server{Handler: http.HandlerFunc(a.serveCNI), ReadHeaderTimeout: waitTimeout}, listen("/run/cni.sock")
	go func() { _ = cni.Serve(l) }() // fails only after Close
	s.Cleanup(func() { _ = cni.Close() })
	return a
}

// dial returns a connection to a socket of a node, which closes with the test.
func (s *testCluster) dial(n *Node, socket string) *grpc.ClientConn {
	s.Helper()
	conn, err := grpc.NewClient("unix://"+n.HostPath(socket), grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(s, err)
	s.Cleanup(func() { _ = conn.Close() })
	return conn
}

// serveCNI records a call of the CNI plug-in. During ADD it reads the pod's resources, as Multus does.
func (a *addOns) serveCNI(w http.ResponseWriter, r *http.Request) {
	var config map[string]json.RawMessage
	assert.NoError(a, json.NewDecoder(r.Body).Decode(&config))
	args := map[string]string{}
	for arg := range strings.SplitSeq(r.Header.Get("Args"), ";") {
		name, value, _ := strings.Cut(arg, "=")
		args[name] = value
	}
	key := "cni " + args["K8S_POD_UID"] + " " + r.URL.Path[1:]
	a.record(key+" args", args)
	a.record(key+" runtimeConfig", config["runtimeConfig"])
	if r.URL.Path == "/ADD" {
		a.recordResources(r.Context(), key+" pod-resources", args["K8S_POD_NAME"])
		_, _ = w.Write(config["prevResult"]) // containerd reports a missing result
	}
}

// registrar stands in for the sidecar that announces a plug-in.
type registrar struct {
	registerapi.UnimplementedRegistrationServer
	info *registerapi.PluginInfo
}

func (r registrar) GetInfo(context.Context, *registerapi.InfoRequest) (*registerapi.PluginInfo, error) {
	return r.info, nil
}

func (registrar) NotifyRegistrationStatus(context.Context, *registerapi.RegistrationStatus) (*registerapi.RegistrationStatusResponse, error) {
	return &registerapi.RegistrationStatusResponse{}, nil
}
