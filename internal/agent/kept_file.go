package agent

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/agent/executor"
	"nodelet.dev/nodelet/internal/agent/problems"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/controller/release"
	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/host/atomicfile"
	"nodelet.dev/nodelet/internal/host/filetree"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/host/readlimit"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/source/checkpoint"
	"nodelet.dev/nodelet/internal/store"
)

const (
	// keptFileName is the file in the root directory that has the [objects.Backup]. Unlike the state file, it can be copied at any time.
	keptFileName = "kept-objects.json"
	// unusedSuffix and a time follow the name of a file that the agent could not use, and must not overwrite.
	unusedSuffix = ".unused-"
	// keptFileCheckPeriod is how often the agent looks whether somebody has replaced the file, and retries a failed write.
	keptFileCheckPeriod = time.Minute
	// keptFileFlushTimeout limits how long a command waits for the file.
	keptFileFlushTimeout = 5 * time.Second
)

// storedKeptHash is the hash of the file that was last written for this state, or "" if there is no file. A file with another hash
// comes from a backup. A missing state file cannot show that: the installation on a new machine starts the agent before the backup
// is restored, and a backup may be restored on its own machine.
const storedKeptHash store.Value[string] = "keptObjectsHash"

func hashOfKeptFile(data []byte) string {
	if data == nil {
		return ""
	}
	return fmt.Sprintf("%x", sha256.Sum256(data))
}

// keptFile keeps the file keptFileName equal to the objects that the sync loop reports, and restores a file from a backup.
type keptFile struct {
	path    string
	changed chan struct{}
	flushes chan chan struct{}
	latest  atomic.Pointer[objects.Backup]
	faults  atomic.Pointer[problems.KeptFile]

	// The other fields belong to run once that has started.
	db      *store.Store
	record  func(kind, reason, message string)
	hash    string      // the value of storedKeptHash
	content []byte      // the file as it was last read or written; nil if it did not exist
	info    fs.FileInfo // from that moment
	// unusable is why the file must be renamed before it is written.
	unusable error
}

func newKeptFile(rootDir string) *keptFile {
	f := &keptFile{path: filepath.Join(rootDir, keptFileName), changed: make(chan struct{}, 1), flushes: make(chan chan struct{}, 1)}
	f.record = func(_, _, message string) { klog.InfoS(message) }
	f.faults.Store(&problems.KeptFile{})
	return f
}

// read returns the objects of the file.
func (f *keptFile) read() (b objects.Backup) {
	f.info, _ = os.Stat(f.path) // reading reports the error
	data, err := readlimit.File(f.path, checkpoint.BackupBytesMax)
	if errors.Is(err, fs.ErrNotExist) {
		return b
	}
	if err == nil {
		b, err = checkpoint.DecodeBackup(data)
	}
	f.content, f.unusable = data, filetree.WithoutPath(err)
	return b
}

// open reads the file, and returns its objects if it comes from a backup.
func (f *keptFile) open(db *store.Store) (restored objects.Backup) {
	var err error
	if f.hash, err = storedKeptHash.Load(db); err != nil {
		klog.ErrorS(err, "Cannot load the hash of the kept objects")
	}
	f.db = db
	b := f.read()
	if hashOfKeptFile(f.content) != f.hash {
		return b
	}
	return objects.Backup{} // the state has everything, and may have deleted some of these objects just before a crash
}

// restore reads the file when the agent starts, and adds the objects of a restored file to the state. It fails only if the state
// cannot take them, because their applications must not start with other keys, or run their install hooks again.
func (f *keptFile) restore(db *store.Store, record func(kind, reason, message string)) error {
	f.record = record
	backup := f.open(db)
	if backup.IsEmpty() {
		return nil
	}
	stored := storedObjects(db)
	if err := restoreJobs(db, backup.Jobs, stored); err != nil { // before the hash, so that an interrupted restore is repeated
		return fmt.Errorf("cannot restore the Jobs of %s: %w", f.path, err)
	}
	backup, conflicts := withoutKnown(backup, stored)
	if len(conflicts) > 0 { // the file must not count as this state's own until it has been moved aside
		f.unusable = fmt.Errorf("%s already has the application of %s, with other objects", stateFile, objects.RefOf(conflicts[0]))
	} else {
		f.hash = hashOfKeptFile(f.content)
	}
	if err := storeRestored(db, backup, f.hash); err != nil {
		return fmt.Errorf("cannot restore the objects of %s: %w", f.path, err)
	}
	if n := len(backup.All()); n > 0 {
		record(corev1.EventTypeNormal, "KeptObjectsRestored", fmt.Sprintf("Restored %s from %s", printable.Count(n, "object"), f.path))
	}
	return nil
}

