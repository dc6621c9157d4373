package e2e

import (
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// guideSettings returns one of the configurations of the monitoring guide, with a local server in place of the example's.
func guideSettings(t *testing.T, host, server string) string {
	t.Helper()
	return strings.ReplaceAll(settingsWith(t, "monitoring", host), host, server)
}

// settingsWith returns the first configuration of a guide that contains a text, without its header.
func settingsWith(t *testing.T, guide, text string) string {
	t.Helper()
	for _, block := range fencedBlocks(editedFile(t, "../../../docs/"+guide+".md"), "yaml") {
		if _, settings, _ := strings.Cut(block, "kind: NodeletConfiguration\n"); strings.Contains(settings, text) {
			return settings
		}
	}
	require.Fail(t, "the guide has no example with "+text)
	return ""
}

func (n *node) reconfigure(lines string) {
	n.eventually("the agent responds", func() bool { return n.pods() != nil })
	n.configure(lines)
	require.NoError(n.t, n.process.Process.Signal(syscall.SIGHUP))
}

func TestWebhookAndHeartbeatGetAMessageWhenTheyAreSet(t *testing.T) {
	t.Parallel()
	requests := make(chan string, 10)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		requests <- r.Method + " " + r.URL.Path + " " + string(body)
	}))
	t.Cleanup(server.Close)
	n := startDeliveryNode(t, "none", "", "", 0)
	n.reconfigure(guideSettings(t, "https://chat.example.com", server.URL) + guideSettings(t, "https://monitor.example.com", server.URL))
	const message = `"node":"[^"]+","problems":\[\],"total":0,"text":"\S+ has no problems"`
	for range 2 {
		select {
		case r := <-requests:
			require.Regexp(t, `^POST /(hooks/TOKEN {`+message+`}|ping/TOKEN {`+message+`,"inventory":{"version":"[^"]+","applications":\[\]}})$`, r)
		case <-time.After(waitTimeout):
			require.Fail(t, "no request has arrived")
		}
	}
}

// startNtfy returns the URL of a new ntfy server.
func startNtfy(t *testing.T, program string) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	require.NoError(t, l.Close())
	server := exec.CommandContext(t.Context(), program, "serve", "--config", os.DevNull, "--listen-http", l.Addr().String())
	require.NoError(t, server.Start())
	t.Cleanup(func() { _ = server.Wait() }) // the context has killed it
	url := "http://" + l.Addr().String()
	require.True(t, testenv.Poll(waitTimeout, time.Second, func() bool { return ntfyMessages(url) != nil }))
	return url
}

type ntfyMessage struct{ Title, Message string }

// ntfyMessages returns the messages of the guide's topic, or nil if the server does not answer.
func ntfyMessages(url string) []ntfyMessage {
	response, err := http.Get(url + "/shop-alerts/json?poll=1")
	if err != nil {
		return nil
	}
	defer func() { _ = response.Body.Close() }()
	messages := []ntfyMessage{}
	for decoder := json.NewDecoder(response.Body); ; {
		var event ntfyMessage
		if decoder.Decode(&event) != nil {
			return messages
		}
		messages = append(messages, event)
	}
}

// TestInteropNtfy follows the guides for git and ntfy. It takes eight minutes, because a problem is sent after one minute, and its end after five.
func TestInteropNtfy(t *testing.T) {
	needs.Isolation(t)
	clients := os.Getenv("E2E_CLIENTS")
	if clients == "" {
		t.Skip("run it with make test-interop")
	}
	t.Parallel()
	needs.Program(t, "git", "git")
	url := startNtfy(t, filepath.Join(clients, "ntfy"))
	next := func(count int, within time.Duration) ntfyMessage {
		testenv.Poll(within, 6*time.Second, func() bool { return len(ntfyMessages(url)) >= count }) // ntfy limits the rate of requests
		messages := ntfyMessages(url)
		require.Len(t, messages, count)
		return messages[count-1]
	}
	n := startDeliveryNode(t, "git", newRepository, forcePush, 3)
	n.receive(deliveredRelease{0, "good", "shop.yaml"})
	n.awaitReady("web-0")
	n.reconfigure(n.settings + guideSettings(t, "https://ntfy.example.com", url))
	first := next(1, time.Minute)
	require.Regexp(t, `^\S+ has no problems$`, first.Message)
	require.Equal(t, "nodelet on "+strings.Fields(first.Message)[0], first.Title)

	n.output("rollout", "status", "shop")
	n.receive(deliveredRelease{1, "crash", "shop.yaml"})
	n.eventually("the release has failed", func() bool { return regexp.MustCompile(`web:(RolledBack|Progress)`).MatchString(n.state()) })
	require.Regexp(t, `^\S+: deployment/web has a problem\n- deployment/web: the previous version is serving .*; release 2 from commit \w+ \(image \S+\) has failed: .* exited .*\. Next: .* shows the log$`,
		next(2, 3*time.Minute).Message)
	n.receive(deliveredRelease{2, "good", "shop.yaml"})
	require.Regexp(t, `^\S+ has no problems$`, next(3, 7*time.Minute).Message)
}
