// Command nodeinit is PID 1 of a test node. It builds the node's file system, runs containerd and the node agent, and
// exits when its standard input closes, which kills every process of the node. Invoked as systemctl, it implements the
// commands that kubeadm and the cluster guide use.
//
//	nodeinit boot SPEC   in new namespaces, with a JSON description of the node
//	systemctl VERB UNIT  inside the node
package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

func main() {
	var err error
	switch {
	case filepath.Base(os.Args[0]) == "systemctl":
		err = systemctl(os.Args[1:])
	case os.Getpid() != 1:
		err = errors.New("nodeinit must be process 1 of new namespaces; run make test-kubeadm")
	case len(os.Args) == 3 && os.Args[1] == "boot":
		err = boot(os.Args[2])
	default:
		err = supervise()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
