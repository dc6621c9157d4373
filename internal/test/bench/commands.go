package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// The sizes of the node in the stage commands.
const (
	fewApplications  = 5
	manyApplications = 50
)

// timedCommand is a row of the stage commands.
type timedCommand struct {
	line string // the arguments; $REGISTRY is a local registry
	// why is the reason if the command takes three times as long as status.
	why string
	// then is a command that runs afterwards and is not timed, so that the next row finds an idle node.
	then string
	// exits1 means that the exit code 1 is a result.
	exits1 bool
}

func (c timedCommand) metric() metric {
	return metric{key: "Commands/" + strings.ReplaceAll(c.line, " ", "_"), title: c.line, unit: unitTime}
}

// queries change nothing. The first is the baseline. The commands run and port-forward are missing, because they do not end.
func queries() []timedCommand {
	return []timedCommand{
		{line: "status"},
		{line: "status bench/deploy/app-1"},
		{line: "applications", why: "reads each pod's cgroup and all manifests"},
		{line: "events"},
		{line: "logs bench/deploy/app-1"},
		{line: "services"},
		{line: "sidecarsets"},
		{line: "claims"},
		{line: "images"},
		{line: "rollout status bench/deploy/app-1"},
		{line: "rollout history"},
		{line: "exec bench/deploy/app-1 -- true", why: "the runtime starts a process"},
		{line: "top", why: "measures CPU rates for a second"},
		{line: "top node", why: "measures CPU rates for a second"},
		{line: "config view"},
		{line: "explain-support pod"},
		{line: "completion bash"},
		{line: "help pods"},
		{line: "version"},
	}
}

// operations run in this order, and leave the node as they found it. The application db is a StatefulSet with a claim.
func operations() []timedCommand {
	const (
		awaitDB = "rollout status bench/statefulset/db"
		parses  = "parses all installed manifests"
		flushes = "containerd flushes each change"
	)
	return []timedCommand{
		{line: "check", why: "starts a trial pod", exits1: true},
		{line: "setup --dry-run", why: "runs the checks", exits1: true},
		{line: "kubeconfig"},
		{line: "kubeconfig --disable"},
		{line: "images pull $REGISTRY/pulled:1", why: flushes, then: "images rm $REGISTRY/pulled:1"},
		{line: "images import image.tar", why: flushes},
		{line: "images pin " + importedImage, why: flushes},
		{line: "images unpin " + importedImage, why: flushes},
		{line: "images rm " + importedImage, why: flushes},
		{line: "apply --name db -f db-1.yaml --wait", why: "starts a pod, and watches it for 3 s"},
		{line: "diff --name db -f db-2.yaml", why: parses, exits1: true},
		{line: "apply --name db -f db-2.yaml --dry-run", why: parses},
		{line: "apply --name db -f db-2.yaml", why: parses, then: awaitDB},
		{line: "rollout undo db", why: parses, then: awaitDB},
		{line: "restart bench/db-0", why: "stops and starts a container"},
		{line: "restart bench/statefulset/db", why: "stops and starts a container, and watches it for 3 s"},
		{line: "debug bench/db-0 --image " + testenv.BusyboxImage + " --attach -- true", why: "runs a container"},
		{line: "stop bench/db-0", why: "stops a pod"},
		{line: "create job --from statefulset/db -n bench --wait -- true", why: "runs a pod"},
		{line: "claims export bench/data-db-0 claim.tar"},
		{line: "claims restore bench/data-db-0 --from claim.tar"},
		{line: "start bench/db-0", why: "starts a pod", then: awaitDB},
		{line: "delete --name db --wait", why: "stops and removes a pod"},
		{line: "claims delete bench/data-db-0 --yes"},
		{line: "drain", why: "stops all pods"},
		{line: "undrain"},
	}
}

const importedImage = "nodelet.local/imported:1"

func sizeColumn(applications int) string { return fmt.Sprint(applications, "-applications") }

