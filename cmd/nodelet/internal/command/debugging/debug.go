package debugging

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/rand"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/cmd/nodelet/internal/logs"
	"nodelet.dev/nodelet/cmd/nodelet/internal/stream"
	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

const (
	// debugStartTimeout is how long a debug container may take to pull its image and start.
	debugStartTimeout = 10 * time.Minute
	// debugExitTimeout is how long the agent may take to report an exit after the container's streams have closed.
	debugExitTimeout = 10 * time.Second
)

// debugProfiles returns the security contexts of kubectl's profiles.
func debugProfiles() map[string]*corev1.SecurityContext {
	add := func(names ...corev1.Capability) *corev1.SecurityContext {
		return &corev1.SecurityContext{Capabilities: &corev1.Capabilities{Add: names}}
	}
	return map[string]*corev1.SecurityContext{
		"general": add("SYS_PTRACE"), "baseline": nil, "netadmin": add("NET_ADMIN", "NET_RAW"),
		"restricted": {
			RunAsNonRoot: new(true), AllowPrivilegeEscalation: new(false), Capabilities: &corev1.Capabilities{Drop: []corev1.Capability{"ALL"}},
			SeccompProfile: &corev1.SeccompProfile{Type: corev1.SeccompProfileTypeRuntimeDefault},
		},
	}
}

type debugFlags struct {
	sessionFlags

	image, pullPolicy, target, profile string
	env                                map[string]string
	attach                             bool
}

func debugCommand() *cobra.Command {
	var f debugFlags
	cmd := &cobra.Command{
		Use:   "debug TARGET --image IMAGE [-- COMMAND [ARG...]]",
		Short: "Add a container with debugging tools to a running pod",
		Long: `Add an ephemeral container to a running pod, without restarting it or changing its manifest.
The container runs once and is removed with the pod. A pod can have 20 of them.`,
		Example: `  nodelet debug -it web --image busybox --target app
  nodelet debug deploy/web --image busybox --attach -- netstat -ltn`,
	}
	flags := cmd.Flags()
	flags.StringVar(&f.image, "image", "", "image of the debug container")
	flags.StringVar(&f.pullPolicy, "image-pull-policy", "", "Always, IfNotPresent or Never (default: as in a manifest)")
	flags.StringVar(&f.target, "target", "", "container whose processes the debug container shares")
	flags.StringVar(&f.profile, "profile", "general", "general, baseline, restricted or netadmin")
	flags.StringToStringVar(&f.env, "env", nil, "environment variables, as `NAME=VALUE`")
	flags.BoolVar(&f.attach, "attach", false, "show the output and wait for the exit code; implied by -i")
	f.add(cmd, "name of the debug container (default: generated)")
	cli.MustRegisterCompletion(cmd, "target", cli.CompleteContainer)
	cli.MustRegisterCompletion(cmd, "profile",
		cobra.FixedCompletions(slices.Sorted(maps.Keys(debugProfiles())), cobra.ShellCompDirectiveNoFileComp))
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !flags.Changed("attach") {
			f.attach = f.stdin
		}
		switch _, known := debugProfiles()[f.profile]; {
		case f.image == "":
			return cli.UsageError(cmd, "--image is required: choose one with the tools that you need, such as --image busybox")
		case !known:
			return cli.UsageError(cmd, "unknown --profile %q", f.profile)
		case f.tty && !f.stdin:
			return cli.UsageError(cmd, "-t needs -i")
		}
		args, command := cli.SplitAtDash(cmd, args)
		_, p, err := f.pickPod(cmd, args)
		if err == nil {
			err = f.run(cmd, p, command)
		}
		return sessionError(cmd.Context(), err)
	}
	return cmd
}

