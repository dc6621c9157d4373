package runtime_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// startOne starts a pod with one container in the fake and returns its ID.
func (f fake) startOne(name string) string {
	f.Helper()
	p := newPod(name, corev1.Container{Name: "main", Image: "app:1", Command: []string{"sleep", "100000"}})
	_, err := f.CreateSandbox(f.Context(), runtime.SandboxRequest{Pod: p, SpecHash: pod.SpecHash(p)})
	require.NoError(f, err)
	o, err := f.Inspect(f.Context(), p.UID)
	require.NoError(f, err)
	image, err := f.PullImage(f.Context(), runtime.ImageRequest{Pod: p, Container: &p.Spec.Containers[0]})
	require.NoError(f, err)
	id, err := f.CreateContainer(f.Context(), runtime.ContainerRequest{Pod: p, Name: "main", Sandbox: o.Sandboxes[0], ImageRef: image.Ref})
	require.NoError(f, err)
	require.NoError(f, f.StartContainer(f.Context(), id))
	return id
}

// TestExec checks exit codes, and that the error class distinguishes a hung command from a hung runtime.
func TestExec(t *testing.T) {
	withFake(t, fakecri.Options{PullAny: true}, runtime.Options{}, func(f fake) {
		id := f.startOne("exec")
		run := func(timeout time.Duration, command ...string) (output string, code int, class pod.Class, took time.Duration) {
			startedAt := time.Now()
			output, code, err := f.ExecSync(f.Context(), id, command, timeout, 10)
			return output, code, pod.ClassOf(err), time.Since(startedAt)
		}
		output, code, class, _ := run(time.Second, "sh", "-c", "echo out; echo err >&2; exit 5")
		require.Equal(f, []any{"out\nerr\n", 5, pod.ClassNone}, []any{output, code, class})
		output, _, _, _ = run(time.Second, "echo", strings.Repeat("x", 100))
		require.Equal(f, strings.Repeat("x", 10), output)
		output, _, _, _ = run(time.Second, "sh", "-c", "echo 123456; echo 7890 >&2")
		require.Equal(f, "123456\n789", output)
		_, _, class, took := run(3*time.Second, "sleep", "1000")
		require.Equal(f, pod.ClassDeadline, class)
		require.Equal(f, 3*time.Second, took)
		_, _, class, _ = run(time.Second, "/no/such/program")
		require.Equal(f, pod.ClassUnknown, class)

		f.server.Inject(fakecri.Fault{RPC: "ExecSync"})
		_, _, class, _ = run(time.Second, "true")
		require.Equal(f, pod.ClassUnavailable, class)
		f.server.Inject(fakecri.Fault{RPC: "ExecSync", Err: status.Error(codes.NotFound, "no container")})
		_, _, class, _ = run(time.Second, "true")
		require.Equal(f, pod.ClassNotFound, class)

		// The command hangs, and the runtime fails to kill it.
		f.server.Inject(fakecri.Fault{RPC: "ExecSync", Mode: fakecri.HangBefore})
		_, _, class, took = run(time.Second, "true")
		require.Equal(f, pod.ClassDeadline, class)
		require.Less(f, took, 10*time.Second, "the wait is bounded")
		// The runtime as a whole hangs.
		for _, rpc := range []string{"ExecSync", "ContainerStatus"} {
			f.server.Inject(fakecri.Fault{RPC: rpc, Mode: fakecri.HangBefore, Times: -1})
		}
		_, _, class, took = run(time.Second, "true")
		require.Equal(f, pod.ClassUnavailable, class)
		require.Less(f, took, 20*time.Second)
		f.server.ClearFaults()

		ctx, cancel := context.WithTimeout(f.Context(), time.Second)
		defer cancel()
		_, _, err := f.ExecSync(ctx, id, []string{"sleep", "1000"}, time.Minute, 10)
		require.Error(f, err)
	})
}
