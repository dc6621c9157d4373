package logfile

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/types"
)

// ListPodDirs returns the log directories of all pods. A pod has one for each name that its sandboxes have had.
func ListPodDirs(root string) (map[types.UID][]string, error) {
	entries, err := os.ReadDir(root)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("cannot list the logs of pods: %w", err)
	}
	dirs := map[types.UID][]string{}
	for _, e := range entries {
		// The format is NAMESPACE_NAME_UID, and only a UID can contain an underscore.
		if parts := strings.SplitN(e.Name(), "_", 3); len(parts) == 3 && !e.Type().IsRegular() {
			uid := types.UID(parts[2])
			dirs[uid] = append(dirs[uid], filepath.Join(root, e.Name()))
		}
	}
	return dirs, nil
}

// PodDirs returns the log directories of one pod. It lists those of all pods, so loops should use ListPodDirs.
func PodDirs(root string, uid types.UID) ([]string, error) {
	dirs, err := ListPodDirs(root)
	return dirs[uid], err
}

// Index maps the attempts of one container to the directories of their logs.
type Index map[uint32]string

// Attempts returns the sorted attempts that have a log.
func (x Index) Attempts() []uint32 { return slices.Sorted(maps.Keys(x)) }

// Find returns the logs in a pod's directories by container name. With an error, it returns those that it could list.
func Find(podDirs []string) (map[string]Index, error) {
	out := map[string]Index{}
	var errs []error
	for _, podDir := range podDirs {
		entries, err := os.ReadDir(podDir)
		if !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
		for _, e := range entries {
			if !e.IsDir() {
				continue
			}
			dir := filepath.Join(podDir, e.Name())
			attempts, err := Attempts(dir)
			errs = append(errs, err)
			if out[e.Name()] == nil {
				out[e.Name()] = Index{}
			}
			for _, n := range attempts {
				out[e.Name()][n] = dir
			}
		}
	}
	return out, errors.Join(errs...)
}
