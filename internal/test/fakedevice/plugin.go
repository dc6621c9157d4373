// Package fakedevice is a device plug-in whose devices and faults a test controls.
package fakedevice

import (
	"context"
	"net"
	"slices"
	"strings"
	"sync"

	"google.golang.org/grpc"
	api "k8s.io/kubelet/pkg/apis/deviceplugin/v1beta1"

	"nodelet.dev/nodelet/internal/host"
)

// Plugin is a fake device plug-in. GetPreferredAllocation picks the last available devices, and Allocate passes their
// IDs in the DEVICES environment variable.
type Plugin struct {
	api.UnimplementedDevicePluginServer
	server  *grpc.Server
	options *api.DevicePluginOptions

	mu      sync.Mutex // guards the fields below
	changed host.Broadcast
	devices []*api.Device
	calls   []string
	hook    func(ctx context.Context, call string) error
}

// Serve starts a plug-in with healthy devices. options may be nil.
func Serve(l net.Listener, options *api.DevicePluginOptions, ids ...string) *Plugin {
	p := &Plugin{server: grpc.NewServer(), options: options}
	p.SetDevices(ids...)
	api.RegisterDevicePluginServer(p.server, p)
	go func() { _ = p.server.Serve(l) }() // fails only after Stop
	return p
}

// Stop closes the listener and all connections.
func (p *Plugin) Stop() { p.server.Stop() }

// SetDevices replaces the devices. An ID that ends in "!" is an unhealthy device.
func (p *Plugin) SetDevices(ids ...string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.devices = nil
	for _, id := range ids {
		d := &api.Device{ID: id, Health: api.Healthy, Topology: &api.TopologyInfo{Nodes: []*api.NUMANode{{ID: 1}}}}
		if name, unhealthy := strings.CutSuffix(id, "!"); unhealthy {
			d.ID, d.Health = name, api.Unhealthy
		}
		p.devices = append(p.devices, d)
	}
	p.changed.Notify()
}

// Hook sets a function that can delay or fail GetPreferredAllocation, Allocate and PreStartContainer. nil removes it.
func (p *Plugin) Hook(hook func(ctx context.Context, call string) error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.hook = hook
}

// Calls returns the recorded per-container RPCs, such as "Allocate a,b".
func (p *Plugin) Calls() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.calls)
}

func (p *Plugin) recordCall(ctx context.Context, call string, ids []string) error {
	p.mu.Lock()
	p.calls = append(p.calls, call+" "+strings.Join(ids, ","))
	hook := p.hook
	p.mu.Unlock()
	if hook == nil {
		return nil
	}
	return hook(ctx, call)
}

// GetDevicePluginOptions implements api.DevicePluginServer.
func (p *Plugin) GetDevicePluginOptions(context.Context, *api.Empty) (*api.DevicePluginOptions, error) {
	return p.options, nil
}

// ListAndWatch implements api.DevicePluginServer.
func (p *Plugin) ListAndWatch(_ *api.Empty, stream grpc.ServerStreamingServer[api.ListAndWatchResponse]) error {
	for {
		p.mu.Lock()
		devices, changed := p.devices, p.changed.Next()
		p.mu.Unlock()
		if err := stream.Send(&api.ListAndWatchResponse{Devices: devices}); err != nil {
			return err
		}
		select {
		case <-changed:
		case <-stream.Context().Done():
			return nil
		}
	}
}

// GetPreferredAllocation implements api.DevicePluginServer.
func (p *Plugin) GetPreferredAllocation(ctx context.Context, r *api.PreferredAllocationRequest) (*api.PreferredAllocationResponse, error) {
	c := r.GetContainerRequests()[0]
	available, must := c.GetAvailableDeviceIDs(), c.GetMustIncludeDeviceIDs()
	ids := slices.Concat(must, available[len(available)-int(c.GetAllocationSize())+len(must):])
	reply := &api.PreferredAllocationResponse{ContainerResponses: []*api.ContainerPreferredAllocationResponse{{DeviceIDs: ids}}}
	return reply, p.recordCall(ctx, "GetPreferredAllocation", available)
}

// Allocate implements api.DevicePluginServer.
func (p *Plugin) Allocate(ctx context.Context, r *api.AllocateRequest) (*api.AllocateResponse, error) {
	ids := r.GetContainerRequests()[0].GetDevicesIds()
	c := &api.ContainerAllocateResponse{
		Envs:        map[string]string{"DEVICES": strings.Join(ids, ",")},
		Annotations: map[string]string{"example.com/driver": "fake"},
		Mounts:      []*api.Mount{{HostPath: "/opt/driver", ContainerPath: "/driver", ReadOnly: true}},
	}
	for _, id := range ids {
		c.Devices = append(c.Devices, &api.DeviceSpec{HostPath: "/dev/" + id, ContainerPath: "/dev/" + id, Permissions: "rw"})
		c.CdiDevices = append(c.CdiDevices, &api.CDIDevice{Name: "example.com/fake=" + id})
	}
	return &api.AllocateResponse{ContainerResponses: []*api.ContainerAllocateResponse{c}}, p.recordCall(ctx, "Allocate", ids)
}

// PreStartContainer implements api.DevicePluginServer.
func (p *Plugin) PreStartContainer(ctx context.Context, r *api.PreStartContainerRequest) (*api.PreStartContainerResponse, error) {
	return &api.PreStartContainerResponse{}, p.recordCall(ctx, "PreStartContainer", r.GetDevicesIds())
}
