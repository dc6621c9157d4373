package runtime

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"strconv"

	containersapi "github.com/containerd/containerd/api/services/containers/v1"
	tasksapi "github.com/containerd/containerd/api/services/tasks/v1"
	"github.com/containerd/fifo"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/anypb"
)

// containerd's CRI plugin ends the input of a command as soon as the command closes either output, as sh -c 'cat >FILE' does. The
// command then reads a normal end of input, and succeeds. containerd's task service leaves the three pipes to its caller.

const (
	// runcShim runs containers on this kernel. A shim that runs them in a virtual machine may not use named pipes.
	runcShim       = "io.containerd.runc.v2"
	processTypeURL = "types.containerd.io/opencontainers/runtime-spec/1/Process"
)

// Process is a command that gets all of its input.
type Process struct {
	tasks                tasksapi.TasksClient
	containerID, pipeDir string
	spec                 *anypb.Any
}

// NewProcess prepares a command with the user, privileges and environment that [Client.Exec] would give it. Its pipes will be below
// pipeDir. The result is nil unless containerd runs the container with its runc shim.
func (c *Client) NewProcess(ctx context.Context, id string, command []string, pipeDir string) (*Process, error) {
	conn, err := c.transport.connection(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := c.leaked.containerdContext(ctx)
	defer cancel()
	r, err := containersapi.NewContainersClient(conn.runtime).Get(ctx, &containersapi.GetContainerRequest{ID: id})
	if err != nil && status.Code(err) != codes.Unimplemented && !isNotFound(err) {
		return nil, wrapError(err, "", "run a command in container %s", id)
	}
	if r.GetContainer().GetRuntime().GetName() != runcShim {
		return nil, nil //nolint:nilnil // the caller uses Exec
	}
	// A map keeps the restrictions that only a newer containerd knows.
	spec := struct{ Process map[string]json.RawMessage }{map[string]json.RawMessage{}}
	err = json.Unmarshal(r.GetContainer().GetSpec().GetValue(), &spec)
	spec.Process["args"], _ = json.Marshal(command) // strings always encode
	delete(spec.Process, "terminal")
	process, _ := json.Marshal(spec.Process) // it has just been decoded
	return &Process{tasksapi.NewTasksClient(conn.runtime), id, pipeDir, &anypb.Any{TypeUrl: processTypeURL, Value: process}},
		wrapError(err, "", "read the spec of container %s", id)
}

// Run returns when the command has exited and its outputs have ended. If ctx ends or an output fails first, Run kills the command,
// as CRI does. Its input stays open until then, so that it never takes a part of the input for the whole.
func (p *Process) Run(ctx context.Context, stdin io.Reader, stdout, stderr io.Writer) (exitCode int, err error) {
	defer func() { err = wrapError(err, "", "run a command in container %s", p.containerID) }()
	outputs, session := errgroup.WithContext(ctx)
	//nolint:forbidigo // a started command must be awaited and deleted
	ctx = metadata.AppendToOutgoingContext(context.WithoutCancel(ctx), "containerd-namespace", criNamespace)
	id := rand.Text()
	dir := filepath.Join(p.pipeDir, id)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir) //nolint:errcheck // the next start of the agent tries again
	request := &tasksapi.ExecProcessRequest{
		ContainerID: p.containerID, ExecID: id, Spec: p.spec,
		Stdin: filepath.Join(dir, "stdin"), Stdout: filepath.Join(dir, "stdout"), Stderr: filepath.Join(dir, "stderr"),
	}
	for path, w := range map[string]io.Writer{request.GetStdout(): stdout, request.GetStderr(): stderr} {
		pipe, err := fifo.OpenFifo(session, path, unix.O_RDONLY|unix.O_CREAT|unix.O_NONBLOCK, 0o600)
		if err != nil {
			return 0, err
		}
		defer pipe.Close() //nolint:errcheck // it was only read
		context.AfterFunc(session, func() { _ = pipe.Close() })
		outputs.Go(func() error {
			_, err := io.Copy(w, pipe)
			return err
		})
	}
	input, err := fifo.OpenFifo(session, request.GetStdin(), unix.O_WRONLY|unix.O_CREAT|unix.O_NONBLOCK, 0o600)
	if err != nil {
		return 0, err
	}
	defer input.Close() //nolint:errcheck // a pipe has nothing to flush
	if _, err := p.tasks.Exec(ctx, request); err != nil {
		return 0, err
	}
	//nolint:errcheck // the record ends with the container
	defer p.tasks.DeleteProcess(ctx, &tasksapi.DeleteProcessRequest{ContainerID: p.containerID, ExecID: id})
	started, err := p.tasks.Start(ctx, &tasksapi.StartRequest{ContainerID: p.containerID, ExecID: id})
	if err != nil {
		return 0, err
	}
	pid := int(started.GetPid())
	_ = os.Symlink(p.containerID, filepath.Join(dir, strconv.Itoa(pid))) // only EndProcesses needs it
	go func() {
		_, _ = input.Write(nil) // waits until this end is open
		// The shim holds the input open until CloseIO, even if the agent is killed. A lost connection also ends stdin, after the session.
		if _, err := io.Copy(input, stdin); err == nil && session.Err() == nil {
			_ = input.Close()
			_, _ = p.tasks.CloseIO(ctx, &tasksapi.CloseIORequest{ContainerID: p.containerID, ExecID: id, Stdin: true}) // Wait fails too
		}
	}()
	defer context.AfterFunc(session, func() { killGroup(pid, p.containerID) })()
	exit, err := p.tasks.Wait(ctx, &tasksapi.WaitRequest{ContainerID: p.containerID, ExecID: id})
	if err != nil {
		killGroup(pid, p.containerID)
		return 0, err
	}
	return int(exit.GetExitStatus()), outputs.Wait()
}

// EndProcesses kills the commands that an earlier agent has left, which would wait forever, and removes their pipes.
func EndProcesses(pipeDir string) {
	links, _ := filepath.Glob(filepath.Join(pipeDir, "*", "[0-9]*"))
	for _, link := range links {
		pid, _ := strconv.Atoi(filepath.Base(link))
		if containerID, err := os.Readlink(link); err == nil {
			killGroup(pid, containerID)
		}
	}
	_ = os.RemoveAll(pipeDir) // pipes only take inodes
}

// killGroup kills a command that still runs. One signal reaches all stages of its pipeline, so that none sees its input end.
func killGroup(pid int, containerID string) {
	if inContainer(pid, containerID) {
		_ = unix.Kill(-pid, unix.SIGKILL) // it may just have exited
	}
}