func (f *debugFlags) run(cmd *cobra.Command, p *corev1.Pod, command []string) error {
	if f.target != "" {
		var err error
		if f.target, _, err = target.Container(p, f.target); err != nil {
			return fmt.Errorf("--target: %w", err)
		}
	}
	session := f.session(cmd)
	d := debugContainer{agent: cli.ClientFor(cmd), pod: p, target: f.target, name: cmp.Or(f.container, "debugger-"+rand.String(5))}
	spec := corev1.EphemeralContainer{
		TargetContainerName: f.target,
		Name:                d.name, Image: f.image, ImagePullPolicy: corev1.PullPolicy(f.pullPolicy), Command: command,
		Stdin: f.stdin, StdinOnce: f.stdin, TTY: session.Terminal != nil, SecurityContext: f.securityContext(p),
	}
	for _, name := range slices.Sorted(maps.Keys(f.env)) {
		spec.Env = append(spec.Env, corev1.EnvVar{Name: name, Value: f.env[name]})
	}
	ctx, key := cmd.Context(), pod.KeyOf(p)
	events, err := d.failureEvents(ctx)
	if err != nil {
		return err
	}
	d.eventsSince = events.ResourceVersion
	if err := d.agent.AddDebugContainer(ctx, p, spec); err != nil {
		return err
	}
	f.printNote(cmd, fmt.Sprintf("added container %s to pod %s", d.name, key))
	err = f.follow(cmd, &d, session, command)
	if err != nil && ctx.Err() != nil {
		f.printNote(cmd, fmt.Sprintf("container %s stays in the pod; see nodelet status %s", d.name, key))
	}
	return err
}

// follow waits for the added container to start, and attaches to it if requested.
func (f *debugFlags) follow(cmd *cobra.Command, d *debugContainer, session stream.Session, command []string) error {
	ctx, key := cmd.Context(), pod.KeyOf(d.pod)
	started := func(s corev1.ContainerState) bool { return s.Running != nil || s.Terminated != nil }
	state, err := d.await(ctx, debugStartTimeout, "start", started)
	switch {
	case err != nil:
		return err
	case state.Terminated != nil && state.Terminated.Reason == "StartError":
		cause := errors.New(state.Terminated.Message)
		if len(command) > 0 && stream.IsMissingProgram(cause) {
			cause = fmt.Errorf("%q is not in image %s; choose another command or --image", command[0], f.image)
		}
		return cli.WithExitCode(int(state.Terminated.ExitCode), fmt.Errorf("container %s cannot start: %w", d.name, cause))
	case !f.attach:
		f.printNote(cmd, fmt.Sprintf("to see its output: nodelet logs %s -c %s", key, d.name))
		return nil
	case session.Terminal != nil && state.Running != nil:
		f.printNote(cmd, "if you see no prompt, press Enter")
	}
	return d.attach(ctx, session, state.Running != nil)
}

// nobodyUID is the user of a debug container that must not run as root, if the pod suggests no other.
const nobodyUID = 65534

// securityContext returns the profile's security context. Most debugging images default to root, so under runAsNonRoot
// it adds the user and group of the target container, which also give access to that container's /proc entries.
func (f *debugFlags) securityContext(p *corev1.Pod) *corev1.SecurityContext {
	profile := debugProfiles()[f.profile]
	sc, podSC := ptr.Deref(profile, corev1.SecurityContext{}), ptr.Deref(p.Spec.SecurityContext, corev1.PodSecurityContext{})
	if !ptr.Deref(cmp.Or(sc.RunAsNonRoot, podSC.RunAsNonRoot), false) || ptr.Deref(podSC.RunAsUser, 0) != 0 {
		return profile
	}
	name, _, _ := target.Container(p, f.target) // an unknown default container falls back to nobodyUID
	if user := pod.StatusOf(&p.Status, name).User; user != nil && user.Linux != nil {
		sc.RunAsUser, sc.RunAsGroup = &user.Linux.UID, &user.Linux.GID
	} else if c, _ := pod.Find(&p.Spec, name); c != nil && c.SecurityContext != nil {
		sc.RunAsUser, sc.RunAsGroup = c.SecurityContext.RunAsUser, c.SecurityContext.RunAsGroup
	}
	if ptr.Deref(sc.RunAsUser, 0) == 0 {
		sc.RunAsUser, sc.RunAsGroup = new(int64(nobodyUID)), nil
	}
	return &sc
}

