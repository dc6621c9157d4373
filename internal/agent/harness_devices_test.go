package agent

import (
	"context"
	"encoding/json"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/test/bufconn"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
	pluginapi "k8s.io/kubelet/pkg/apis/deviceplugin/v1beta1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/fakedevice"
	"nodelet.dev/nodelet/runtime/convert"
)

const gpu = "example.com/gpu"

// connectPlugin starts an in-memory device plug-in and registers it with an agent. An ID that ends in "!" is an
// unhealthy device.
func connectPlugin(tb testing.TB, a *Agent, name string, options *pluginapi.DevicePluginOptions, ids ...string) *fakedevice.Plugin {
	tb.Helper()
	l := bufconn.Listen(1 << 16)
	p := fakedevice.Serve(l, options, ids...)
	tb.Cleanup(p.Stop)
	a.components.Devices.Dial = func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) }
	_, err := a.components.Devices.Connect(tb.Context(), name, "memory", []string{pluginapi.Version})
	require.NoError(tb, err)
	return p
}

func (s *testAgent) plugin(ids ...string) *fakedevice.Plugin {
	s.Helper()
	defer s.settle()
	return connectPlugin(s, s.a, gpu, nil, ids...)
}

// devicesInUse returns "pod container IDs" for each running container with devices.
func (s *testAgent) devicesInUse() (out []string) {
	s.Helper()
	for _, c := range s.cri.Snapshot().Containers {
		if text := c.Annotations[convert.AnnotationDevices]; text != "" && c.State == runtimeapi.ContainerState_CONTAINER_RUNNING {
			var ids pod.DeviceIDs
			require.NoError(s, json.Unmarshal([]byte(text), &ids))
			out = append(out, c.Labels[convert.LabelPodName]+" "+c.Name+" "+strings.Join(ids[gpu], ","))
		}
	}
	slices.Sort(out)
	return out
}
