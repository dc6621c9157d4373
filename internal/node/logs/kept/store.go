// Package kept stores the logs of removed containers for a limited time and within a total size.
//
// Each log is a directory of its own, such as
//
//	/var/log/pods/.kept/shop_deployment_web_1767225600000000000_16384/
//
// with the log's segments and a description of the container. The directory's name has the workload, the time at which the log was
// kept, and its size, so that the limits need no state, and a user can delete any directory. The files stay on their file system. Log
// collectors do not read them again, because no name ends with .log, and only root can list .kept.
package kept

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host/filetree"
	"nodelet.dev/nodelet/internal/host/readlimit"
	"nodelet.dev/nodelet/internal/node/logs/logfile"
)

const (
	// Dir is the directory of the kept logs, below the directory of all logs.
	Dir = ".kept"

	outputFile, descriptionFile = "output", "container.json"
	descriptionBytesMax         = 64 << 10
	// overheadBytes is what a log's directory and its description take on common file systems.
	overheadBytes = 2 * 4096
	// workloadBytesMax keeps the name of a directory below the limit of 255 bytes.
	workloadBytesMax = 180
)

// Container describes the container that has written a log.
type Container struct {
	// Pod and Workload are the container's pod and the pod's owner. A bare Pod is its own workload. Job names the run of a CronJob.
	Pod      string   `json:"pod"`
	Workload apps.Key `json:"workload"`
	Job      string   `json:"job,omitempty"`
	// Application is the name of the pod's file.
	Application string `json:"application,omitempty"`

	Name  string `json:"name"`
	Image string `json:"image,omitempty"`
	// StartedAt is zero if it is not known. FinishedAt is zero while the container runs.
	StartedAt  time.Time `json:"startedAt,omitzero"`
	FinishedAt time.Time `json:"finishedAt,omitzero"`
	// ExitCode is nil if it is not known.
	ExitCode *int32 `json:"exitCode,omitempty"`
	Reason   string `json:"reason,omitempty"`
}

// Log is the log of a container. Path is the argument for [logfile.Read].
type Log struct {
	Container
	Path string
}

// Store is the directory of all logs, which has [Dir]. A log collector's pod may be able to write there, so a Store follows no
// symbolic link out of that directory.
type Store string

func (s Store) withRoot(f func(root *os.Root) error) error {
	root, err := os.OpenRoot(string(s))
	if err != nil {
		return err
	}
	return errors.Join(f(root), root.Close())
}

// Add moves the log of a container's attempt from the container's log directory into the store.
func (s Store) Add(c *Container, logDir string, attempt uint32, now time.Time) error {
	size, _, err := logfile.Usage(logDir, attempt)
	if err != nil {
		return err
	}
	description, err := json.Marshal(c)
	if err != nil {
		return err
	}
	return s.withRoot(func(root *os.Root) error {
		dir, err := makeDir(root, entry{workload: workloadName(c.Workload), keptAt: now, bytes: size + overheadBytes})
		if err != nil {
			return err
		}
		if err = root.WriteFile(filepath.Join(dir, descriptionFile), description, 0o600); err == nil {
			err = logfile.Move(logfile.Path(logDir, attempt), filepath.Join(string(s), dir, outputFile))
		}
		if err != nil {
			return errors.Join(err, root.RemoveAll(dir))
		}
		return nil
	})
}

// makeDir creates the directory of an entry. If several logs are kept at the same time, it advances the time to get a new name.
func makeDir(root *os.Root, e entry) (dir string, err error) {
	if err := root.MkdirAll(Dir, 0o700); err != nil {
		return "", err
	}
	for ; ; e.keptAt = e.keptAt.Add(time.Nanosecond) {
		dir = filepath.Join(Dir, e.name())
		if err := root.Mkdir(dir, 0o700); !errors.Is(err, fs.ErrExist) {
			return dir, err
		}
	}
}

// workloadName returns the part of a directory's name that identifies a workload. The name of a pod without a manifest comes from the
// runtime, and may contain a slash.
func workloadName(key apps.Key) string {
	name := strings.ReplaceAll(key.Namespace+"_"+strings.ToLower(key.Kind)+"_"+key.Name, "/", "-")
	if len(name) > workloadBytesMax {
		return fmt.Sprintf("%s-%.8x", name[:workloadBytesMax], sha256.Sum256([]byte(name)))
	}
	return name
}

// entries lists the kept logs. It ignores other files.
func entries(root *os.Root) (list []entry, err error) {
	dir, err := root.OpenFile(Dir, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	names, err := dir.Readdirnames(-1)
	for _, name := range names {
		if e, ok := parseEntry(name); ok {
			list = append(list, e)
		}
	}
	return list, errors.Join(err, dir.Close())
}

// List returns the kept logs. It leaves out a log whose description was lost in a power failure.
func (s Store) List() (logs []Log, err error) {
	err = s.withRoot(func(root *os.Root) error {
		list, err := entries(root)
		for _, e := range list {
			dir := filepath.Join(Dir, e.name())
			if c, err := readDescription(root, filepath.Join(dir, descriptionFile)); err == nil {
				logs = append(logs, Log{c, filepath.Join(string(s), dir, outputFile)})
			}
		}
		return err
	})
	return logs, filetree.IgnoreMissing(err) // the directory is missing until a pod has had a log
}

func readDescription(root *os.Root, path string) (c Container, err error) {
	f, err := root.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return c, err
	}
	text, err := readlimit.All(f, descriptionBytesMax)
	if err = errors.Join(err, f.Close()); err != nil {
		return c, err
	}
	err = json.Unmarshal(text, &c)
	return c, err
}

// Prune removes the logs that exceed the limits, and reports whether there were any.
func (s Store) Prune(limits Limits, now time.Time) (removed bool, err error) {
	err = s.withRoot(func(root *os.Root) error {
		list, err := entries(root)
		for _, e := range limits.excess(list, now) {
			removed, err = true, errors.Join(err, root.RemoveAll(filepath.Join(Dir, e.name())))
		}
		return err
	})
	return removed, filetree.IgnoreMissing(err) // the directory is missing until a pod has had a log
}
