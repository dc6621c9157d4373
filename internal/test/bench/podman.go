package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"nodelet.dev/nodelet/internal/test/testenv"
)

// podmanConfig matches the private containerd: the same pause image, cgroup driver and log files.
// podman's default ulimits need CAP_SYS_RESOURCE, which a container may lack.
const podmanConfig = `[containers]
log_driver = "k8s-file"
default_ulimits = ["nofile=1024:1024", "nproc=4096:4096"]
[network]
network_config_dir = "%[1]s/networks"
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
tmp_dir = "%[1]s/tmp"
infra_image = %[2]q
`

const podmanStorage = `[storage]
driver = "overlay"
graphroot = "%[1]s/root"
runroot = "%[1]s/run"
`

// podman measures podman kube play with the agents' manifests and images. It is timed from the command's start, whereas
// agents are timed from the manifest change.
type podman struct {
	o          options
	results    *results
	subject    string
	ociRuntime string
	dir        string
}

// onPodman measures podman with containerd's OCI runtime, and with crun, which Debian installs for it by default.
// It is slow, so it runs one round.
func onPodman(ctx context.Context, o options, dir string, r *results) error {
	for subject, ociRuntime := range map[string]string{subjectPodman: testenv.OCIRuntime(), subjectPodmanCrun: o.crun} {
		if o.podman == "" || ociRuntime == "" {
			continue
		}
		fmt.Fprintln(os.Stderr, subject)
		p := podman{o: o, results: r, subject: subject, ociRuntime: ociRuntime, dir: filepath.Join(dir, subject)}
		if err := p.withStorage(ctx, p.runStages); err != nil {
			return err
		}
	}
	return nil
}

func (p *podman) path(name string) string { return filepath.Join(p.dir, name) }

func (p *podman) command(ctx context.Context, stdin string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, readyWait)
	defer cancel()
	var stderr strings.Builder
	args = append([]string{"--runtime", p.ociRuntime}, args...)
	cmd := exec.CommandContext(ctx, p.o.podman, args...)
	cmd.Env = append(os.Environ(), "CONTAINERS_CONF="+p.path("containers.conf"), "CONTAINERS_STORAGE_CONF="+p.path("storage.conf"))
	// As in a systemd service, conmon stays out of the pod's cgroup. Otherwise podman's cgroupfs driver waits 3 s for it
	// in most removals, which would be unfair to podman.
	cmd.Env = append(cmd.Env, "INVOCATION_ID=bench")
	cmd.Stdin, cmd.Stderr = strings.NewReader(stdin), &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("podman %s: %w: %s%s", strings.Join(args, " "), err, out, &stderr)
	}
	return string(out), nil
}

// prepare writes the configuration and loads the images.
func (p *podman) prepare(ctx context.Context) error {
	images, err := buildUpgradeImages(ctx)
	if err != nil {
		return err
	}
	if images[testenv.BusyboxImage], err = testenv.Busybox(ctx, "1"); err != nil {
		return err
	}
	if images[testenv.PauseImage], err = testenv.Pause(ctx); err != nil {
		return err
	}
	var archive strings.Builder
	if err := errors.Join(
		os.MkdirAll(p.dir, 0o711),
		os.WriteFile(p.path("containers.conf"), fmt.Appendf(nil, podmanConfig, p.dir, testenv.PauseImage), 0o600),
		os.WriteFile(p.path("storage.conf"), fmt.Appendf(nil, podmanStorage, p.dir), 0o600),
		testenv.WriteArchive(&archive, images),
	); err != nil {
		return err
	}
	_, err = p.command(ctx, archive.String(), "load")
	return err
}

// withStorage prepares podman, measures it, and removes its pods.
func (p *podman) withStorage(ctx context.Context, measure func(context.Context) error) (err error) {
	if err := p.prepare(ctx); err != nil {
		return err
	}
	defer func() {
		_, errRemove := p.command(context.WithoutCancel(ctx), "", "pod", "rm", "--all", "--force") //nolint:forbidigo // also after an interrupt
		err = errors.Join(err, errRemove)
		testenv.RemoveControlGroups("/libpod_parent") // only the empty ones
	}()
	return measure(ctx)
}

func (p *podman) runStages(ctx context.Context) error {
	// The first pod is not measured, as for the agents.
	if _, err := p.play(ctx, "swap"); err != nil {
		return err
	}
	for i := range p.o.samples {
		if err := p.replace(ctx, upgradeImageNames()[i%2]); err != nil {
			return err
		}
	}
	if _, err := p.down(ctx, "swap"); err != nil {
		return err
	}
	for _, name := range numbered("single", p.o.samples) {
		if err := p.singlePod(ctx, name); err != nil {
			return err
		}
	}
	return p.burst(ctx)
}

