package testenv

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	versionapi "github.com/containerd/containerd/api/services/version/v1"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/emptypb"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

const (
	readyWait     = 60 * time.Second
	pollPeriod    = 20 * time.Millisecond
	stateFileName = "rig.json"
	messageSize   = 16 << 20
)

// Containerd is a private containerd instance. Only Endpoint, Address and Dial are safe for concurrent use.
type Containerd struct {
	env    []string // see Settings.Env
	layout layout
	saved  savedState
	daemon *daemon
}

// savedState is the persisted state that another process needs to stop the instance.
type savedState struct {
	Flavor   Flavor   `json:"flavor"`
	Binaries binaries `json:"binaries"`
	Network  network  `json:"network"`
	Pid      int      `json:"pid"`
	// StartTicks is the process start time, which detects PID reuse.
	StartTicks uint64 `json:"startTicks"`
	// OwnerPid and OwnerTicks identify the owning test process. They are zero without an owner.
	OwnerPid   int    `json:"ownerPid,omitempty"`
	OwnerTicks uint64 `json:"ownerTicks,omitempty"`
	// HadCgroups is set if CRI's default cgroups existed before the instance.
	HadCgroups bool `json:"hadCgroups,omitempty"`
}

// Start creates the directory, starts containerd, waits for RuntimeReady and NetworkReady, and imports the sandbox and
// busybox images. The daemon has its own session and outlives this process until Stop is called, possibly after [Open]
// in another process.
func Start(ctx context.Context, o Options) (*Containerd, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, err
	}
	found, err := findBinaries(o)
	if err != nil {
		return nil, err
	}
	l := layout(o.Dir)
	if _, err := os.Stat(l.file(stateFileName)); err == nil {
		return nil, fmt.Errorf("cannot start containerd in %s: an instance already exists; open or stop it", o.Dir)
	}
	c := &Containerd{layout: l, saved: savedState{Flavor: o.Flavor, Binaries: found, HadCgroups: len(defaultCgroups()) > 0}}
	if o.Owned {
		c.saved.OwnerPid, c.saved.OwnerTicks = os.Getpid(), startTicks(os.Getpid())
	}
	if err := c.prepare(ctx, o); err != nil {
		return nil, err
	}
	if err := c.bringUp(ctx); err != nil {
		tail := lastLines(c.Log(), 20)
		return nil, errors.Join(fmt.Errorf("cannot start containerd in %s: %w\n%s", o.Dir, err, tail), c.Stop(ctx))
	}
	return c, nil
}

// Open loads the running or stopped instance in dir, which another process may have started.
func Open(dir string) (*Containerd, error) {
	data, err := os.ReadFile(filepath.Join(dir, stateFileName))
	if err != nil {
		return nil, fmt.Errorf("cannot open the containerd instance in %s: %w", dir, err)
	}
	c := &Containerd{layout: layout(dir)}
	if err := json.Unmarshal(data, &c.saved); err != nil {
		return nil, fmt.Errorf("cannot open the containerd instance in %s: %w", dir, err)
	}
	c.daemon = findDaemon(c.saved.Pid, c.saved.StartTicks)
	return c, nil
}

func (c *Containerd) prepare(ctx context.Context, o Options) error {
	if err := os.MkdirAll(o.Dir, 0o711); err != nil {
		return fmt.Errorf("cannot create the instance's directory: %w", err)
	}
	var err error
	if c.saved.Network, err = pickNetwork(ctx); err != nil {
		return err
	}
	if err := mountStore(c.layout.file("root"), o.StoreBytes); err != nil {
		return err
	}
	if err := writeConfig(c.layout, o.Flavor, c.saved.Binaries.Runc, Settings{}); err != nil {
		return err
	}
	return writeCNI(c.layout, c.saved.Network, o.Masquerade)
}

func mountStore(dir string, size int64) error {
	if size == 0 {
		return nil
	}
	err := os.MkdirAll(dir, 0o711)
	if err == nil {
		err = unix.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%d,mode=711", size))
	}
	if err != nil {
		return fmt.Errorf("cannot mount a tmpfs for containerd's root: %w", err)
	}
	return nil
}

func (c *Containerd) bringUp(ctx context.Context) error {
	if err := c.startDaemon(); err != nil {
		return err
	}
	busybox, err := Busybox(ctx, "1")
	if err != nil {
		return err
	}
	pause, err := Pause(ctx)
	if err != nil {
		return err
	}
	if err := c.waitReady(ctx); err != nil {
		return err
	}
	return c.Import(ctx, map[string]v1.Image{BusyboxImage: busybox, PauseImage: pause})
}

func (c *Containerd) startDaemon() error {
	d, err := startDaemon(c.saved.Binaries, c.layout, c.env)
	if err != nil {
		return err
	}
	c.daemon = d
	c.saved.Pid, c.saved.StartTicks = d.pid, d.startTicks
	return c.save()
}

func (c *Containerd) save() error {
	data, err := json.MarshalIndent(c.saved, "", "  ")
	if err != nil {
		return fmt.Errorf("cannot encode the instance's description: %w", err)
	}
	if err := os.WriteFile(c.layout.file(stateFileName), data, 0o600); err != nil {
		return fmt.Errorf("cannot write the instance's description: %w", err)
	}
	return nil
}

