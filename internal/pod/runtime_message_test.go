package pod

import (
	"testing"

	"github.com/stretchr/testify/require"
)

const (
	unreachable = `failed to pull and unpack image "r.test/shop:1": failed to resolve image: failed to do request: ` +
		`Head "https://r.test/v2/shop/manifests/1": `
	startFailure = "failed to create containerd task: failed to create shim task: OCI runtime create failed: runc create failed: " +
		"unable to start container process: "
)

var causes = map[string]string{
	unreachable + "dial tcp 10.0.0.1:443: connect: connection refused":                     "connection refused (10.0.0.1:443)",
	unreachable + "dial tcp: lookup r.test on 10.0.0.2:53: no such host":                   "DNS lookup of r.test failed: no such host",
	startFailure + `exec: "serve": executable file not found in $PATH`:                     `command "serve": executable file not found in $PATH`,
	startFailure + "error during container init: mkdir /bin/sh: not a directory":           "mkdir /bin/sh: not a directory",
	`failed to setup network for sandbox "61a1": plugin type="bridge" failed (add): no IP`: `no IP (CNI plug-in "bridge")`,
	"failed to open /var/x: no space left on device":                                       "failed to open /var/x: no space left on device",
	"failed to find a reason": "failed to find a reason",
}

func TestCauseComesFirst(t *testing.T) {
	for message, want := range causes {
		require.Equal(t, want, ShortenRuntimeMessage(message))
	}
}

func FuzzShortenRuntimeMessage(f *testing.F) {
	for message := range causes {
		f.Add(message)
	}
	f.Fuzz(func(t *testing.T, message string) {
		require.LessOrEqual(t, len(ShortenRuntimeMessage(message)), 2*len(message))
	})
}