func (p *podman) singlePod(ctx context.Context, name string) error {
	time.Sleep(5 * pollCoarse) // for the cleanup of the previous pod
	started, err := p.play(ctx, name)
	if err != nil {
		return err
	}
	time.Sleep(pollCoarse) // let the shell install its SIGTERM trap
	removed, err := p.down(ctx, name)
	if err != nil {
		return err
	}
	p.results.addDuration(startMetric(), p.subject, started)
	p.results.addDuration(cleanupMetric(1), p.subject, removed)
	return nil
}

func (p *podman) burst(ctx context.Context) error {
	names := numbered("burst", p.o.burst)
	started, err := p.play(ctx, names...)
	if err != nil {
		return err
	}
	p.results.addDuration(burstMetric(len(names)), p.subject, started)
	if err := recordTotalMemory(ctx, p.results, p.subject, p.dir, len(names)); err != nil {
		return err
	}
	removed, err := p.down(ctx, names...)
	if err != nil {
		return err
	}
	p.results.addDuration(cleanupMetric(len(names)), p.subject, removed)
	time.Sleep(kernelCleanupDelay)
	return nil
}

// kube runs a subcommand of podman kube. One command handles its pods in sequence, so they are divided among several.
func (p *podman) kube(ctx context.Context, verb string, names []string) error {
	files := make([][]string, min(len(names), burstConcurrency))
	for i, name := range names {
		files[i%len(files)] = append(files[i%len(files)], manifest(name, p.o.hostNetwork))
	}
	var commands errgroup.Group
	for _, documents := range files {
		commands.Go(func() error {
			_, err := p.command(ctx, strings.Join(documents, "---"), "kube", verb, "-")
			return err
		})
	}
	return commands.Wait()
}

// play starts pods, and returns the time to the last container's start.
func (p *podman) play(ctx context.Context, names ...string) (time.Duration, error) {
	began := time.Now()
	if err := p.kube(ctx, "play", names); err != nil {
		return 0, err
	}
	started, err := p.inspect(ctx, "StartedAt.UnixNano", names...)
	return time.Unix(0, started).Sub(began), err
}

// down stops and removes pods, and returns how long that took.
func (p *podman) down(ctx context.Context, names ...string) (time.Duration, error) {
	began := time.Now()
	if err := p.kube(ctx, "down", names); err != nil {
		return 0, err
	}
	took := time.Since(began)
	left, err := p.command(ctx, "", "pod", "ps", "--quiet")
	if left != "" {
		return 0, fmt.Errorf("podman kube down left pods: %s", left)
	}
	return took, err
}

// inspect returns the highest value of a field in the state of the pods' containers, which must be running.
func (p *podman) inspect(ctx context.Context, field string, names ...string) (highest int64, err error) {
	args := []string{"container", "inspect", "--format", "{{.State.Status}} {{.State." + field + "}}"}
	for _, name := range names {
		args = append(args, name+"-main")
	}
	out, err := p.command(ctx, "", args...)
	for line := range strings.Lines(out) {
		value, err := strconv.ParseInt(strings.TrimPrefix(strings.TrimSpace(line), "running "), 10, 64)
		if err != nil {
			return 0, fmt.Errorf("a container of podman is not running: %w", err)
		}
		highest = max(highest, value)
	}
	return highest, err
}

// replace changes the image of the pod named "swap". podman discards the old pod's exit time, so the exit is observed
// through a pidfd.
func (p *podman) replace(ctx context.Context, image string) error {
	time.Sleep(pollCoarse) // let the shell install its SIGTERM trap
	pid, err := p.inspect(ctx, "Pid", "swap")
	if err != nil {
		return err
	}
	fd, err := unix.PidfdOpen(int(pid), 0)
	if err != nil {
		return fmt.Errorf("cannot watch process %d: %w", pid, err)
	}
	exited := make(chan time.Time, 1)
	go func() {
		defer func() { _ = unix.Close(fd) }()
		fds := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
		for err := error(unix.EINTR); errors.Is(err, unix.EINTR); {
			_, err = unix.Poll(fds, int(readyWait.Milliseconds()))
		}
		exited <- time.Now()
	}()
	began := time.Now()
	if _, err := p.command(ctx, imageUpdateManifest(image, p.o.hostNetwork), "kube", "play", "--replace", "-"); err != nil {
		return err
	}
	started, err := p.inspect(ctx, "StartedAt.UnixNano", "swap")
	if err != nil {
		return err
	}
	downtime, total := imageUpdateMetrics()
	p.results.addDuration(downtime, p.subject, time.Unix(0, started).Sub(<-exited))
	p.results.addDuration(total, p.subject, time.Unix(0, started).Sub(began))
	return nil
}
