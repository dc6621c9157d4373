package manifests

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/rogpeppe/go-internal/diff"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host/atomicfile"
	"nodelet.dev/nodelet/internal/host/filetree"
)

// Change is the result of a command for one object.
type Change struct {
	Object  Ref
	Result  string // created, configured, unchanged or deleted
	Skipped bool   // the object is stored, but the agent does not act on it
	Served  bool   // it is skipped, but may have an effect through the Kubernetes API
}

// The values of [Change.Result] on which decisions depend.
const (
	Created   = "created"
	Unchanged = "unchanged"
)

// Plan is everything that one command changes.
type Plan struct {
	Changes []Change
	// Deleted are the removed objects, except skipped and invalid ones.
	Deleted         []objects.Object
	Warnings, Notes []string
	// Deletions must be reported to the agent, which would otherwise keep those objects.
	Deletions []apps.Deletion
	// Survivors are the Secrets of a deleted application that the agent keeps in force.
	Survivors []Ref
	// For an apply, Installed are the objects of the directory before it, and Kept and Inputs those after it.
	Installed, Kept, Inputs []objects.Object
	// NewTemplates has the installed workloads whose pod template an apply changes.
	NewTemplates map[Ref]bool
	// RestartedByValues has the installed workloads and Pods whose annotation asks for a restart after the apply's edits of values.
	RestartedByValues map[Ref]bool
	// InstalledStoredOnly and InputStoredOnly are the objects that nodelet does not run, which those lists lack.
	InstalledStoredOnly, InputStoredOnly []objects.Object
	// Unsupported is [Unsupported] for the inputs.
	Unsupported error

	dir         *Dir
	edits       []edit // ordered so that an interruption never leaves a retained object without a file
	deletedRefs map[Ref]bool
}

// edit changes one file. Nil content means that the file does not exist.
type edit struct {
	path          string
	before, after []byte
	// backupOf is set if path is a backup. It is the file whose mode and owner are copied, if that file exists.
	backupOf string
}

func (p *Plan) recordDeleted(ref Ref, o objects.Object) {
	if p.deletedRefs[ref] {
		return
	}
	if p.deletedRefs == nil {
		p.deletedRefs = map[Ref]bool{}
	}
	p.deletedRefs[ref] = true
	p.Changes = append(p.Changes, Change{Object: ref, Result: "deleted"})
	if o != nil {
		p.Deleted = append(p.Deleted, o)
	}
}

// recordRemoval records the deletion of an object from a file.
func (p *Plan) recordRemoval(f *Manifest, ref Ref) {
	p.recordDeleted(ref, f.reconciled[ref])
	if apis.SurvivesUpgrade(ref.Kind, f.byRef[ref].Annotations()) {
		p.Deletions = append(p.Deletions, apps.Deletion{Origin: f.name, Object: apps.Key(ref)})
	}
}

// Applied returns the objects of the input, except skipped ones.
func (p *Plan) Applied() (refs []Ref) {
	for _, c := range p.Changes {
		if !c.Skipped && !p.deletedRefs[c.Object] {
			refs = append(refs, c.Object)
		}
	}
	return refs
}

// ErrUnchanged marks a failure of Commit that can be retried.
var ErrUnchanged = errors.New("nothing was changed")

// Commit changes the files. The caller has held the lock since before Open. All content is staged before the first file
// is replaced, so a full disk or a cancellation changes nothing.
func (p *Plan) Commit(ctx context.Context) error {
	if err := p.dir.checkNotDelivered(p.edits); err != nil {
		return err
	}
	p.removeStaged() // leftovers from a killed command
	defer p.removeStaged()
	staged := make([]string, len(p.edits))
	for i, e := range p.edits {
		var err error
		if e.after != nil {
			staged[i], err = atomicfile.Stage(cmp.Or(e.backupOf, e.path), e.after, 0o600) // it may hold Secrets
		}
		if err != nil {
			return fmt.Errorf("%w: cannot write %s: %w", ErrUnchanged, e.path, filetree.WithoutPath(err))
		}
		if ctx.Err() != nil {
			return fmt.Errorf("%w: %w", ErrUnchanged, context.Cause(ctx))
		}
	}
	for i, e := range p.edits {
		var err error
		if e.after != nil {
			err = os.Rename(staged[i], e.path)
		} else if err = atomicfile.SyncDir(p.dir.path); err == nil { // the new file of a moved object must survive a power failure
			if err = os.Rename(e.path, atomicfile.DeletedName(e.path)); errors.Is(err, syscall.ENAMETOOLONG) || errors.Is(err, syscall.ENOSPC) {
				err = os.Remove(e.path)
			}
		}
		if err != nil {
			return fmt.Errorf("%d of %d files were changed: cannot change %s: %w", i, len(p.edits), e.path, err)
		}
	}
	return atomicfile.SyncDir(p.dir.path)
}

// removeStaged ignores errors: the agent does not read hidden files, and the next command tries again.
func (p *Plan) removeStaged() {
	names, _ := fs.Glob(os.DirFS(p.dir.path), atomicfile.StagedPattern)
	for _, name := range names {
		_ = os.Remove(filepath.Join(p.dir.path, name))
	}
}

// Diff returns what Commit would change, as diff -u shows it, but without the values of Secrets. The algorithm is O(n log n):
// quadratic ones take too long for a large chart in which every object changed.
func (p *Plan) Diff() string {
	edits := filter(p.edits, func(e edit) bool { return e.backupOf == "" })
	files := make([]apis.FileChange, len(edits))
	for i, e := range edits {
		files[i] = apis.FileChange{Before: e.before, After: e.after}
	}
	var out strings.Builder
	for i, masked := range apis.MaskSecrets(files) {
		e := edits[i]
		from, to := e.path, e.path+" (new)"
		if e.before == nil {
			from = os.DevNull
		}
		if e.after == nil {
			to = os.DevNull
		}
		text := diff.Diff(from, masked.Before, to, masked.After)
		if len(text) == 0 && !bytes.Equal(e.before, e.after) {
			text = fmt.Appendf(nil, "Files %s and %s differ only in text that is hidden, such as the comments or layout of a Secret\n", from, to)
		}
		out.Write(text)
	}
	return out.String()
}
