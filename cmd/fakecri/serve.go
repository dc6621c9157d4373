package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/runtime/fakecri"
)

const example = `  # Start with 500 pods of three containers each, emulating containerd 2.4
  fakecri --socket /tmp/fakecri.sock --pods 500 --containers 3

  # Delay RunPodSandbox by 300 ms and other calls by 2 ms, and drop the response to the first start of "web"
  fakecri --socket /tmp/fakecri.sock --latency 2ms --latency RunPodSandbox=300ms \
    --fault 'StartContainer container=web mode=after'

  # Run nodelet against it
  nodelet run --runtime-endpoint unix:///tmp/fakecri.sock`

// settings holds the flag values.
type settings struct {
	socket     string
	flavor     string
	pods       int
	containers int
	latencies  []string
	faults     []string
	images     []string
	events     bool
	logFiles   bool
	imageStore bool
	prefix     string
}

// initialImage is the image of the pods that --pods creates.
const initialImage = "nodelet.local/premade:1"

func command() *cobra.Command {
	var set settings
	cmd := &cobra.Command{
		Use:   "fakecri --socket PATH",
		Short: "Serve an in-memory CRI runtime",
		Long: "fakecri serves CRI v1 on a Unix socket and emulates containerd in memory.\n" +
			"Containers are simulated, and support sleep, true, false and sh -c with a few commands.\n\n" +
			"A fault is an RPC name or *, followed by key=value pairs. Keys: container, uid, image (filters); nth (first\n" +
			"affected call); times (number of calls, -1 for all); mode (before, after, late, hang, hang-after, slow);\n" +
			"code, message (the returned error); delay (for late and slow).",
		Example:       example,
		Args:          cobra.NoArgs,
		SilenceUsage:  true,
		SilenceErrors: true,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return serve(cmd.Context(), set, cmd.OutOrStdout())
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&set.socket, "socket", "", "unix socket to serve on (required)")
	flags.StringVar(&set.flavor, "flavor", string(fakecri.Containerd24), "containerd version to emulate: 1.6 or 2.4")
	flags.IntVar(&set.pods, "pods", 0, "number of running pods to create at startup")
	flags.IntVar(&set.containers, "containers", 1, "number of containers in each of those pods")
	flags.StringArrayVar(&set.latencies, "latency", nil, "RPC latency: DURATION for all calls, or RPC=DURATION; may be repeated")
	flags.StringArrayVar(&set.faults, "fault", nil, "fault to inject, in the format above; may be repeated")
	flags.StringArrayVar(&set.images, "image", nil,
		"image that is already present (any other can be pulled): NAME, or NAME=SCRIPT to set its command; may be repeated")
	flags.BoolVar(&set.imageStore, "image-store", false, "also serve the part of containerd's own API that lists, pins and removes images")
	flags.StringVar(&set.prefix, "address-prefix", "10.88", "first two octets of pod addresses; with 127.N, the host can reach the pods")
	flags.BoolVar(&set.events, "events", true, "serve GetContainerEvents")
	flags.BoolVar(&set.logFiles, "log-files", false, "write container logs to each pod's log directory")
	if err := cmd.MarkFlagRequired("socket"); err != nil {
		panic(err) // the flag is defined above
	}
	return cmd
}

func serve(ctx context.Context, set settings, out io.Writer) error {
	options, err := set.options()
	if err != nil {
		return err
	}
	server := fakecri.New(options)
	defer server.Close()
	if err := createInitialPods(ctx, server, set.pods, set.containers); err != nil {
		return err
	}
	for _, line := range set.faults {
		fault, err := fakecri.ParseFault(line)
		if err != nil {
			return err
		}
		server.Inject(fault)
	}
	if set.imageStore {
		stop, err := listenWithImageStore(ctx, server, set.socket)
		if err != nil {
			return err
		}
		defer stop()
	} else if err := server.Listen(set.socket); err != nil {
		return err
	}
	if _, err := fmt.Fprintf(out, "fakecri: containerd %s on unix://%s, %s; press Ctrl-C to stop\n",
		options.Flavor, set.socket, printable.Count(set.pods, "pod")); err != nil {
		return fmt.Errorf("cannot write to standard output: %w", err)
	}
	<-ctx.Done()
	return report(out, server)
}

