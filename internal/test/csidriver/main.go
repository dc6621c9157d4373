// Command csidriver is a CSI driver for tests. File system volumes are bind-mounted directories, and block volumes are
// loop devices. It refuses calls in an order that the specification forbids, and logs them as VIOLATION.
//
// It takes the flags of the CSI hostpath driver and logs calls in its format, so Kubernetes' CSI specs can use it instead.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"os/signal"
	"path"
	"syscall"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
)

type options struct {
	name, nodeID, endpoint, stateDir, proxyTo string
	attach, checkAttach, topology, nodeExpand bool
	attachLimit                               int64
}

func main() {
	var o options
	flag.StringVar(&o.name, "drivername", "test.csi.nodelet.dev", "name of the driver")
	flag.StringVar(&o.nodeID, "nodeid", "", "ID of the node")
	flag.StringVar(&o.endpoint, "endpoint", "/csi/csi.sock", "path of the socket")
	flag.StringVar(&o.stateDir, "statedir", "/data", "directory of the volumes and their state")
	flag.StringVar(&o.proxyTo, "proxy-endpoint", "", "instead of serving, connect each client to a driver that dials this tcp://ADDRESS")
	flag.BoolVar(&o.attach, "enable-attach", false, "offer ControllerPublishVolume")
	flag.BoolVar(&o.checkAttach, "check-attach", false, "require that a volume is attached for as long as it is staged")
	flag.BoolVar(&o.topology, "enable-topology", false, "confine volumes to this node")
	flag.BoolVar(&o.nodeExpand, "node-expand-required", true, "require NodeExpandVolume after ControllerExpandVolume")
	flag.Int64Var(&o.attachLimit, "attach-limit", 0, "number of volumes that the node reports as its limit")
	flag.Int("v", 0, "ignored")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	err := run(ctx, o)
	stop()
	if err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, o options) error {
	_ = os.Remove(o.endpoint) // Listen reports a socket that remains
	listener, err := new(net.ListenConfig).Listen(ctx, "unix", o.endpoint)
	if err != nil {
		return err
	}
	if o.proxyTo != "" {
		return proxy(ctx, listener, path.Base(o.proxyTo))
	}
	d, err := load(o)
	if err != nil {
		return err
	}
	// Also log to a file, because the container log is deleted with the pod.
	calls, err := os.OpenFile(path.Join(d.stateDir, "log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	log.SetOutput(io.MultiWriter(calls, os.Stderr))
	server := grpc.NewServer(grpc.UnaryInterceptor(d.intercept))
	csi.RegisterIdentityServer(server, d)
	csi.RegisterControllerServer(server, d)
	csi.RegisterNodeServer(server, d)
	context.AfterFunc(ctx, server.Stop)
	return server.Serve(listener)
}

// intercept serializes, stores and logs the calls. While the file hold-METHOD exists in the state directory, calls of
// that method take effect but get no answer; while fail-METHOD exists, they fail without effect.
func (d *driver) intercept(ctx context.Context, request any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (reply any, err error) {
	method := path.Base(info.FullMethod)
	if exists(path.Join(d.stateDir, "fail-"+method)) {
		err = fmt.Errorf("%s fails on request", method)
	} else {
		d.mu.Lock()
		reply, err = handle(ctx, request)
		if err := d.save(); err != nil {
			log.Fatal(err)
		}
		d.mu.Unlock()
	}
	call := map[string]any{"Method": info.FullMethod, "Request": request, "Response": reply}
	if err != nil {
		call["Error"], call["FullError"] = err.Error(), status.Convert(err).Proto()
	}
	text, marshalErr := json.Marshal(call)
	if marshalErr != nil {
		return nil, marshalErr
	}
	log.Printf("gRPCCall: %s", text)
	for exists(path.Join(d.stateDir, "hold-"+method)) && ctx.Err() == nil {
		time.Sleep(100 * time.Millisecond)
	}
	return reply, err
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// proxy pairs each client with a connection from the driver, which runs inside the suite and cannot be dialled.
func proxy(ctx context.Context, clients net.Listener, address string) error {
	drivers, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { os.Exit(0) })
	for {
		client, err := clients.Accept()
		if err != nil {
			return err
		}
		driver, err := drivers.Accept()
		if err != nil {
			return err
		}
		for _, pair := range [][2]net.Conn{{client, driver}, {driver, client}} {
			go func() {
				_, _ = io.Copy(pair[0], pair[1]) // either end may close
				_ = pair[0].Close()
			}()
		}
	}
}
