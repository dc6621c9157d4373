package main

import (
	"context"
	"fmt"
	"hash/crc32"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"nodelet.dev/nodelet/internal/test/testenv"
)

// configuration keeps the agent's files in the demo's directory. Eviction and image collection are off, because on a nearly
// full disk they would remove the pods, and images that no registry has.
const configuration = `apiVersion: config.nodelet.dev/v1alpha1
kind: NodeletConfiguration
rootDirectory: %[1]s/root
runDirectory: %[1]s/run
podLogsDir: %[1]s/logs
staticPodPath: %[1]s/manifests
containerRuntimeEndpoint: %[2]s
evictionHard: {}
imageGCHighThresholdPercent: 100
logging: {verbosity: 2}
`

// cgroupRoot returns the pods' parent cgroup. Each demo needs its own, because an agent kills unknown processes under
// its root.
func (d demo) cgroupRoot() string {
	return "/nodelet" + strings.ReplaceAll(d.dir, "/", "_")
}

// startOnContainerd starts a private containerd with the tour's images, and the agent.
func (d demo) startOnContainerd(ctx context.Context) error {
	images := map[string]v1.Image{}
	var err error
	for name, script := range tourImages() {
		if images[name], err = testenv.ScriptImage(ctx, script); err != nil {
			return err
		}
	}
	// These names let the user apply testdata/examples without a registry.
	for _, tag := range []string{"1.35", "1.36", "1.37"} {
		if images["docker.io/library/busybox:"+tag], err = testenv.Busybox(ctx, tag); err != nil {
			return err
		}
	}
	return d.startWithImages(ctx, images)
}

func (d demo) startWithImages(ctx context.Context, images map[string]v1.Image) error {
	logStep("starting a private containerd in %s", d.path("containerd"))
	runtime, err := testenv.Start(ctx, testenv.Options{Dir: d.path("containerd"), Flavor: testenv.Debian})
	if err != nil {
		return err
	}
	if err := runtime.Import(ctx, images); err != nil {
		return err
	}
	return d.startAgent(ctx, runtime.Endpoint(), "cgroupRoot: "+d.cgroupRoot()+"\n")
}

// startOnFakeRuntime starts fakecri and the agent in one user and mount namespace, where the agent is root and can mount
// volumes. They keep the host's network, so that the user can reach the pods and the Kubernetes API.
func (d demo) startOnFakeRuntime(ctx context.Context) error {
	logStep("starting the fake runtime in a user namespace")
	fake := d.fakeRuntime()
	command := []string{
		"unshare", "--user", "--map-root-user", "--mount", d.path("bin", "fakecri"), "--socket", fake.argument, "--log-files", "--image-store",
		"--address-prefix", fmt.Sprintf("127.%d", 1+crc32.ChecksumIEEE([]byte(d.dir))%254), // the demos of two users rarely share it
	}
	for name, script := range tourImages() {
		command = append(command, "--image", name+"="+script)
	}
	pid, err := fake.start(ctx, command, nil, func() bool {
		_, err := os.Stat(fake.argument)
		return err == nil
	})
	if err != nil {
		return err
	}
	// The namespace has no right to create cgroups or firewall rules.
	return d.startAgent(ctx, "unix://"+fake.argument, "cgroupsPerQOS: false\nservices: {enabled: false}\nroutedAccess: Pods\n",
		"nsenter", "--target", strconv.Itoa(pid), "--user", "--mount", "--preserve-credentials")
}

// startAgent starts nodelet with additional settings, through a wrapper command if there is one.
func (d demo) startAgent(ctx context.Context, endpoint, settings string, wrapper ...string) error {
	agent := d.agent()
	logStep("starting nodelet; its log is %s", agent.log())
	if err := os.MkdirAll(d.path("manifests"), 0o700); err != nil {
		return fmt.Errorf("cannot create the manifest directory: %w", err)
	}
	if err := os.WriteFile(agent.argument, []byte(fmt.Sprintf(configuration, d.dir, endpoint)+settings), 0o600); err != nil {
		return fmt.Errorf("cannot write the configuration: %w", err)
	}
	// The agent gets no system bus, so that it cannot change the host's shutdown delay.
	env := []string{"DBUS_SYSTEM_BUS_ADDRESS=unix:path=" + d.path("no-bus")}
	for _, name := range overridingVariables() {
		env = append(env, name+"=")
	}
	command := slices.Concat(wrapper, []string{d.path("bin", "nodelet"), "run", "--config", agent.argument})
	_, err := agent.start(ctx, command, env, func() bool { return d.nodelet(ctx, "status").Run() == nil })
	return err
}

// nodelet returns a command that the tour does not show. It must be one that only talks to the agent.
func (d demo) nodelet(ctx context.Context, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, d.path("bin", "nodelet"), append(args, "--run-dir", d.path("run"))...)
}

// writeKubeconfig enables the Kubernetes API on a free port, which leaves 6443 to an installed nodelet.
func (d demo) writeKubeconfig(ctx context.Context) error {
	cmd := d.nodelet(ctx, "kubeconfig", "--address", "127.0.0.1:0")
	cmd.Stderr = os.Stderr
	text, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("cannot get a kubeconfig: %w", err)
	}
	return os.WriteFile(d.path("kubeconfig"), text, 0o600)
}
