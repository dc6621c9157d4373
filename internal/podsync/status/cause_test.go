package status

import (
	"testing"

	"github.com/stretchr/testify/require"
)

const (
	unreachable = `Back-off pulling image "r.test/shop:1": RegistryUnavailable: cannot pull image "r.test/shop:1": registry unreachable: ` +
		`check that this node can reach r.test, or load the image with nodelet images import: failed to pull and unpack image "r.test/shop:1": ` +
		`failed to resolve image: failed to do request: Head "https://r.test/v2/shop/manifests/1": `
	remedy       = `; check that this node can reach r.test, or load the image with nodelet images import (image "r.test/shop:1")`
	startFailure = "failed to create containerd task: failed to create shim task: OCI runtime create failed: runc create failed: " +
		"unable to start container process: "
)

var causes = map[string]string{
	unreachable + "dial tcp 10.0.0.1:443: connect: connection refused":   "connection refused (10.0.0.1:443)" + remedy,
	unreachable + "dial tcp: lookup r.test on 10.0.0.2:53: no such host": "DNS lookup of r.test failed: no such host" + remedy,
	unreachable + "EOF; next try at T":                                   "EOF" + remedy + "; next try at T",
	`cannot pull image "a:1": not found: check the image name and that it exists in docker.io: failed to pull and unpack image "a:1": ` +
		`failed to resolve reference "a:1": a:1: not found`: `not found: check the image name and that it exists in docker.io (image "a:1")`,
	`cannot use image "a:1": it is not on this node, and its pull policy is Never`:   `not on this node, and its pull policy is Never (image "a:1")`,
	`cannot use image "A:1" of container c of pod n/p: the name is not valid`:        `the name is not valid (image "A:1")`,
	startFailure + `exec: "serve": executable file not found in $PATH`:               `command "serve": executable file not found in $PATH`,
	startFailure + "error during container init: mkdir /bin/sh: not a directory":     "mkdir /bin/sh: not a directory",
	`cannot run ["curl" "a: b"] in container 61a1: ` + startFailure + "it is paused": "it is paused",
	"cannot configure container c of pod n/p: spec.containers[0].envFrom[0].secretRef refers to Secret n/db, which does not exist": "" +
		"Secret n/db does not exist (spec.containers[0].envFrom[0].secretRef)",
	"cannot set up volume \"a\": Secret n/a not found\ncannot set up volume \"b\": x":                                            "Secret n/a not found (volume \"a\")\nx (volume \"b\")",
	"cannot use host port 80/TCP for pod n/p: pod n/q holds it":                                                                  "cannot use host port 80/TCP: pod n/q holds it",
	`cannot create the sandbox of pod n/p: failed to setup network for sandbox "61a1": plugin type="bridge" failed (add): no IP`: `no IP (CNI plug-in "bridge")`,
	"failed to open /var/x: no space left on device":                                                                             "failed to open /var/x: no space left on device",
	"failed to find a reason": "failed to find a reason",
}

func TestCauseComesFirst(t *testing.T) {
	for message, want := range causes {
		require.Equal(t, want, Cause(message))
	}
}

func FuzzCause(f *testing.F) {
	for message := range causes {
		f.Add(message)
	}
	f.Fuzz(func(t *testing.T, message string) {
		require.LessOrEqual(t, len(Cause(message)), 2*len(message))
	})
}
