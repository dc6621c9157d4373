// Command miniagent is an example of a node agent that uses only the public packages of the pod engine. It runs the Pods of a
// directory, with the sidecars of the SidecarSets there. It changes images, CPU and memory in place, and replaces a pod when a change
// requires that. Pods keep running when it exits. Run it as root; it can share containerd with nodelet.
//
// main.go starts the engine, agent.go has the sync loop, and manifests.go reads the directory.
package main

import (
	"context"
	"flag"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"nodelet.dev/nodelet/pleg"
	"nodelet.dev/nodelet/podworkers"
	"nodelet.dev/nodelet/runtime"
)

func main() {
	endpoint := flag.String("endpoint", "/run/containerd/containerd.sock", "the container runtime's socket")
	manifestDir := flag.String("manifests", "/etc/mini", "the directory of *.yaml files")
	rootDir := flag.String("root", "/var/lib/mini", "the absolute path of the directory for state, volumes and logs")
	flag.Parse()
	if flag.NArg() > 0 {
		log.Fatalf("unexpected argument %q; see -help", flag.Arg(0))
	}

	options := runtime.Options{RuntimeEndpoint: *endpoint, ResolvConf: "/etc/resolv.conf"}
	interrupted, stopNotify := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(interrupted.Done(), options, *manifestDir, *rootDir)
	stopNotify()
	if err != nil {
		log.Fatal(err)
	}
}

// run starts the engine, and runs the sync loop until stop is closed.
func run(stop <-chan struct{}, options runtime.Options, manifestDir, rootDir string) error {
	// The engine's context is independent of stop, because the workers need the client to finish their calls during the shutdown.
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()

	// The client talks to the container runtime, and reconnects by itself.
	options.Node.PodLogsDir = filepath.Join(rootDir, "logs")
	client := runtime.New(options)
	clientErr := make(chan error, 1)
	go func() {
		clientErr <- client.Run(ctx)
	}()

	// Each pod gets a worker. Open resumes the pods of the previous run from the state file in rootDir.
	workers, err := podworkers.Open(ctx, podworkers.Config{Runtime: client, RootDir: rootDir})
	if err != nil {
		return err
	}
	defer workers.Stop(ctx)

	// The pod lifecycle event generator (PLEG) reports the pods whose containers have changed.
	generator := pleg.NewEvented(client, pleg.Options{})
	go generator.Run(ctx)

	configCh := make(chan *desiredState)
	go watchManifests(ctx, manifestDir, rootDir, configCh)

	a := &agent{workers: workers, generator: generator}
	return a.syncLoop(configCh, clientErr, stop)
}
