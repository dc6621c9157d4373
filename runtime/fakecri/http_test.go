package fakecri_test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/runtime/fakecri"
)

func TestHTTPServerIsReachableFromItsPodAndOnALoopbackAddress(t *testing.T) {
	s := fakecri.New(fakecri.Options{AddressPrefix: "127.88", Images: []fakecri.Image{{Ref: "app:1", Present: true}}})
	defer s.Close()
	conn, err := s.Dial()
	require.NoError(t, err)
	defer func() { require.NoError(t, conn.Close()) }()
	b := &fixture{Server: s, t: t, cri: runtimeapi.NewRuntimeServiceClient(conn)}
	b.config = &runtimeapi.PodSandboxConfig{Metadata: &runtimeapi.PodSandboxMetadata{Name: "shop", Namespace: "town", Uid: podUID}}
	run, err := b.cri.RunPodSandbox(t.Context(), &runtimeapi.RunPodSandboxRequest{Config: b.config})
	require.NoError(t, err)
	b.sandbox = run.GetPodSandboxId()
	sandbox, err := b.cri.PodSandboxStatus(t.Context(), &runtimeapi.PodSandboxStatusRequest{PodSandboxId: b.sandbox})
	require.NoError(t, err)
	free, err := net.Listen("tcp", sandbox.GetStatus().GetNetwork().GetIp()+":0")
	require.NoError(t, err)
	require.NoError(t, free.Close())
	port := free.Addr().(*net.TCPAddr).Port

	server := b.start(t, "server", 0, "sh", "-c", fmt.Sprintf("echo hello > /www/index.html; exec httpd -f -p %d -h /www", port))
	client := b.start(t, "client", 0)
	wget := func(url string) *runtimeapi.ExecSyncResponse {
		out, err := b.cri.ExecSync(t.Context(), &runtimeapi.ExecSyncRequest{ContainerId: client, Cmd: []string{"wget", "-qO-", url}})
		require.NoError(t, err)
		return out
	}
	page := fmt.Sprintf("http://localhost:%d", port)
	require.Eventually(t, func() bool { return string(wget(page).GetStdout()) == "hello\n" }, time.Minute, 10*time.Millisecond)
	require.Contains(t, string(wget(page+"/missing").GetStderr()), "404 Not Found")
	require.Contains(t, string(wget("http://shop.invalid:80").GetStderr()), "reaches only http://localhost:PORT")

	response, err := http.Get("http://" + free.Addr().String())
	require.NoError(t, err)
	body, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	require.NoError(t, response.Body.Close())
	require.Equal(t, "hello\n", string(body))

	require.NoError(t, b.stop(t.Context(), server, 0))
	require.Eventually(t, func() bool { return wget(page).GetExitCode() == 1 }, time.Minute, 10*time.Millisecond)
}
