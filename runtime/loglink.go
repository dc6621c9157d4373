package runtime

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/runtime/convert"
)

// linkLog creates the symlink that log collectors follow. An existing one is from an earlier attempt.
func (c *Client) linkLog(status *runtimeapi.ContainerStatus) error {
	dir := c.options.ContainerLogLinksDir
	if dir == "" || status.GetLogPath() == "" {
		return nil
	}
	if err := os.MkdirAll(dir, logDirMode); err != nil {
		return fmt.Errorf("cannot link the log of container %s: %w", status.GetId(), err)
	}
	key := convert.Identity(status.GetLabels(), nil).Key
	link := filepath.Join(dir, convert.LogLink(key, status.GetMetadata().GetName(), status.GetId()))
	if err := os.Symlink(status.GetLogPath(), link); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("cannot link the log of container %s: %w", status.GetId(), err)
	}
	return nil
}

// unlinkLog removes a container's log symlink.
func (c *Client) unlinkLog(id string) error {
	if c.options.ContainerLogLinksDir == "" {
		return nil
	}
	links, err := filepath.Glob(filepath.Join(c.options.ContainerLogLinksDir, "*-"+id+".log"))
	if err != nil {
		return fmt.Errorf("cannot find the log link of container %s: %w", id, err)
	}
	for _, link := range links {
		if err := os.Remove(link); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("cannot remove the log link of container %s: %w", id, err)
		}
	}
	return nil
}