// restoreJobs stores a successful run for the Jobs of a backup.
func restoreJobs(db *store.Store, jobs []objects.SucceededJob, stored map[string]map[string][]objects.Object) error {
	known := byRef(stored)
	states, _ := db.LoadEntries(executor.WorkloadCollection) // it returns the readable states, and the agent reports the others
	restored := controller.RestoredStates(jobs, states, func(job objects.Ref) bool { return known[job] != nil })
	return db.SaveEntries(executor.WorkloadCollection, restored, nil)
}

func byRef(stored map[string]map[string][]objects.Object) map[objects.Ref]objects.Object {
	known := map[objects.Ref]objects.Object{}
	for _, byOrigin := range stored {
		for _, list := range byOrigin {
			for _, o := range list {
				known[objects.RefOf(o)] = o
			}
		}
	}
	return known
}

// withoutKnown removes from a backup the objects that the state has, and those of the manifests that the state has installed. The
// conflicts are the removed objects of which the state has no equal copy.
func withoutKnown(b objects.Backup, stored map[string]map[string][]objects.Object) (rest objects.Backup, conflicts []objects.Object) {
	known := byRef(stored)
	isKnown := func(o objects.Object) bool {
		own := known[objects.RefOf(o)]
		if own == nil && len(stored[o.GetAnnotations()[pod.SourceAnnotation]][pod.Origin(o)]) == 0 {
			return false
		}
		if !isSameJSON(own, o) {
			conflicts = append(conflicts, o)
		}
		return true
	}
	rest.Installed, rest.Uninstalled = slices.DeleteFunc(b.Installed, isKnown), slices.DeleteFunc(b.Uninstalled, isKnown)
	return rest, conflicts
}

func isSameJSON(a, b objects.Object) bool {
	textA, errA := json.Marshal(a)
	textB, errB := json.Marshal(b)
	return errA == nil && errB == nil && bytes.Equal(textA, textB)
}

// storeRestored stores the hash last and waits for that, so that an interrupted restore is repeated.
func storeRestored(db *store.Store, b objects.Backup, hash string) error {
	unowned, err := storedUnowned.Load(db)
	if err != nil {
		return err
	}
	if err := storedUnowned.Save(db.Async(), append(unowned, release.Restored(b)...)); err != nil {
		return err
	}
	if err := checkpoint.Restore(db.Async(), b.All()); err != nil {
		return err
	}
	return storedKeptHash.Save(db, hash)
}

// update passes the objects in force to run. It does no I/O, and has only one caller, the sync loop.
func (f *keptFile) update(b objects.Backup) {
	if latest := f.latest.Load(); latest == nil || !latest.Equal(b) {
		f.latest.Store(&b)
		host.Notify(f.changed)
	}
}

// flush waits for run to write the latest update, so that the next command or a backup sees it.
func (f *keptFile) flush(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, keptFileFlushTimeout)
	defer cancel()
	done := make(chan struct{})
	select {
	case f.flushes <- done:
	case <-ctx.Done():
	}
	select {
	case <-done:
	case <-ctx.Done():
	}
}

// run writes the file after each update. On an idle node, it only looks at the file's metadata.
func (f *keptFile) run(ctx context.Context) error {
	f.removeStaged()
	report := host.OnNewError(func(err error) { klog.ErrorS(err, "Cannot save the kept objects", "path", f.path) })
	check := time.NewTicker(keptFileCheckPeriod)
	defer check.Stop()
	for {
		done := make(chan struct{})
		select {
		case <-f.changed:
		case done = <-f.flushes:
		case <-check.C:
			if faults := f.faults.Load(); faults.WriteErr == nil && len(faults.Unused) == 0 && !f.wasTouched() {
				continue
			}
		case <-ctx.Done():
			if len(f.changed) > 0 { // the machine may be backed up while the agent is stopped
				report(f.write(*f.latest.Load()))
			}
			return nil
		}
		err := f.write(*f.latest.Load())
		report(err)
		close(done)
		f.faults.Store(&problems.KeptFile{Path: f.path, WriteErr: err, Unused: f.filesNamed(keptFileName + unusedSuffix + "*")})
	}
}

