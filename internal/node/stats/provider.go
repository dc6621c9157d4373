package stats

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/node/cgroups"
	"nodelet.dev/nodelet/internal/node/eviction"
	"nodelet.dev/nodelet/runtime"
)

const (
	// cacheTTL is how long a measurement is cached.
	cacheTTL = 5 * time.Second
	// The interval between the two samples of a CPU rate. If the previous sample is too old, a request for rates takes an
	// extra one first.
	shortestWindow, longestWindow = time.Second, 2 * time.Minute
)

// Runtime reports container usage. *runtime.Client implements it.
type Runtime interface {
	// Usage is keyed by pod UID. It may return partial results with an error.
	Usage(ctx context.Context, uids []types.UID) (map[types.UID][]runtime.ContainerUsage, error)
}

// Cgroups reads the counters of pods. cgroups.StatsReader implements it.
type Cgroups interface {
	StatsOfPod(ctx context.Context, p *corev1.Pod, containerIDs []string) (s cgroups.PodStats, known bool, err error)
	StatsOfAll(ctx context.Context) (s cgroups.Stats, known bool, err error)
}

// UsageSource measures disks and processes, as [Machine] does.
type UsageSource interface {
	Readings(ctx context.Context) eviction.Readings
	Measure(ctx context.Context, pods []*corev1.Pod, s eviction.Signal) []eviction.Pod
}

// Options are the required dependencies of a Provider.
type Options struct {
	// Node is the name of the node.
	Node        string
	Runtime     Runtime
	Cgroups     Cgroups
	UsageSource UsageSource
	Volumes     ClaimPaths
}

// Provider collects node and pod stats. It is safe for concurrent use.
type Provider struct {
	Options
	proc       procfs.FS
	claimStats *claimStatsReader
	// sem serializes measurements and guards the fields below.
	sem  chan struct{}
	last measurement
	// disks caches the disk usage of pods.
	disks map[types.UID]diskUsage
}

type measurement struct {
	at       time.Time
	summary  *statsapi.Summary
	cadvisor Counters
	err      error // why the result is partial
	hasRates bool  // an earlier measurement was available for the CPU rates
	// cpuSamples are cumulative CPU times, keyed by container ID, pod UID, system container name, or "" for the node.
	cpuSamples map[string]cpuSample
}

// New returns a Provider that has measured nothing yet.
func New(o Options) (*Provider, error) {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return nil, fmt.Errorf("cannot measure the node: %w", err)
	}
	return &Provider{
		Options: o, proc: proc, claimStats: &claimStatsReader{statfs: unix.Statfs}, sem: make(chan struct{}, 1), disks: map[types.UID]diskUsage{},
	}, nil
}

// NewProvider is [New] for the real machine.
func (m *Machine) NewProvider(node string) (*Provider, error) {
	return New(Options{Node: node, Runtime: m.Runtime, Cgroups: cgroups.NewStatsReader(m.Cgroups), UsageSource: m, Volumes: m.Volumes})
}

// Usage returns CPU, memory, network and writable layer usage, at most a few seconds old. The result is read-only, is
// partial after an error, and is nil only if ctx is done. The CPU rates can take a second; a caller that shows none uses Sample.
func (p *Provider) Usage(ctx context.Context, pods []corev1.Pod) (*statsapi.Summary, error) {
	if err := p.lock(ctx); err != nil {
		return nil, err
	}
	defer p.unlock()
	return p.usage(ctx, pods)
}

func (p *Provider) lock(ctx context.Context) error {
	select {
	case p.sem <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (p *Provider) unlock() { <-p.sem }

// usage is sample with CPU rates. Only this function waits for a second sample.
func (p *Provider) usage(ctx context.Context, pods []corev1.Pod) (*statsapi.Summary, error) {
	if used, err := p.sample(ctx, pods); used == nil || p.last.hasRates {
		return used, err
	}
	host.Sleep(ctx, shortestWindow-time.Since(p.last.at))
	return p.refresh(ctx, pods)
}

// sample returns a recent measurement, which has CPU rates only if another one preceded it within longestWindow.
func (p *Provider) sample(ctx context.Context, pods []corev1.Pod) (*statsapi.Summary, error) {
	switch age := time.Since(p.last.at); {
	case age < cacheTTL:
		return p.last.summary, p.last.err
	case age > longestWindow:
		p.last = measurement{}
	}
	return p.refresh(ctx, pods)
}

func (p *Provider) refresh(ctx context.Context, pods []corev1.Pod) (*statsapi.Summary, error) {
	next := p.measure(ctx, pods)
	if ctx.Err() != nil { // do not cache a canceled measurement
		p.last = measurement{}
		return nil, ctx.Err()
	}
	next.hasRates = p.last.summary != nil
	p.last = next
	return next.summary, next.err
}

func (p *Provider) measure(ctx context.Context, pods []corev1.Pod) measurement {
	m := measurement{at: time.Now(), summary: &statsapi.Summary{Pods: []statsapi.PodStats{}}, cpuSamples: map[string]cpuSample{}}
	m.cadvisor = Counters{Pods: map[types.UID]PodCounters{}, Devices: map[cgroups.Device]string{}}
	failures := []error{p.measureNode(&m), p.measureSystem(ctx, &m)}
	uids := make([]types.UID, len(pods))
	for i := range pods {
		uids[i] = pods[i].UID
	}
	var containers map[types.UID][]runtime.ContainerUsage
	if len(pods) > 0 {
		var err error
		containers, err = p.Runtime.Usage(ctx, uids)
		failures = append(failures, err)
	}
	for i := range pods {
		used := runningContainers(containers[pods[i].UID])
		ids := make([]string, len(used))
		for j, c := range used {
			ids[j] = c.ID
		}
		cgroupStats, known, err := p.Cgroups.StatsOfPod(ctx, &pods[i], ids)
		failures = append(failures, err)
		if len(used) > 0 || cgroupStats.Processes > 0 {
			m.summary.Pods = append(m.summary.Pods, p.podStats(&m, &pods[i], used, cgroupStats, known))
		}
	}
	m.err = errors.Join(failures...)
	return m
}

// cpuSample is a sample of cumulative CPU time.
type cpuSample struct {
	at          time.Time
	nanoseconds uint64
}

// cpu returns the cumulative usage and the rate since the previous sample.
func (p *Provider) cpu(m *measurement, id string, now cpuSample) *statsapi.CPUStats {
	m.cpuSamples[id] = now
	out := &statsapi.CPUStats{Time: metav1.NewTime(now.at), UsageCoreNanoSeconds: &now.nanoseconds}
	before, known := p.last.cpuSamples[id]
	if elapsed := now.at.Sub(before.at); known && elapsed > 0 && now.nanoseconds >= before.nanoseconds {
		out.UsageNanoCores = new(uint64(float64(now.nanoseconds-before.nanoseconds) / elapsed.Seconds()))
	}
	return out
}
