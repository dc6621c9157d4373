package local

import (
	"context"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// flush makes the unpacked layers durable. containerd commits its record of a layer without flushing the layer's files, so a
// power cut in the next half minute would leave an image with empty files, which no later pull repairs.
func (c *Client) flush() error {
	if c.SyncFS == nil {
		return nil
	}
	return c.SyncFS(c.snapshotDir)
}

// FlushImage makes an image durable, if it exists. It is for a pull whose end [Client.GuardedPull] has not seen.
func (c *Client) FlushImage(ctx context.Context, name string) error {
	if _, found, err := c.lookup(ctx, name); !found {
		return err
	}
	return c.flush()
}

// syncFS flushes the file system of a directory. It flushes all file systems if it cannot open the directory, as when containerd
// runs in another mount namespace.
func syncFS(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		unix.Sync()
		return nil
	}
	defer func() { _ = dir.Close() }() // nothing was written through it
	if err := unix.Syncfs(int(dir.Fd())); err != nil {
		return fmt.Errorf("cannot write the image to the disk of %s: %w", path, err)
	}
	return nil
}
