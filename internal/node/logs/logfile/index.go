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

// PodDirs returns the log directories of a pod: one for each name that its sandboxes have had.
func PodDirs(root string, uid types.UID) (dirs []string, err error) {
	entries, err := os.ReadDir(root)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("cannot list the logs of pod %s: %w", uid, err)
	}
	suffix := "_" + string(uid)
	for _, e := range entries {
		if !e.Type().IsRegular() && strings.HasSuffix(e.Name(), suffix) {
			dirs = append(dirs, filepath.Join(root, e.Name()))
		}
	}
	return dirs, nil
}

// Index maps the attempts of one container to the directories of their logs.
type Index map[uint32]string

// Attempts returns the sorted attempts that have a log.
func (x Index) Attempts() []uint32 { return slices.Sorted(maps.Keys(x)) }

// Find returns the logs of a pod by container name. With an error, it returns those that it could list.
func Find(root string, uid types.UID) (map[string]Index, error) {
	podDirs, err := PodDirs(root, uid)
	out, errs := map[string]Index{}, []error{err}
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