func (set settings) options() (fakecri.Options, error) {
	o := fakecri.Options{
		Flavor: fakecri.Flavor(set.flavor), NoEvents: !set.events, PullAny: true, LogFiles: set.logFiles, AddressPrefix: set.prefix,
		Images:  []fakecri.Image{{Ref: initialImage, Present: true}},
		Latency: map[string]time.Duration{},
	}
	if o.Flavor != fakecri.Containerd16 && o.Flavor != fakecri.Containerd24 {
		return o, fmt.Errorf("invalid --flavor %q: must be %s or %s", set.flavor, fakecri.Containerd16, fakecri.Containerd24)
	}
	if set.pods < 0 || set.containers < 0 {
		return o, fmt.Errorf("invalid --pods %d or --containers %d: the numbers must not be negative", set.pods, set.containers)
	}
	if address, err := netip.ParseAddr(set.prefix + ".0.1"); err != nil || !address.Is4() {
		return o, fmt.Errorf("invalid --address-prefix %q: must be two octets, such as 10.88", set.prefix)
	}
	for _, text := range set.images {
		name, script, hasScript := strings.Cut(text, "=")
		image := fakecri.Image{Ref: name, Present: true}
		if hasScript {
			image.Command = []string{"sh", "-c", script}
		}
		o.Images = append(o.Images, image)
	}
	for _, text := range set.latencies {
		call, value, found := strings.Cut(text, "=")
		if !found {
			call, value = "", text
		}
		latency, err := time.ParseDuration(value)
		if err != nil {
			return o, fmt.Errorf("invalid --latency %q: %w", text, err)
		}
		o.Latency[call] = latency
	}
	return o, nil
}

// createInitialPods creates running pods. It calls the server directly, which bypasses latency and the call log.
func createInitialPods(ctx context.Context, server *fakecri.Server, pods, containers int) error {
	for i := range pods {
		config := &runtimeapi.PodSandboxConfig{
			Metadata: &runtimeapi.PodSandboxMetadata{
				Name: fmt.Sprintf("premade-%d", i), Namespace: "fakecri", Uid: fmt.Sprintf("fakecri-premade-%d", i),
			},
			Labels: map[string]string{"app": "premade"},
		}
		sandbox, err := server.RunPodSandbox(ctx, &runtimeapi.RunPodSandboxRequest{Config: config})
		if err != nil {
			return fmt.Errorf("cannot create pod %s: %w", config.GetMetadata().GetName(), err)
		}
		for j := range containers {
			created, err := server.CreateContainer(ctx, &runtimeapi.CreateContainerRequest{
				PodSandboxId: sandbox.GetPodSandboxId(), SandboxConfig: config,
				Config: &runtimeapi.ContainerConfig{
					Metadata: &runtimeapi.ContainerMetadata{Name: fmt.Sprintf("c%d", j)},
					Image:    &runtimeapi.ImageSpec{Image: initialImage},
				},
			})
			if err != nil {
				return fmt.Errorf("cannot create a container of pod %s: %w", config.GetMetadata().GetName(), err)
			}
			if _, err := server.StartContainer(ctx, &runtimeapi.StartContainerRequest{ContainerId: created.GetContainerId()}); err != nil {
				return fmt.Errorf("cannot start a container of pod %s: %w", config.GetMetadata().GetName(), err)
			}
		}
	}
	return nil
}

// report prints the number of calls per RPC.
func report(out io.Writer, server *fakecri.Server) error {
	counts := map[string]int{}
	for _, call := range server.Calls() {
		counts[call.RPC]++
	}
	var text strings.Builder
	for _, rpc := range slices.Sorted(maps.Keys(counts)) {
		fmt.Fprintf(&text, "%8d %s\n", counts[rpc], rpc)
	}
	if _, err := io.WriteString(out, text.String()); err != nil {
		return fmt.Errorf("cannot write to standard output: %w", err)
	}
	return nil
}