// Address is the path of the instance's socket.
func (c *Containerd) Address() string { return c.layout.socket() }

// Endpoint returns the socket's URL for CRI clients.
func (c *Containerd) Endpoint() string { return "unix://" + c.Address() }

// Dir is the directory that holds the instance.
func (c *Containerd) Dir() string { return string(c.layout) }

// Flavor is the build that the instance runs.
func (c *Containerd) Flavor() Flavor { return c.saved.Flavor }

// Ctr is the path of the client program that belongs to the instance's build.
func (c *Containerd) Ctr() string { return c.saved.Binaries.Ctr }

// Log returns what the daemon has written so far, over all its restarts.
func (c *Containerd) Log() string {
	data, err := os.ReadFile(c.layout.log())
	if err != nil {
		return err.Error()
	}
	return string(data)
}

// Dial connects to the instance. The caller must close the connection.
func (c *Containerd) Dial() (*grpc.ClientConn, error) {
	conn, err := grpc.NewClient(c.Endpoint(), grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(messageSize)))
	if err != nil {
		return nil, fmt.Errorf("cannot connect to %s: %w", c.Endpoint(), err)
	}
	return conn, nil
}

// Kill9 simulates a daemon crash. Containers and their shims keep running.
func (c *Containerd) Kill9(ctx context.Context) error {
	return c.daemon.kill(ctx)
}

// Restart stops the daemon gracefully if it is running, starts it and waits until it is ready. Containers keep running.
func (c *Containerd) Restart(ctx context.Context) error {
	if err := c.daemon.terminate(ctx); err != nil {
		return err
	}
	if err := c.startDaemon(); err != nil {
		return err
	}
	return c.waitReady(ctx)
}

// Reconfigure rewrites the configuration and restarts the daemon. It waits until CRI is ready or, if CRI is disabled,
// until containerd responds.
func (c *Containerd) Reconfigure(ctx context.Context, s Settings) error {
	if err := writeConfig(c.layout, c.saved.Flavor, c.saved.Binaries.Runc, s); err != nil {
		return err
	}
	c.env = s.Env
	if !s.DisableCRI {
		return c.Restart(ctx)
	}
	if err := c.daemon.terminate(ctx); err != nil {
		return err
	}
	if err := c.startDaemon(); err != nil {
		return err
	}
	return c.withRuntime(ctx, func(ctx context.Context, conn *grpc.ClientConn) error {
		return poll(ctx, func() error {
			if !c.daemon.running() {
				return errExited
			}
			_, err := versionapi.NewVersionClient(conn).Version(ctx, &emptypb.Empty{})
			return err
		})
	})
}

// CNIConfig is the path of the instance's network configuration.
func (c *Containerd) CNIConfig() string { return filepath.Join(c.layout.cniConf(), cniConfigName) }

func (c *Containerd) waitReady(ctx context.Context) error {
	return c.withRuntime(ctx, func(ctx context.Context, conn *grpc.ClientConn) error {
		return poll(ctx, func() error {
			if !c.daemon.running() {
				return errExited
			}
			status, err := runtimeapi.NewRuntimeServiceClient(conn).Status(ctx, &runtimeapi.StatusRequest{})
			if err != nil {
				return err
			}
			for _, condition := range status.GetStatus().GetConditions() {
				// Only these two are about readiness; containerd also reports deprecation warnings this way.
				if (condition.GetType() == "RuntimeReady" || condition.GetType() == "NetworkReady") && !condition.GetStatus() {
					return fmt.Errorf("containerd is not ready: %s: %s %s", condition.GetType(), condition.GetReason(), condition.GetMessage())
				}
			}
			return nil
		})
	})
}

func (c *Containerd) waitImage(ctx context.Context, ref string) error {
	return c.withRuntime(ctx, func(ctx context.Context, conn *grpc.ClientConn) error {
		return poll(ctx, func() error {
			status, err := runtimeapi.NewImageServiceClient(conn).ImageStatus(ctx,
				&runtimeapi.ImageStatusRequest{Image: &runtimeapi.ImageSpec{Image: ref}})
			if err != nil {
				return err
			}
			if status.GetImage() == nil {
				return fmt.Errorf("CRI does not report image %s", ref)
			}
			return nil
		})
	})
}

func (c *Containerd) withRuntime(ctx context.Context, do func(context.Context, *grpc.ClientConn) error) error {
	conn, err := c.Dial()
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	ctx, cancel := context.WithTimeout(ctx, readyWait)
	defer cancel()
	return do(ctx, conn)
}

var errExited = errors.New("containerd exited")

// poll retries until the check succeeds, the daemon exits or ctx is done, and returns the last result.
func poll(ctx context.Context, check func() error) error {
	for {
		err := check()
		if err == nil || errors.Is(err, errExited) {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(pollPeriod):
		}
	}
}

// Running reports whether the daemon runs.
func (c *Containerd) Running() bool { return c.daemon.running() }
