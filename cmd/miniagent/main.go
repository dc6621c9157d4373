// Command miniagent is an example of a node agent that uses only the public packages of the pod engine. It runs the Pods of a
// directory, with the sidecars of the SidecarSets there. It changes images, CPU and memory in place, and replaces a pod when a change
// requires that. Pods keep running when it exits. Run it as root; it can share containerd with nodelet.
package main

import (
	"context"
	"flag"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"nodelet.dev/nodelet/pleg"
	"nodelet.dev/nodelet/podworkers"
	"nodelet.dev/nodelet/runtime"
)

func main() {
	endpoint := flag.String("endpoint", "/run/containerd/containerd.sock", "the container runtime's socket")
	manifests := flag.String("manifests", "/etc/mini", "the directory of *.yaml files")
	root := flag.String("root", "/var/lib/mini", "the absolute path of the directory for state, volumes and logs")
	if flag.Parse(); flag.NArg() > 0 {
		log.Fatalf("unexpected argument %q; see -help", flag.Arg(0))
	}
	stop, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(stop.Done(), runtime.Options{RuntimeEndpoint: *endpoint, ResolvConf: "/etc/resolv.conf"}, *manifests, *root)
	cancel()
	if err != nil {
		log.Fatal(err)
	}
}

// run starts the engine, and runs the sync loop until stop is closed.
func run(stop <-chan struct{}, options runtime.Options, manifests, root string) error {
	ctx, cancel := context.WithCancel(context.Background()) // the client must outlive the workers' last calls
	defer cancel()
	options.Node.PodLogsDir = filepath.Join(root, "logs")
	client, clientErr := runtime.New(options), make(chan error, 1)
	go func() { clientErr <- client.Run(ctx) }()
	workers, err := podworkers.Open(ctx, podworkers.Config{Runtime: client, RootDir: root}) // Open resumes the stored pods
	if err != nil {
		return err
	}
	defer workers.Stop(ctx)
	generator := pleg.NewEvented(client, pleg.Options{})
	go generator.Run(ctx)

	configCh, plegCh := make(chan *desiredState), generator.Changes().Wait()
	syncCh, housekeepingCh := time.Tick(time.Minute), time.Tick(2*time.Second)
	go watchManifests(ctx, manifests, root, configCh)
	a := agent{workers: workers}
	for {
		select {
		case a.desired = <-configCh:
			a.reconcile()
		case <-plegCh:
			if _, orphans := workers.HandlePLEG(generator.Changes()); orphans != nil {
				a.orphans = orphans
			}
		case <-syncCh:
			workers.ResyncActive()
		case <-housekeepingCh:
			a.housekeeping()
		case <-workers.ReportsReady():
			a.forgetFinishedPods()
		case err := <-clientErr:
			return err
		case <-stop:
			return nil
		}
	}
}
