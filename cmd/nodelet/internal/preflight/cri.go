package preflight

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// Runtime is a CRI runtime, of which the checks only read. They ask for no events:
// in containerd 1.7 whoever subscribes takes one away from the agent that runs.
type Runtime interface {
	runtimeapi.RuntimeServiceClient
	runtimeapi.ImageServiceClient
	io.Closer
}

// client is a Runtime behind sockets.
type client struct {
	runtimeapi.RuntimeServiceClient
	runtimeapi.ImageServiceClient
	connections []*grpc.ClientConn
}

// messageBytes is how long an answer may be; lists of a full machine are longer
// than what gRPC allows by itself.
const messageBytes = 16 << 20

func connect(runtime, images string) (Runtime, error) {
	c := &client{}
	for _, path := range []string{runtime, images} {
		conn, err := grpc.NewClient("unix://"+path, grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(messageBytes)))
		if err != nil {
			return nil, errors.Join(fmt.Errorf("cannot connect to %s: %w", path, err), c.Close())
		}
		c.connections = append(c.connections, conn)
	}
	c.RuntimeServiceClient = runtimeapi.NewRuntimeServiceClient(c.connections[0])
	c.ImageServiceClient = runtimeapi.NewImageServiceClient(c.connections[1])
	return c, nil
}

// Close implements io.Closer.
func (c *client) Close() error {
	var failures []error
	for _, conn := range c.connections {
		failures = append(failures, conn.Close())
	}
	return errors.Join(failures...)
}

// criConfig is the part of containerd's CRI configuration that its verbose
// status shows and that matters here. The keys are those of containerd 1.6 to
// 2.4; what a version or another runtime does not show stays empty.
type criConfig struct {
	SandboxImage string `json:"sandboxImage"` // until 1.7
	CNI          struct {
		BinDir  string   `json:"binDir"`  // until 2.0
		BinDirs []string `json:"binDirs"` // since 2.1
		ConfDir string   `json:"confDir"`
	} `json:"cni"`
	Containerd struct {
		DefaultRuntimeName string `json:"defaultRuntimeName"`
		Runtimes           map[string]struct {
			Type    string         `json:"runtimeType"`
			Options map[string]any `json:"options"`
		} `json:"runtimes"`
	} `json:"containerd"`
	ContainerdRootDir string `json:"containerdRootDir"`
}

// parseConfig reads the verbose status; the zero value stands for one that is
// not in containerd's form.
func parseConfig(info map[string]string) criConfig {
	var c criConfig
	if err := json.Unmarshal([]byte(info["config"]), &c); err != nil {
		return criConfig{}
	}
	return c
}

// systemdCgroup reports what the options of the default runtime say.
func (c criConfig) systemdCgroup() bool {
	on, is := c.Containerd.Runtimes[c.Containerd.DefaultRuntimeName].Options["SystemdCgroup"].(bool)
	return is && on
}

// binary returns the OCI runtime that a handler names, or "" for the shim's default.
func (c criConfig) binary(handler string) string {
	name, _ := c.Containerd.Runtimes[handler].Options[binaryOption].(string)
	return name
}

// confDir and binDirs are where the runtime looks for CNI, or where containerd
// looks by default.
func (c criConfig) confDir() string { return cmp.Or(c.CNI.ConfDir, "/etc/cni/net.d") }

func (c criConfig) binDirs() []string {
	if len(c.CNI.BinDirs) > 0 {
		return c.CNI.BinDirs
	}
	return []string{cmp.Or(c.CNI.BinDir, "/opt/cni/bin")}
}

// unserved reports whether the answer is that there is no CRI at this socket.
func unserved(err error) bool {
	return status.Code(err) == codes.Unimplemented && strings.Contains(status.Convert(err).Message(), "unknown service runtime.v1.")
}

// said is what an error of a call tells people.
func said(err error) string {
	if errors.Is(err, context.DeadlineExceeded) || status.Code(err) == codes.DeadlineExceeded {
		return fmt.Sprintf("no answer within %s", callTimeout)
	}
	return status.Convert(err).Message()
}
