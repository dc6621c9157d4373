package devices

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"
	pluginapi "k8s.io/kubelet/pkg/apis/deviceplugin/v1beta1"
	podresourcesapi "k8s.io/kubelet/pkg/apis/podresources/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/fakedevice"
)

const gpu = "example.com/gpu"

// fixture is a running Manager, and its store.
type fixture struct {
	*Manager
	t    *testing.T
	stop func()

	state   sync.Mutex // guards the fields below
	disk    []byte
	diskErr error
	events  []string
}

func (r *fixture) Meta(string) ([]byte, error) { return nil, nil }

func (r *fixture) PutMeta(_ string, value []byte) error {
	r.state.Lock()
	defer r.state.Unlock()
	if r.diskErr == nil {
		r.disk = value
	}
	return r.diskErr
}

func (r *fixture) locked(f func()) {
	r.state.Lock()
	defer r.state.Unlock()
	f()
}

// longRoot returns a directory whose sockets do not fit in a socket address.
func longRoot(t *testing.T) string {
	t.Helper()
	return filepath.Join(t.TempDir(), strings.Repeat("r", 100))
}

func start(t *testing.T, root string, pods ...*corev1.Pod) *fixture {
	t.Helper()
	r := &fixture{t: t}
	r.Manager = New(Options{
		Root: root, BootID: "boot", Store: r, Pods: func() []*corev1.Pod { return pods },
		Event: func(_, reason, message string) { r.locked(func() { r.events = append(r.events, reason+" "+message) }) },
	})
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- r.Run(ctx) }()
	r.stop = sync.OnceFunc(func() { cancel(); require.NoError(t, <-ended) })
	t.Cleanup(r.stop)
	r.Serves(ctx)
	r.Reconcile(nil)
	return r
}

func listen(t *testing.T, path string) net.Listener {
	t.Helper()
	require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
	l, err := withAddress(path, func(address string) (*net.UnixListener, error) {
		return net.ListenUnix("unix", &net.UnixAddr{Net: "unix", Name: address})
	})
	require.NoError(t, err)
	l.SetUnlinkOnClose(false)
	t.Cleanup(func() { _ = l.Close() })
	return l
}

func (r *fixture) client(dir string) *grpc.ClientConn {
	conn, err := grpc.NewClient("passthrough:///localhost", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return dialSocket(ctx, filepath.Join(r.o.Root, dir, socketName))
		}))
	require.NoError(r.t, err)
	r.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func (r *fixture) register(version, name, endpoint string) error {
	_, err := pluginapi.NewRegistrationClient(r.client(pluginsDir)).Register(r.t.Context(),
		&pluginapi.RegisterRequest{Version: version, ResourceName: name, Endpoint: endpoint})
	return err
}

func (r *fixture) plugin(endpoint string, ids ...string) *fakedevice.Plugin {
	options := &pluginapi.DevicePluginOptions{GetPreferredAllocationAvailable: true, PreStartRequired: true}
	p := fakedevice.Serve(listen(r.t, filepath.Join(r.o.Root, pluginsDir, endpoint)), options, ids...)
	r.t.Cleanup(p.Stop)
	require.NoError(r.t, r.register(pluginapi.Version, gpu, endpoint))
	r.eventually(func() bool { return r.Resources()[gpu].Ready })
	return p
}

func (r *fixture) eventually(condition func() bool) {
	r.t.Helper()
	require.Eventually(r.t, condition, time.Minute, time.Millisecond)
}

func (r *fixture) awaitEvent(part string) {
	r.t.Helper()
	r.eventually(func() (found bool) {
		r.locked(func() { found = strings.Contains(strings.Join(r.events, "\n"), part) })
		return found
	})
}

func (r *fixture) create(p *corev1.Pod) (ids []string, err error) {
	err = r.Create(r.t.Context(), p, "main", func(edits pod.DeviceEdits) error { ids = edits.IDs[gpu]; return nil })
	return ids, err
}

