package node

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/host/readlimit"
)

// hugepages returns the preallocated huge page memory by page size, omitting sizes without pages.
func hugepages(dir string) corev1.ResourceList {
	paths, err := filepath.Glob(filepath.Join(dir, "hugepages-*kB", "nr_hugepages"))
	if err != nil {
		return nil // the pattern is a constant and valid
	}
	out := corev1.ResourceList{}
	for _, path := range paths {
		size := strings.TrimSuffix(strings.TrimPrefix(filepath.Base(filepath.Dir(path)), "hugepages-"), "kB")
		kib, err := strconv.ParseInt(size, 10, 64)
		text, readErr := readlimit.File(path, readlimit.System)
		pages, countErr := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
		if err != nil || readErr != nil || countErr != nil || pages == 0 {
			continue
		}
		name := corev1.ResourceName(corev1.ResourceHugePagesPrefix + resource.NewQuantity(kib<<10, resource.BinarySI).String())
		out[name] = *resource.NewQuantity(pages*kib<<10, resource.BinarySI)
	}
	return out
}

// WithStorage adds the size of the root directory's file system as ephemeral storage capacity.
func (i Info) WithStorage(rootDirectory string) (Info, error) {
	if err := os.MkdirAll(rootDirectory, 0o700); err != nil {
		return i, fmt.Errorf("cannot create the root directory: %w", err)
	}
	disk, err := host.FileSystemOf(rootDirectory)
	if err != nil {
		return i, err
	}
	i.Capacity = i.Capacity.DeepCopy()
	i.Capacity[corev1.ResourceEphemeralStorage] = *resource.NewQuantity(int64(disk.Total), resource.BinarySI)
	i.Allocatable = i.Capacity
	return i, nil
}

// Allocatable returns the capacity minus the reservations. Huge pages are also subtracted from memory.
func Allocatable(capacity corev1.ResourceList, reserved ...corev1.ResourceList) corev1.ResourceList {
	out := capacity.DeepCopy()
	for name, q := range capacity {
		if strings.HasPrefix(string(name), corev1.ResourceHugePagesPrefix) {
			reserved = append(reserved, corev1.ResourceList{corev1.ResourceMemory: q})
		}
	}
	for _, list := range reserved {
		for name, q := range list {
			remaining, has := out[name]
			if !has {
				continue
			}
			remaining.Sub(q)
			if remaining.Sign() < 0 {
				remaining = *resource.NewQuantity(0, remaining.Format)
			}
			out[name] = remaining
		}
	}
	return out
}
