package runtime

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/runtime/convert"
)

// linkLog creates the symlink that log collectors follow. An existing symlink is from an earlier attempt, and is not an error.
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
	// The path NAMESPACE_NAME_UID/CONTAINER/N.log yields the link's name, which saves a search among the links of all pods.
	dir := filepath.Dir(c.cache.logPath(id))
	if parts := strings.SplitN(filepath.Base(filepath.Dir(dir)), "_", 3); len(parts) == 3 {
		name := convert.LogLink(types.NamespacedName{Namespace: parts[0], Name: parts[1]}, filepath.Base(dir), id)
		if os.Remove(filepath.Join(c.options.ContainerLogLinksDir, name)) == nil {
			return nil
		}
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