// commands times each command on a small and on a large node.
func commands(ctx context.Context, _ options, dir string, r *results) error {
	for _, size := range []int{fewApplications, manyApplications} {
		fmt.Fprintf(os.Stderr, "commands: %d applications\n", size)
		m := machine{
			Dir: fmt.Sprint(dir, "/", size), Cgroup: fmt.Sprintf("/bench%d-commands", os.Getpid()), Subject: subjectNodelet,
			Applications: size, Commands: true,
		}
		samples, err := m.boot(ctx)
		if err != nil {
			return fmt.Errorf("commands: with %d applications: %w", size, err)
		}
		for _, s := range samples {
			r.add(metric{key: s.Key, title: s.Title, unit: s.Unit}, sizeColumn(size), s.Value)
		}
	}
	return nil
}

// measureCommands is the program of a machine in the stage commands.
func measureCommands(ctx context.Context, o options, m machine, r *results) error {
	node, err := startApplications(ctx, o, m)
	if err != nil {
		return err
	}
	if node.agent.args[0], err = filepath.Abs(o.nodelet); err != nil { // the commands run in another directory
		return err
	}
	user, err := newUser(ctx, node)
	if err != nil {
		return err
	}
	for range o.rounds {
		if err := node.agent.awaitAvailable(ctx, m.Applications); err != nil { // the last round has ended with undrain
			return err
		}
		for _, c := range append(slices.Repeat(queries(), o.samples), operations()...) {
			time.Sleep(pollCoarse) // for the previous command's work, and for a new shell's SIGTERM trap
			began := time.Now()
			err := user.run(ctx, c.line, c.exits1)
			r.addDuration(c.metric(), m.Subject, time.Since(began))
			if err == nil && c.then != "" {
				err = user.run(ctx, c.then, false)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// user runs commands in a directory that has their input files.
type user struct {
	agent    *agent
	registry string
}

func newUser(ctx context.Context, node *nodeletOrchestrator) (*user, error) {
	image, errImage := testenv.Busybox(ctx, "commands")
	registry, errRegistry := testenv.NewRegistry(ctx) // the end of the machine closes it
	if err := errors.Join(errImage, errRegistry); err != nil {
		return nil, err
	}
	var archive bytes.Buffer
	_, errPush := registry.Push(ctx, "pulled:1", image)
	errArchive := testenv.WriteArchive(&archive, map[string]v1.Image{importedImage: image})
	write := func(name, text string) error { return os.WriteFile(node.agent.path(name), []byte(text), 0o600) }
	db := application{key: "db", kind: "StatefulSet", spec: dataClaim, server: dataMount}
	return &user{node.agent, registry.Address()}, errors.Join(errPush, errArchive, write("image.tar", archive.String()),
		write("db-1.yaml", db.manifest(testenv.BusyboxImage, serverScript("db-1"), "null")),
		write("db-2.yaml", db.manifest(testenv.BusyboxImage, serverScript("db-2"), "null")))
}

func (u *user) run(ctx context.Context, line string, exits1 bool) error {
	cmd := exec.CommandContext(ctx, u.agent.args[0], strings.Fields(strings.ReplaceAll(line, "$REGISTRY", u.registry))...)
	cmd.Dir, cmd.Env = u.agent.dir, os.Environ()
	for flag := range slices.Chunk(u.agent.args[2:], 2) { // each command has only some of the agent's flags, but reads all variables
		cmd.Env = append(cmd.Env, config.EnvVar(strings.TrimPrefix(flag[0], "--"))+"="+flag[1])
	}
	if out, err := cmd.CombinedOutput(); err != nil && (!exits1 || cmd.ProcessState.ExitCode() != 1) {
		return fmt.Errorf("nodelet %s: %w: %s", line, err, out)
	}
	return nil
}

// writeCommands writes the results of the stage commands, each with its ratio to status on the same node.
func (r *results) writeCommands(w io.Writer) {
	few, many := sizeColumn(fewApplications), sizeColumn(manyApplications)
	status := r.values[queries()[0].metric().key]
	if status == nil {
		return
	}
	fmt.Fprintf(w, "\n| command | %s | / status | %s | / status | why |\n|---|---|---|---|---|---|\n", few, many)
	for _, c := range append(queries(), operations()...) {
		m := c.metric()
		v := r.values[m.key]
		fmt.Fprintf(w, "| %s | %s | %s | %s | %s | %s |\n",
			m.title, m.text(v[few]), ratio(v[few], status[few]), m.text(v[many]), ratio(v[many], status[many]), c.why)
	}
}
