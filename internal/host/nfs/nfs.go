// Package nfs mounts NFS exports with mount(8), whose helper resolves the server and negotiates the protocol version.
package nfs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"time"

	"nodelet.dev/nodelet/internal/host/filetree"
	"nodelet.dev/nodelet/internal/host/readlimit"
)

const (
	timeout     = time.Minute
	outputBytes = 1024
)

// ErrNothingMounted is for a caller that finds no mount after [Mount] has succeeded.
var ErrNothingMounted = errors.New("mount succeeded but mounted nothing; remove the option bg or nofail")

// Mount mounts SERVER:PATH at target, which it creates. The options are separated by commas.
func Mount(ctx context.Context, export, options, target string) error {
	if err := os.MkdirAll(target, 0o750); err != nil {
		return err
	}
	args := []string{"-t", "nfs"}
	if options != "" {
		args = append(args, "-o", options)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	output := readlimit.Buffer{Limit: outputBytes}
	cmd := exec.CommandContext(ctx, "mount", append(args, export, target)...)
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &output, &output, time.Second
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) } // the helper too
	switch err := cmd.Run(); {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return fmt.Errorf("the server did not answer in time: %w", ctx.Err())
	case !hasHelper():
		return errors.New("mount.nfs is not installed; install the package nfs-common or nfs-utils")
	default:
		return fmt.Errorf("%w: %q", err, bytes.TrimSpace(output.Bytes()))
	}
}

func hasHelper() bool {
	_, err := exec.LookPath("mount.nfs")
	return err == nil || filetree.Exists("/sbin/mount.nfs")
}