// wasTouched reports whether another program has created, changed or removed the file.
func (f *keptFile) wasTouched() bool {
	info, err := os.Stat(f.path)
	if err != nil || f.info == nil {
		return (err == nil) != (f.info != nil)
	}
	return !os.SameFile(info, f.info) || !info.ModTime().Equal(f.info.ModTime())
}

// write replaces the file unless it has these objects. A machine without such objects and Jobs has no file.
func (f *keptFile) write(b objects.Backup) (err error) {
	var data []byte
	if !b.IsEmpty() {
		if data, err = checkpoint.EncodeBackup(b); err != nil {
			return err
		}
	}
	if err := f.moveUnusableAside(data); err != nil {
		return fmt.Errorf("cannot move the unusable file aside: %w", err)
	}
	switch exists := f.protect(); {
	case exists == (data != nil) && bytes.Equal(data, f.content):
	case data != nil:
		err = atomicfile.Replace(f.path, data, 0o600)
	case exists:
		err = errors.Join(os.Remove(f.path), atomicfile.SyncDir(filepath.Dir(f.path)))
	}
	if err != nil {
		return err
	}
	f.content = data
	f.info, _ = os.Stat(f.path) // it is nil if there is no file
	if hash := hashOfKeptFile(data); hash != f.hash {
		if err := storedKeptHash.Save(f.db, hash); err != nil {
			return err
		}
		f.hash = hash
	}
	return nil
}

// moveUnusableAside renames a file that may have the only copy of a key, before next takes its place.
func (f *keptFile) moveUnusableAside(next []byte) error {
	if f.unusable == nil && f.wasTouched() {
		if data, err := readlimit.File(f.path, checkpoint.BackupBytesMax); err == nil && !bytes.Equal(data, f.content) {
			f.content = data
			if !bytes.Equal(data, next) {
				f.unusable = errors.New("it was replaced while the agent was running; stop the agent before you restore a backup")
			}
		}
	}
	if f.unusable == nil {
		return nil
	}
	err := os.Rename(f.path, f.path+unusedSuffix+time.Now().UTC().Format("20060102T150405Z"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f.record(corev1.EventTypeWarning, "KeptObjectsUnused", fmt.Sprintf("Cannot use %s: %v", f.path, f.unusable))
	f.unusable, f.content = nil, nil
	return nil
}

// protect corrects the mode of the file, which a backup tool may not have restored, and reports whether the file exists.
func (f *keptFile) protect() (exists bool) {
	info, err := os.Stat(f.path)
	if err == nil && info.Mode().IsRegular() && info.Mode().Perm() != 0o600 {
		if err := os.Chmod(f.path, 0o600); err != nil {
			klog.ErrorS(err, "Cannot protect the kept objects from other users")
		}
	}
	return err == nil
}

// removeStaged removes what an interrupted write has left, because it may have Secrets that were deleted since.
func (f *keptFile) removeStaged() {
	for _, path := range f.filesNamed(atomicfile.StagedPattern) {
		if target, _ := atomicfile.TargetOf(path); target == f.path {
			_ = os.Remove(path) // the next agent tries again
		}
	}
}

// filesNamed returns the paths in the root directory that match a pattern.
func (f *keptFile) filesNamed(pattern string) []string {
	dir := filepath.Dir(f.path)
	paths, _ := fs.Glob(os.DirFS(dir), pattern) // only an invalid pattern is an error
	for i, name := range paths {
		paths[i] = filepath.Join(dir, name)
	}
	return paths
}

// updateStoredKeptFile writes the file for an agent that is not running. It leaves a file that the agent has yet to read.
func updateStoredKeptFile(rootDir string, db *store.Store, stage *release.Stage) error {
	f := newKeptFile(rootDir)
	if awaitsAgent := !f.open(db).IsEmpty() || f.unusable != nil; awaitsAgent {
		return nil
	}
	states, err := db.LoadEntries(executor.WorkloadCollection)
	if err == nil {
		err = f.write(stage.Backup(controller.StoredSucceededJobs(states)))
	}
	if err != nil {
		return fmt.Errorf("cannot update %s: %w", f.path, err)
	}
	return nil
}

// UninstalledSecrets returns the Secrets that have survived the removal of their applications, whether or not an agent is running.
func UninstalledSecrets(rootDir string) []*corev1.Secret {
	b := newKeptFile(rootDir).read() // the agent reports a damaged file
	return objects.OfType[*corev1.Secret](b.Uninstalled)
}
