package kubeadm

import (
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/static"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netns"

	"nodelet.dev/nodelet/internal/test/testenv"
	"nodelet.dev/nodelet/internal/test/unshare"
)

const (
	suiteRegistry = "registry.k8s.io"
	suitePrefix   = "e2e-test-images/"
)

// suiteImages stand in for the images that the specs name. internal/test/conformance/layers.sh makes the layers.
var suiteImages = []struct {
	name, layers    string
	entrypoint, cmd []string
}{
	{"pause:3.10.2", "pause", []string{"/pause"}, nil},
	{"etcd:3.7.0-0", "etcd", nil, []string{"etcd"}},
	{suitePrefix + "agnhost:2.55", "debian agnhost", []string{"/agnhost"}, []string{"pause"}},
	{suitePrefix + "agnhost:2.66.1", "debian agnhost", []string{"/agnhost"}, []string{"pause"}},
	{suitePrefix + "busybox:1.37.0-2", "busybox", nil, []string{"sh"}},
	{suitePrefix + "glibc-dns-testing:2.1.1", "debian", nil, []string{"bash"}},
	{suitePrefix + "kitten:1.8", "debian agnhost kitten", []string{"/agnhost"}, []string{"test-webserver"}},
	{suitePrefix + "nautilus:1.8", "debian agnhost nautilus", []string{"/agnhost"}, []string{"test-webserver"}},
	{suitePrefix + "nginx:1.27.0-2", "debian nginx", nil, []string{"nginx", "-g", "daemon off;"}},
	{suitePrefix + "nginx:1.28.0-2", "debian nginx", nil, []string{"nginx", "-g", "daemon off;"}},
	{suitePrefix + "nonewprivs:1.4", "busybox nonewprivs", nil, []string{"nnp"}},
	{suitePrefix + "sample-apiserver:1.29.2", "apiserver", []string{"/sample-apiserver"}, nil},
}

// mirrorImages serves suiteImages to both nodes as a mirror of the suite's registry, because some specs always pull.
// It also pulls them, so that no spec's timeout covers the unpacking.
func (s *testCluster) mirrorImages(layersDir string) {
	registry, err := testenv.NewRegistry(s.ctx)
	require.NoError(s, err)
	s.Cleanup(func() { _ = registry.Close() })
	layers := map[string]v1.Layer{}
	for _, i := range suiteImages {
		image, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{
			OS: "linux", Architecture: runtime.GOARCH, RootFS: v1.RootFS{Type: "layers"},
			Config: v1.Config{
				Entrypoint: i.entrypoint, Cmd: i.cmd, Env: []string{"PATH=/usr/local/bin:/usr/sbin:/usr/bin:/bin"},
				Labels: map[string]string{"name": i.name}, // gives each tag its own ID
			},
		})
		require.NoError(s, err)
		for name := range strings.FieldsSeq(i.layers) {
			if layers[name] == nil {
				archive, err := os.ReadFile(filepath.Join(layersDir, name+".tar"))
				require.NoError(s, err)
				layers[name] = static.NewLayer(archive, types.DockerUncompressedLayer)
			}
			image, err = mutate.AppendLayers(image, layers[name])
			require.NoError(s, err)
		}
		_, err = registry.Push(s.ctx, i.name, image)
		require.NoError(s, err)
	}
	for _, n := range s.Nodes() {
		hosts := "server = 'http://" + s.serveIn(n, registry) + "'"
		require.NoError(s, n.WriteFile(s.ctx, "/etc/containerd/certs.d/"+suiteRegistry+"/hosts.toml", hosts))
		for _, i := range suiteImages {
			s.runOn(n, "ctr --namespace k8s.io images pull --local --hosts-dir /etc/containerd/certs.d %s/%s", suiteRegistry, i.name)
		}
	}
}

// serveIn serves on the loopback interface of a node until the test ends, and returns the address.
func (s *testCluster) serveIn(n *Node, handler http.Handler) string {
	namespace, err := netns.GetFromPid(n.init.Process.Pid)
	require.NoError(s, err)
	defer func() { _ = namespace.Close() }()
	var listener net.Listener
	unshare.InNetwork(s, namespace, func() { listener, err = new(net.ListenConfig).Listen(s.ctx, "tcp", "127.0.0.1:0") })
	require.NoError(s, err)
	server := &http.Server{Handler: handler, ReadHeaderTimeout: time.Minute}
	go func() { _ = server.Serve(listener) }()
	s.Cleanup(func() { _ = server.Close() })
	return listener.Addr().String()
}
