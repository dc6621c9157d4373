package testenv

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"nodelet.dev/nodelet/internal/test/unshare"
)

// SetUpOwnNetwork gives an empty network namespace the address 192.0.2.1 and an unresponsive default gateway.
func SetUpOwnNetwork(ctx context.Context) error {
	cmd := exec.CommandContext(ctx, "ip", "-batch", "-")
	cmd.Stdin = strings.NewReader(`link set lo up
		link add lan0 type veth peer name router
		link set router up
		address add 192.0.2.1/24 dev lan0
		link set lan0 up
		route add default via 192.0.2.254
	`)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("cannot set up the test's network: %w: %s", err, out)
	}
	return nil
}

// EnterOwnNetwork restarts a test binary that runs as root in a network namespace of its own, so that its agents
// add no interfaces and rules to the machine. Call it first in TestMain. It does nothing in a copy of the binary
// that testscript runs as a command.
func EnterOwnNetwork() {
	const variable = "NODELET_TEST_NETWORK"
	var err error
	switch state := os.Getenv(variable); {
	case os.Geteuid() != 0 || !strings.HasSuffix(os.Args[0], ".test") || state == "ready":
	case state == "empty":
		if err = SetUpOwnNetwork(context.Background()); err == nil {
			err = os.Setenv(variable, "ready")
		}
	default:
		err = unshare.Exec(unshare.Network, variable+"=empty")
	}
	if err != nil {
		panic("cannot enter a network namespace: " + err.Error())
	}
}