func gpuPod(name string) *corev1.Pod {
	limits := corev1.ResourceRequirements{Limits: corev1.ResourceList{gpu: resource.MustParse("1")}}
	return &corev1.Pod{
		Namespace: "shop", Name: name, UID: types.UID(name),
		Spec: corev1.PodSpec{InitContainers: []corev1.Container{{Name: "init"}}, Containers: []corev1.Container{{Name: "main", Resources: limits}}},
	}
}

func TestStartRemovesOnlyStaleSockets(t *testing.T) {
	root := longRoot(t)
	dir := filepath.Join(root, pluginsDir)
	require.NoError(t, listen(t, filepath.Join(dir, socketName)).Close())
	listen(t, filepath.Join(dir, "gpu.sock"))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "checkpoint"), nil, 0o600))
	r := start(t, root)
	require.True(t, r.Serves(t.Context()))
	require.NoFileExists(t, filepath.Join(dir, "gpu.sock"))
	require.FileExists(t, filepath.Join(dir, "checkpoint"))
	r.stop()
	require.NoFileExists(t, filepath.Join(dir, socketName))
	require.Nil(t, r.disk, "a node without plug-ins stores nothing")
}

func TestDirectoryOfAnotherAgentIsLeftAlone(t *testing.T) {
	for want, occupy := range map[string]func(root string){
		"a kubelet serves":     func(root string) { listen(t, filepath.Join(root, pluginsDir, socketName)) },
		"another agent serves": func(root string) { start(t, root) },
	} {
		root := longRoot(t)
		occupy(root)
		listen(t, filepath.Join(root, pluginsDir, "gpu.sock"))
		r := start(t, root)
		require.False(t, r.Serves(t.Context()))
		r.awaitEvent(want)
		r.stop()
		require.FileExists(t, filepath.Join(root, pluginsDir, "gpu.sock"))
		require.FileExists(t, filepath.Join(root, pluginsDir, socketName))
	}
}

func TestUnusableRootIsReported(t *testing.T) {
	root := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(root, nil, 0o600))
	start(t, root).awaitEvent("DevicePluginsUnavailable Device plug-ins cannot register until nodelet restarts: mkdir " + root)
}

func TestBadRegistrationsAreRejected(t *testing.T) {
	r := start(t, longRoot(t))
	require.ErrorContains(t, r.register("v1alpha", gpu, "a"), `supports API versions ["v1alpha"]; nodelet needs v1beta1`)
	require.ErrorContains(t, r.register(pluginapi.Version, gpu, "../a"), `endpoint "../a" must name a socket in the directory`)
	for _, name := range []string{"cpu", "kubernetes.io/gpu", "requests.example.com/gpu", "example.com/a b"} {
		require.ErrorContains(t, r.register(pluginapi.Version, name, "a"), "must be an extended resource name")
	}
	r.awaitEvent("DevicePluginRejected")
	require.Empty(t, r.Resources())

	r.plugin("a", "x").SetDevices("")
	r.awaitEvent(`DevicePluginDisconnected The device plug-in of example.com/gpu disconnected: it lists a device without an ID`)
	require.Equal(t, pod.DeviceResource{Capacity: 1}, r.Resources()[gpu])
}

func TestNewerPluginReplacesOlder(t *testing.T) {
	r := start(t, longRoot(t))
	old := r.plugin("old", "x")
	next := r.plugin("new", "x", "y")
	old.Stop()
	_, err := r.create(gpuPod("a"))
	require.NoError(t, err)
	require.Contains(t, next.Calls(), "Allocate y")
	require.Equal(t, pod.DeviceResource{Capacity: 2, Healthy: 2, Ready: true}, r.Resources()[gpu])
}

