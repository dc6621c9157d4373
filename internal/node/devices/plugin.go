package devices

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/validate/content"
	pluginapi "k8s.io/kubelet/pkg/apis/deviceplugin/v1beta1"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/node/devices/ledger"
	"nodelet.dev/nodelet/internal/node/plugins"
	"nodelet.dev/nodelet/internal/pod"
)

const (
	connectTimeout = 10 * time.Second
	maxReplyBytes  = 4 << 20 // the kubelet's limit
)

// plugin is a connection to a device plug-in.
type plugin struct {
	name        corev1.ResourceName
	conn        *grpc.ClientConn
	client      pluginapi.DevicePluginClient
	options     *pluginapi.DevicePluginOptions
	allocateSem chan struct{} // held during an allocation
}

// close cancels the plug-in's watch and its calls. It may be called repeatedly.
func (p *plugin) close() { _ = p.conn.Close() }

// Connect registers the plug-in at a socket for a resource, in place of any earlier one. ctx bounds only this call.
func (m *Manager) Connect(ctx context.Context, name, socket string, versions []string) (disconnect func(), err error) {
	if !slices.Contains(versions, pluginapi.Version) {
		return nil, fmt.Errorf("device plug-in %.256q supports API versions %.64q; nodelet needs %s", name, versions, pluginapi.Version)
	}
	if !pod.ExtendedResource(corev1.ResourceName(name)) || strings.HasPrefix(name, corev1.DefaultResourceRequestsPrefix) ||
		len(content.IsLabelKey(corev1.DefaultResourceRequestsPrefix+name)) > 0 {
		return nil, fmt.Errorf("resource name %.256q must be an extended resource name, such as example.com/gpu", name)
	}
	p, err := m.dial(ctx, corev1.ResourceName(name), socket)
	if err != nil {
		return nil, fmt.Errorf("cannot connect to the device plug-in of %s at %s: %s", name, socket, errorMessage(err))
	}
	m.mu.Lock()
	old := m.plugins[p.name]
	if m.stopped {
		err = errors.New("the agent is stopping")
	} else if err = m.allocations.Register(p.name); err == nil {
		m.plugins[p.name] = p
		m.watchers.Go(func() { m.watch(p) }) //nolint:contextcheck // the connection outlives the call
	}
	m.mu.Unlock()
	if err != nil {
		p.close()
		return nil, fmt.Errorf("cannot register the device plug-in of %s: %w", name, err)
	}
	if old != nil {
		old.close()
	}
	host.Notify(m.dirty)
	m.o.Event(corev1.EventTypeNormal, "DevicePluginRegistered", "The device plug-in of "+name+" registered")
	return p.close, nil
}

func (m *Manager) dial(ctx context.Context, name corev1.ResourceName, socket string) (*plugin, error) {
	conn, err := plugins.NewClient(m.Dial, socket, grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxReplyBytes)))
	if err != nil {
		return nil, err
	}
	p := &plugin{name: name, conn: conn, client: pluginapi.NewDevicePluginClient(conn), allocateSem: make(chan struct{}, 1)}
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	// Some plug-ins register before they listen.
	if p.options, err = p.client.GetDevicePluginOptions(ctx, &pluginapi.Empty{}, grpc.WaitForReady(true)); err != nil {
		p.close()
		return nil, err
	}
	return p, nil
}

// watch applies the plug-in's device lists until its stream ends. The plug-in must then register again.
func (m *Manager) watch(p *plugin) {
	defer p.close()
	stream, err := p.client.ListAndWatch(context.Background(), &pluginapi.Empty{}) // close ends it
	for last := (*pluginapi.ListAndWatchResponse)(nil); err == nil; {
		var list *pluginapi.ListAndWatchResponse
		if list, err = stream.Recv(); err == nil && !proto.Equal(list, last) { // many plug-ins repeat their list periodically
			last, err = list, m.update(p, list.GetDevices())
		}
	}
	m.mu.Lock()
	current := m.plugins[p.name] == p && !m.stopped
	if current {
		delete(m.plugins, p.name)
		m.allocations.Disconnect(p.name)
	}
	m.mu.Unlock()
	if current {
		host.Notify(m.dirty)
		m.o.Event(corev1.EventTypeWarning, "DevicePluginDisconnected",
			fmt.Sprintf("The device plug-in of %s disconnected: %s; running containers keep their devices", p.name, errorMessage(err)))
	}
}

func (m *Manager) update(p *plugin, list []*pluginapi.Device) (err error) {
	devices := make([]ledger.Device, len(list))
	for i, d := range list {
		devices[i] = ledger.Device{ID: d.GetID(), Healthy: d.GetHealth() == pluginapi.Healthy}
		for _, node := range d.GetTopology().GetNodes() {
			devices[i].NUMA = append(devices[i].NUMA, node.GetID())
		}
	}
	var failed []string
	m.mu.Lock()
	if m.plugins[p.name] == p {
		failed, err = m.allocations.Update(p.name, devices)
	}
	m.mu.Unlock()
	host.Notify(m.dirty)
	if len(failed) > 0 {
		m.o.Event(corev1.EventTypeWarning, "DeviceUnhealthy", fmt.Sprintf("Unhealthy devices of %s: %.512s", p.name, strings.Join(failed, ", ")))
	}
	return err
}

func (m *Manager) disconnectAll() {
	m.mu.Lock()
	m.stopped = true
	all := slices.Collect(maps.Values(m.plugins))
	m.mu.Unlock()
	for _, p := range all {
		p.close()
	}
	m.watchers.Wait()
}

// errorMessage returns an error's message without gRPC's prefix, cut to a length that fits an event.
func errorMessage(err error) string { return fmt.Sprintf("%.1024s", status.Convert(err).Message()) }
