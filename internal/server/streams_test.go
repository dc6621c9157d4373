package server_test

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/agentapi"
)

func TestStreamRequest(t *testing.T) {
	refusal := agentapi.NewStatusError(http.StatusNotFound, "not there")
	for path, want := range map[string]agentapi.StreamRequest{
		"/exec/shop/web/app?command=sh&command=-c&input=1&output=1&tty=1": {
			Kind: agentapi.StreamExec, Namespace: "shop", Pod: "web", Container: "app", Command: []string{"sh", "-c"}, Stdin: true, Stdout: true, TTY: true,
		},
		"/attach/shop/web/0000/app?error=true":     {Kind: agentapi.StreamAttach, Namespace: "shop", Pod: "web", UID: "0000", Container: "app", Stderr: true},
		"/portForward/shop/web?port=80&port=65535": {Kind: agentapi.StreamPortForward, Namespace: "shop", Pod: "web", Ports: []int32{80, 65535}},
		"/portForward/shop/web/0000":               {Kind: agentapi.StreamPortForward, Namespace: "shop", Pod: "web", UID: "0000"},
	} {
		a := &fakeAgent{err: refusal}
		code, _, body := get(t, a, path)
		require.Equal(t, http.StatusNotFound, code)
		require.Equal(t, "not there\n", body)
		require.Equal(t, want, a.streamRequest, path)
	}
}

func TestStreamRefused(t *testing.T) {
	for path, want := range map[string]string{
		"/exec/shop/web/app?output=1":                 "cannot exec: no command specified\n",
		"/exec/shop/web/app?command=a":                "cannot exec: at least one of input, output and error is required\n",
		"/attach/shop/web/app?tty=1&error=1&output=1": "cannot attach: tty and error cannot be combined, because a terminal has one output stream\n",
		"/portForward/shop/web?port=65536":            "cannot forward ports: \"65536\" is not a port\n",
		"/portForward/shop/web?port=0":                "cannot forward ports: \"0\" is not a port\n",
		"/attach/shop/web/app?%zz":                    "cannot decode the query: invalid URL escape \"%zz\"\n",
	} {
		code, _, body := get(t, &fakeAgent{}, path)
		require.Equal(t, http.StatusBadRequest, code, path)
		require.Equal(t, want, body)
	}
}
