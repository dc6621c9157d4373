package csi

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"k8s.io/apimachinery/pkg/util/version"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/node/plugins"
	"nodelet.dev/nodelet/internal/node/volumes/csi/lifecycle"
)

// driver is a registered driver. The zero value is one that is not registered.
type driver struct {
	lifecycle.Capabilities

	info     DriverInfo
	endpoint string
}

// Register makes a driver available to pods. It replaces an earlier driver of that name.
func (m *Manager) Register(ctx context.Context, name, endpoint string, versions []string) error {
	if !slices.ContainsFunc(versions, isVersion1) {
		return fmt.Errorf("CSI driver %s supports versions %q; nodelet needs 1.x", name, versions)
	}
	d := driver{info: DriverInfo{Name: name}, endpoint: endpoint}
	info, err := call(ctx, m, d, "NodeGetInfo", spec.NodeClient.NodeGetInfo, &spec.NodeGetInfoRequest{})
	if err != nil {
		return err
	}
	d.info.NodeID, d.info.MaxVolumes = info.GetNodeId(), info.GetMaxVolumesPerNode()
	d.info.Topology = info.GetAccessibleTopology().GetSegments()
	if err := m.o.Accept(d.info); err != nil {
		return err
	}
	list, err := call(ctx, m, d, "NodeGetCapabilities", spec.NodeClient.NodeGetCapabilities, &spec.NodeGetCapabilitiesRequest{})
	if err != nil {
		return err
	}
	has := func(t spec.NodeServiceCapability_RPC_Type) bool {
		return slices.ContainsFunc(list.GetCapabilities(), func(c *spec.NodeServiceCapability) bool { return c.GetRpc().GetType() == t })
	}
	d.Capabilities = lifecycle.Capabilities{
		Registered:  true,
		Stage:       has(spec.NodeServiceCapability_RPC_STAGE_UNSTAGE_VOLUME),
		Stats:       has(spec.NodeServiceCapability_RPC_GET_VOLUME_STATS),
		Expand:      has(spec.NodeServiceCapability_RPC_EXPAND_VOLUME),
		MultiWriter: has(spec.NodeServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER),
		MountGroup:  has(spec.NodeServiceCapability_RPC_VOLUME_MOUNT_GROUP),
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.drivers[name] = d
	for _, v := range m.volumes {
		if v.Driver == name {
			v.ResetBackoff()
			host.Notify(v.wake)
		}
	}
	m.o.Changed()
	return nil
}

// Drivers returns the registered drivers, sorted by name.
func (m *Manager) Drivers() []DriverInfo {
	m.mu.Lock()
	defer m.mu.Unlock()
	var all []DriverInfo
	for _, name := range slices.Sorted(maps.Keys(m.drivers)) {
		all = append(all, m.drivers[name].info)
	}
	return all
}

func isVersion1(text string) bool {
	v, err := version.ParseGeneric(text)
	return err == nil && v.Major() == 1
}

// Deregister removes a driver, unless another endpoint has replaced it. Its volumes stay as they are.
func (m *Manager) Deregister(name, endpoint string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.drivers[name].endpoint == endpoint {
		delete(m.drivers, name)
		m.o.Changed()
	}
}

var errNoDriver = errors.New("is not registered on this node")

// callError is a failed call.
type callError struct {
	code codes.Code
	text string
}

func (e *callError) Error() string { return e.text }

func codeOf(err error) codes.Code {
	if e, ok := errors.AsType[*callError](err); ok {
		return e.code
	}
	return codes.Unknown
}

// isFinal reports whether the driver has ended a call with an error. After other errors the call may still be running.
func isFinal(err error) bool {
	e, ok := errors.AsType[*callError](err)
	nonFinal := []codes.Code{codes.Canceled, codes.DeadlineExceeded, codes.Unavailable, codes.ResourceExhausted, codes.Aborted}
	return ok && !slices.Contains(nonFinal, e.code)
}

// call calls a driver over a new connection, so that a restarted driver is reached without a reconnection back-off.
func call[Request, Response any](ctx context.Context, m *Manager, d driver, name string,
	method func(spec.NodeClient, context.Context, Request, ...grpc.CallOption) (Response, error), request Request,
) (response Response, err error) {
	conn, err := plugins.NewClient(m.dial, d.endpoint)
	if err != nil {
		return response, err
	}
	defer conn.Close() //nolint:errcheck // the call's result is known by then
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if response, err = method(spec.NewNodeClient(conn), ctx, request); err != nil {
		s := status.Convert(err)
		return response, &callError{s.Code(), fmt.Sprintf("%s of CSI driver %s failed: %s: %.1000s", name, d.info.Name, s.Code(), s.Message())}
	}
	return response, nil
}