func TestConcurrentWorkersGetDistinctStoredDevices(t *testing.T) {
	r := start(t, longRoot(t))
	r.plugin("a", "0", "1", "2", "3")
	var workers sync.WaitGroup
	var got []string
	for i := range 8 {
		workers.Go(func() {
			_ = r.Create(t.Context(), gpuPod(strconv.Itoa(i)), "main", func(edits pod.DeviceEdits) error {
				r.locked(func() {
					if id := edits.IDs[gpu][0]; strings.Contains(string(r.disk), `"ids":["`+id+`"],"boot"`) {
						got = append(got, id)
					}
				})
				return nil
			})
		})
	}
	workers.Wait()
	slices.Sort(got)
	require.Equal(t, []string{"0", "1", "2", "3"}, got)
}

func TestFailedStepCreatesNoContainer(t *testing.T) {
	r := start(t, longRoot(t))
	plugin := r.plugin("a", "x")
	for _, failing := range []string{"GetPreferredAllocation", "Allocate", "PreStartContainer"} {
		plugin.Hook(func(_ context.Context, call string) error {
			if call == failing {
				return status.Error(codes.NotFound, "no firmware")
			}
			return nil
		})
		ids, err := r.create(gpuPod("a"))
		require.ErrorContains(t, err, failing+" of the device plug-in failed: no firmware")
		require.Equal(t, pod.ClassUnknown, pod.ClassOf(err))
		require.Empty(t, ids)
	}
	plugin.Hook(nil)
	r.locked(func() { r.diskErr = errors.New("disk full") })
	r.Retain(func(types.UID) bool { return false })
	for range 2 {
		_, err := r.create(gpuPod("b"))
		require.ErrorContains(t, err, "cannot store the devices of container main of pod shop/b: disk full")
	}
	r.locked(func() { r.diskErr = nil })
	ids, err := r.create(gpuPod("b"))
	require.NoError(t, err)
	require.Equal(t, []string{"x"}, ids)
}

func TestObservationBeforeCreationReleasesNothing(t *testing.T) {
	r, p := start(t, longRoot(t)), gpuPod("a")
	r.plugin("a", "x")
	var during pod.Observation
	require.NoError(t, r.Create(t.Context(), p, "main", func(pod.DeviceEdits) error {
		during.TakenAt = time.Now()
		r.Observe(p, during, true)
		return nil
	}))
	r.Observe(p, during, true)
	require.Len(t, r.PodsWithDevices(), 1)
	r.Observe(p, pod.Observation{TakenAt: time.Now()}, true)
	require.Empty(t, r.PodsWithDevices())
}

func TestPodResources(t *testing.T) {
	r := start(t, longRoot(t), gpuPod("a"))
	r.plugin("a", "x", "y", "z!")
	_, err := r.create(gpuPod("a"))
	require.NoError(t, err)
	client := podresourcesapi.NewPodResourcesListerClient(r.client(podResourcesDir))

	list, err := client.List(t.Context(), &podresourcesapi.ListPodResourcesRequest{})
	require.NoError(t, err)
	got, err := client.Get(t.Context(), &podresourcesapi.GetPodResourcesRequest{PodNamespace: "shop", PodName: "a"})
	require.NoError(t, err)
	for _, p := range []*podresourcesapi.PodResources{list.GetPodResources()[0], got.GetPodResources()} {
		require.Len(t, p.GetContainers(), 1)
		device := p.GetContainers()[0].GetDevices()[0]
		require.Equal(t, []string{"y"}, device.GetDeviceIds())
		require.EqualValues(t, 1, device.GetTopology().GetNodes()[0].GetID())
	}
	_, err = client.Get(t.Context(), &podresourcesapi.GetPodResourcesRequest{PodNamespace: "other", PodName: "a"})
	require.Equal(t, codes.NotFound, status.Code(err))
	all, err := client.GetAllocatableResources(t.Context(), &podresourcesapi.AllocatableResourcesRequest{})
	require.NoError(t, err)
	require.Len(t, all.GetDevices(), 2)

	for i := 0; err == nil && i < 10000; i++ {
		_, err = client.List(t.Context(), &podresourcesapi.ListPodResourcesRequest{})
	}
	require.Equal(t, codes.ResourceExhausted, status.Code(err))
}