// debugContainer is a container that the agent has added to a pod.
type debugContainer struct {
	agent  *client.Client
	pod    *corev1.Pod // the latest version
	name   string
	target string // the container whose processes it shares, or ""
	// eventsSince excludes the failures of earlier containers with the same name.
	eventsSince string
}

// attach connects the session to the container and returns the container's exit code as an error.
func (d *debugContainer) attach(ctx context.Context, s stream.Session, running bool) error {
	printer := logs.Printer{Open: d.agent.Logs, Container: d.name, Stdout: s.Stdout}
	printer.Request.Options.Follow = true
	awaitExit := func() (corev1.ContainerState, error) {
		return d.await(ctx, debugExitTimeout, "exit", func(s corev1.ContainerState) bool { return s.Terminated != nil })
	}
	var received bool
	var cutOff error // as with exec, an exit code other than 0 takes precedence
	if s.Stdin != nil && running {
		var err error
		if received, err = s.Attach(ctx, d.pod, d.name); errors.Is(err, stream.ErrInputCutOff) {
			cutOff = err
		} else if err != nil {
			if received || errors.Is(err, stream.ErrLost) {
				return err
			}
			if _, notExited := awaitExit(); notExited != nil {
				return err
			}
		}
	}
	if !received { // a short command finishes before the connection exists, so its output is only in the log
		if err := printer.FollowPod(ctx, d.pod); err != nil {
			return err
		}
	}
	state, err := awaitExit()
	if err != nil || state.Terminated.ExitCode == 0 {
		return cmp.Or(err, cutOff)
	}
	end := state.Terminated
	text := fmt.Sprintf("container %s exited with code %d", d.name, end.ExitCode)
	return cli.WithExitCode(int(end.ExitCode), errors.New(cli.WithDetail(text, end.Message)))
}

// await waits for a state of the container. It fails early if the container cannot start.
func (d *debugContainer) await(
	ctx context.Context, timeout time.Duration, verb string, reached func(corev1.ContainerState) bool,
) (state corev1.ContainerState, err error) {
	key := pod.KeyOf(d.pod)
	err = cli.WaitFor(ctx, timeout, func(ctx context.Context) (bool, error) {
		p, err := d.agent.Pod(ctx, key)
		if err != nil {
			return false, err
		}
		if p.UID != d.pod.UID {
			return false, fmt.Errorf("pod %s was replaced", key)
		}
		d.pod, state = p, pod.StatusOf(&p.Status, d.name).State
		if reached(state) {
			return true, nil
		}
		return false, d.startFailure(ctx)
	})
	if errors.Is(err, cli.ErrTimeout) {
		err = fmt.Errorf("timed out waiting for container %s to %s; see nodelet status %s", d.name, verb, key)
	}
	return state, err
}

// startFailure returns an error if the agent has removed the container because it could not start.
func (d *debugContainer) startFailure(ctx context.Context) error {
	events, err := d.failureEvents(ctx)
	for i := range events.Items {
		e := &events.Items[i]
		if e.Annotations[podmanager.DebugContainerAnnotation] != d.name {
			continue
		}
		cause := e.Annotations[podmanager.DebugCauseAnnotation]
		if d.target != "" && pod.StatusOf(&d.pod.Status, d.target).State.Running == nil {
			cause += "; omit --target"
		}
		return fmt.Errorf("container %s was removed because it cannot start: %s", d.name, cause)
	}
	return err
}

func (d *debugContainer) failureEvents(ctx context.Context) (corev1.EventList, error) {
	return d.agent.Events(ctx, client.EventFilter{Reason: podmanager.ReasonDebugContainerFailed, Object: d.pod.UID, After: d.eventsSince})
}
