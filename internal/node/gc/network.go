package gc

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/host/filetree"
	"nodelet.dev/nodelet/internal/host/readlimit"
	"nodelet.dev/nodelet/internal/pod"
)

// CNIDir is where the CNI library caches the networks of sandboxes, and where its plugin
// host-local reserves their addresses.
const CNIDir = "/var/lib/cni"

// The layout of CNIDir: results/NETWORK-SANDBOX-INTERFACE and networks/NETWORK/ADDRESS.
const (
	cniResults        = "results"
	cniNetworks       = "networks"
	cniLock           = "lock" // of a network's addresses
	maxSandboxIDBytes = 256    // enough for the sandbox ID in an address file
	lockTries         = 100    // for the two seconds that a plugin may hold it
	lockPause         = 20 * time.Millisecond
)

// NetworkState is the CNI state on disk, which survives a reboot. A power failure can leave its files empty, which
// makes sandbox teardown fail and leaks addresses.
type NetworkState struct {
	// Dir is CNIDir except in tests.
	Dir string
	// AddressDirs hold the reservations of networks with a dataDir.
	AddressDirs []string
	// Live are the sandboxes, including other CRI clients', that may have a network. Dead are those of an earlier boot.
	Live, Dead map[string]bool
	// Networks are the runtime's networks. Others are cleaned only if they contain a known sandbox.
	Networks []string
	// BootedAt identifies stale files of sandboxes unknown to the runtime, as after a power failure during creation.
	BootedAt time.Time
}

// NetworkStateOf builds a NetworkState from the runtime's pod statuses. foreign are the sandbox IDs of other CRI
// clients.
func NetworkStateOf(pods map[types.UID]pod.Observation, foreign, networks []string, now pod.Timestamp) NetworkState {
	n := NetworkState{Dir: CNIDir, Networks: networks, Live: map[string]bool{}, Dead: map[string]bool{}, BootedAt: now.Wall.Add(-now.Boot)}
	for _, id := range foreign {
		n.Live[id] = true
	}
	for _, o := range pods {
		for _, s := range o.Sandboxes {
			n.Dead[s.ID], n.Live[s.ID] = s.EarlierBoot, !s.EarlierBoot
		}
	}
	return n
}

// Clear removes the files of earlier boots that CNI DEL cannot clean up. It returns their number, and
// how many of them were empty.
func (n NetworkState) Clear() (removed, empty int, err error) {
	files, err := n.files()
	if err != nil {
		return 0, 0, fmt.Errorf("cannot list the CNI state of an earlier boot: %w", err)
	}
	runtimeNetworks := map[string]bool{}
	for _, name := range n.Networks {
		runtimeNetworks[name] = true
	}
	for _, f := range files {
		runtimeNetworks[f.network] = runtimeNetworks[f.network] || n.Live[f.sandbox] || n.Dead[f.sandbox]
	}
	var failed []error
	for _, f := range files {
		if !runtimeNetworks[f.network] || !n.isStale(f) {
			continue
		}
		gone, err := n.remove(f)
		failed = append(failed, err)
		if gone {
			removed++
			if f.size == 0 {
				empty++
			}
		}
	}
	return removed, empty, errors.Join(failed...)
}

// networkFile is one file of the CNI library: a cached result, or the reservation of an address.
type networkFile struct {
	path, network string
	sandbox       string // empty if the file is empty
	isReservation bool   // an address reservation
	damaged       bool   // a cached result that is not JSON
	size          int64
	modified      time.Time
}

// isStale reports whether a file of an earlier boot is damaged or belongs to no known sandbox. CNI DEL
// needs the others.
func (n NetworkState) isStale(f networkFile) bool {
	if n.Dead[f.sandbox] {
		return f.damaged
	}
	return !n.Live[f.sandbox] && f.modified.Before(n.BootedAt)
}

// files lists the files of all networks.
func (n NetworkState) files() ([]networkFile, error) {
	var files []networkFile
	patterns := []string{filepath.Join(n.Dir, cniResults, "*"), filepath.Join(n.Dir, cniNetworks, "*", "*")}
	for _, dir := range n.AddressDirs {
		patterns = append(patterns, filepath.Join(dir, "*"))
	}
	for _, pattern := range patterns {
		paths, err := filepath.Glob(pattern)
		if err != nil {
			return nil, err
		}
		for _, path := range paths {
			f, ok, err := readNetworkFile(path)
			switch {
			case errors.Is(err, fs.ErrNotExist):
			case err != nil:
				return nil, err
			case ok:
				files = append(files, f)
			}
		}
	}
	return files, nil
}

// readNetworkFile returns false for a file of another kind.
func readNetworkFile(path string) (f networkFile, ok bool, err error) {
	info, err := os.Lstat(path)
	if err != nil || !info.Mode().IsRegular() {
		return f, false, err
	}
	f = networkFile{path: path, size: info.Size(), modified: info.ModTime()}
	dir, name := filepath.Split(path)
	if filepath.Base(dir) == cniResults {
		parts := strings.Split(name, "-")
		if len(parts) < 3 {
			return f, false, nil
		}
		f.network, f.sandbox = strings.Join(parts[:len(parts)-2], "-"), parts[len(parts)-2]
		text, err := readlimit.File(path, readlimit.System)
		f.damaged = err == nil && !json.Valid(text)
		return f, true, nil
	}
	if _, err := netip.ParseAddr(name); err != nil {
		return f, false, nil //nolint:nilerr // the lock file or last_reserved_ip
	}
	f.network, f.isReservation = filepath.Base(dir), true
	file, err := os.Open(path)
	if err != nil {
		return f, false, err
	}
	text, err := io.ReadAll(io.LimitReader(file, maxSandboxIDBytes))
	owner, _, _ := strings.Cut(string(text), "\n")
	f.sandbox = strings.TrimSpace(owner)
	return f, true, errors.Join(err, file.Close())
}

// remove reports whether it removed a file. A reservation is rechecked under the plugin's lock, because the address may
// have been reassigned.
func (n NetworkState) remove(f networkFile) (bool, error) {
	if f.isReservation {
		unlock, err := lockNetwork(filepath.Dir(f.path))
		if err != nil {
			return false, err
		}
		defer unlock()
		current, ok, err := readNetworkFile(f.path)
		if err != nil || !ok || !n.isStale(current) {
			return false, filetree.IgnoreMissing(err)
		}
	}
	err := os.Remove(f.path)
	return err == nil, filetree.IgnoreMissing(err)
}

// lockNetwork takes host-local's allocation lock for a network.
func lockNetwork(dir string) (unlock func(), err error) {
	file, err := os.OpenFile(filepath.Join(dir, cniLock), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	for range lockTries {
		if err = unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB); err == nil {
			return func() { _ = file.Close() }, nil
		}
		time.Sleep(lockPause)
	}
	return nil, errors.Join(fmt.Errorf("cannot lock the addresses in %s: %w", dir, err), file.Close())
}
