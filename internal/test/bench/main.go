// Command bench compares nodelet with the kubelet, Kubernetes, podman, Docker and raw CRI calls in one run, because figures of two
// runs on a shared machine are not comparable. It is the program behind make bench.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"nodelet.dev/nodelet/internal/test/testenv"
)

// options are the flags.
type options struct {
	nodelet, kubelet string
	docker, compose  string
	podman, crun     string
	baselines        map[string]string // the paths of earlier versions of nodelet, by subject
	flavor           string
	stages           *regexp.Regexp
	hostNetwork      bool
	profiles         string
	chart            string
	rounds           int
	samples          int // per single-pod metric and round
	burst            int // pods at once
	idlePods         int // pods in the idle measurement
	idle             int // seconds to watch an idle agent
	applications     int // the base size of the stage growth
	scale            string
	probedPods       int
	sim              int // simulation runs
}

func (o *options) setBaselines(paths string) error {
	o.baselines = map[string]string{}
	for i, path := range strings.Fields(paths) {
		o.baselines[fmt.Sprint("baseline-", i+1)] = path
	}
	return nil
}

func (o *options) baselineSubjects() []string { return slices.Sorted(maps.Keys(o.baselines)) }

func main() {
	o := options{stages: regexp.MustCompile("")}
	flag.StringVar(&o.nodelet, "nodelet", "bin/nodelet", "the binary to measure")
	flag.StringVar(&o.kubelet, "kubelet", "", "a kubelet to compare it with; the stage application adds a control plane")
	flag.StringVar(&o.docker, "docker", "", "absolute path of Debian's unpacked docker.io to compare it with, in the stage alternatives")
	flag.StringVar(&o.compose, "compose", "", "a docker-compose for that Docker")
	flag.StringVar(&o.podman, "podman", "", "a podman to compare it with, in the stages podman and stack")
	flag.StringVar(&o.crun, "crun", "", "absolute path of a crun to compare with runc, in the stages single, swap, burst and podman")
	flag.Func("baseline", "earlier versions, separated by spaces, for the stages command, typical, single, burst, application and growth",
		o.setBaselines)
	flag.StringVar(&o.flavor, "flavor", string(testenv.V2), "containerd to measure on: debian or v2")
	flag.Func("run", "regular expression for the stages to run", func(text string) (err error) {
		o.stages, err = regexp.Compile(text)
		return err
	})
	flag.BoolVar(&o.hostNetwork, "host-network", true, "run pods in the host network, so that CNI does not hide the agents' cost")
	flag.StringVar(&o.profiles, "profiles", "", "directory that receives nodelet's profiles of the change stages")
	flag.StringVar(&o.chart, "chart", "bin/bench.svg", "file that receives a chart of the comparison with the kubelet and Kubernetes")
	flag.IntVar(&o.rounds, "rounds", 3, "rounds in which the agents take turns")
	flag.IntVar(&o.samples, "samples", 5, "samples of each single-pod measure in a round")
	flag.IntVar(&o.burst, "burst", 50, "pods of a burst")
	flag.IntVar(&o.idlePods, "many", 100, "pods for the idle figures")
	flag.IntVar(&o.idle, "idle", 120, "seconds to watch an idle agent; Go collects garbage every 120")
	flag.IntVar(&o.applications, "applications", 20, "applications in the stage growth, which also measures ten times as many")
	flag.StringVar(&o.scale, "scale", "1000,5000", "numbers of pods on an in-memory runtime")
	flag.IntVar(&o.probedPods, "probed", 1000, "pods with three probes each on an in-memory runtime")
	flag.IntVar(&o.sim, "sim", 40, "number of simulation runs")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, o)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

// checkEnvironment refuses settings of Go's garbage collector. Both agents and containerd would inherit the settings, which can double
// their memory.
func checkEnvironment() error {
	for _, name := range []string{"GOGC", "GOMEMLIMIT"} {
		if os.Getenv(name) != "" {
			return fmt.Errorf("%s is set, and would change the memory and the CPU time of the measured programs; unset it", name)
		}
	}
	return nil
}

func run(ctx context.Context, o options) (err error) {
	if err := checkEnvironment(); err != nil {
		return err
	}
	if description := os.Getenv(machineVariable); description != "" {
		return runInMachine(ctx, o, description)
	}
	if err := isolate(ctx); err != nil {
		return err
	}
	dir, err := os.MkdirTemp("/var/tmp", "nb")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, testenv.UnmountBelow(dir), os.RemoveAll(dir)) }()
	r := newResults()
	for i, s := range []struct {
		name string
		run  func(context.Context, options, string, *results) error
	}{
		{"command", commandStart},
		{"", onContainerd}, // selects its own stages
		{"application", deployApplications},
		{"podman", onPodman},
		{"stack", wholeStack},
		{"alternatives", alternatives},
		{"change-pods", changeWithPods},
		{"change-files", changeWithFiles},
		{"change-watchers", changeWithWatchers},
		{"change-services", changeWithServices},
		{"growth", growth},
		{"policies", networkPolicies},
		{"commands", commands},
		{"job", job},
		{"scale", scale},
		{"probes", probeCost},
		{"simulator", simulate},
	} {
		if ctx.Err() == nil && (s.name == "" || o.stages.MatchString(s.name)) {
			err = errors.Join(err, s.run(ctx, o, filepath.Join(dir, strconv.Itoa(i)), r))
		}
	}
	// The results before a failure are worth reading too.
	fmt.Fprintf(os.Stdout, "The OCI runtime is %s, except in columns that name crun.\n", testenv.OCIRuntime())
	hugePages, _ := os.ReadFile("/sys/kernel/mm/transparent_hugepage/enabled") // a kernel may lack them
	fmt.Fprintf(os.Stdout, "Transparent huge pages: %s\n", hugePages)
	r.writeComparison(os.Stdout)
	r.writeApplications(os.Stdout)
	r.writeStack(os.Stdout)
	r.writeAlternatives(os.Stdout)
	r.writePair(os.Stdout, subjectCrun, subjectNodelet)
	r.writePair(os.Stdout, subjectPolicies, subjectNodelet)
	r.writePair(os.Stdout, subjectNodelet, subjectPodman)
	r.writePair(os.Stdout, subjectCrun, subjectPodmanCrun)
	for _, baseline := range o.baselineSubjects() {
		r.writePair(os.Stdout, subjectNodelet, baseline)
	}
	r.writeCommands(os.Stdout)
	r.writeScaling(os.Stdout)
	r.writeSamples(os.Stdout)
	if bars := r.chartBars(o); len(bars) > 0 {
		err = errors.Join(err, os.WriteFile(o.chart, []byte(chartSVG(bars)), 0o644))
	}
	return err
}
