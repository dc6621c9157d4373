package source

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"iter"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/host/atomicfile"
	"nodelet.dev/nodelet/internal/host/readlimit"
)

// scanner reads changed files into a lastGoodStore. It is owned by Run's goroutine.
type scanner struct {
	path             string
	lastGood         *lastGoodStore
	files            map[string]*fileState
	links            []string
	period           time.Duration
	absent           bool
	recentlyModified bool // a file must be read again; see mtimeGranularity
	ignored          []string
	notes            []objects.Problem // as of the last full listing
	// The next scan reads only the entries that events named, the unsettled ones and the links, unless relist is set.
	changed, unsettled map[string]bool
	relist             bool
	listedAt           time.Time // when the whole path was last listed
	listingTook        time.Duration
	// targets are the directories to which the path and its links lead, and isSwitching is set while the files of a new one are
	// read; see switches.go.
	targets     sets.Set[string]
	isSwitching bool
	commit      GitCommit // as of the last switch
	// parsers run concurrently, so that a large file does not delay the others.
	parsers errgroup.Group
	parse   func(source, origin string, data []byte) parsedManifest
}

// fileState is the scanner's state for one file.
type fileState struct {
	loaded           bool              // the version with this fingerprint was read and parsed
	recentlyModified bool              // it may have changed without a new fingerprint
	fingerprint      host.FileStamp    // of the version that was read
	pending          host.FileStamp    // of the version that has yet to settle
	hash             [sha256.Size]byte // of the version that was parsed
	pendingSince     time.Time
	missingSince     time.Time
	// byCommand is set if the CLI is changing or has removed the file, so removalDelay does not apply.
	byCommand bool
	// edit is content that is parsed but not applied yet, and dropsSince is when it first lacked objects.
	edit       *parsedManifest
	dropsSince time.Time
	// parseResult receives the parser's result. It is nil unless a parser is running.
	parseResult chan parsedManifest
}

func newScanner(path string, lastGood map[string][]objects.Object) *scanner {
	s := &scanner{
		path: path, lastGood: newLastGoodStore(objects.FileSource, lastGood), files: map[string]*fileState{}, parse: parse,
		changed: map[string]bool{}, unsettled: map[string]bool{}, relist: true,
	}
	s.targets = s.resolveTargets()
	for origin := range lastGood {
		s.files[origin] = &fileState{}
	}
	s.parsers.SetLimit(maxParsers)
	return s
}

// scan reads the changed files, and reports whether all files are settled: not being written, parsed or removed.
// Unsettled files keep their previous objects.
func (s *scanner) scan(now time.Time) (settled bool, err error) {
	names := s.changed
	s.changed = map[string]bool{}
	if !s.relist {
		maps.Copy(names, s.unsettled)
		for _, name := range slices.Concat(s.links, s.ignored) { // a link's target changes under another name
			names[name] = true
		}
		own := maps.Clone(names) // the files of a previously configured directory are missing, although they exist
		maps.DeleteFunc(own, func(name string, _ bool) bool { return name != s.path && filepath.Dir(name) != s.path })
		// A removed object may have moved to a file whose event is still to come.
		if l, err := listEntries(own); err == nil {
			settled := s.read(l, maps.Keys(names), now)
			if !s.lastGood.anyRemoved && !s.relist {
				return settled, nil
			}
		}
	}
	s.relist, s.listedAt = true, now
	defer func() { s.listingTook = time.Since(now) }()
	l, err := list(s.path)
	if err == nil && l.missing && len(s.files) > 0 && host.WalkPath(s.path, func(string) {}) != s.path {
		err = fmt.Errorf("cannot find %s: a link on its path leads to nothing; to remove all pods, link an empty directory", s.path)
	}
	if err != nil {
		return true, err
	}
	settled = s.read(l, maps.Keys(s.files), now)
	s.lastGood.retryClaimEdits()
	s.relist = l.missing
	s.notes = slices.Concat(SubdirectoryNotes(s.path), SubdirectoryNotes(filepath.Join(s.path, GitFiles)), s.lastGood.exposedSecrets())
	return settled, nil
}

// read applies a listing of the given names. Only a full listing removes files; a partial one sets relist instead.
func (s *scanner) read(l listing, names iter.Seq[string], now time.Time) (settled bool) {
	s.links, s.absent, s.recentlyModified, s.ignored, s.unsettled = l.links, l.missing, false, l.ignored, map[string]bool{}
	s.lastGood.now = now
	others := scanProgress{now: now, complete: true}
	listed := slices.Sorted(maps.Keys(l.files))
	var parsing []string
	for _, name := range listed {
		if done := s.scanFile(name, l.files[name], now); !done || s.files[name].recentlyModified {
			others.complete, s.unsettled[name] = others.complete && done, true
		}
		others.parsing = others.parsing || s.files[name].parseResult != nil
		parsing = slices.DeleteFunc(append(parsing, name), s.applyIfParsed)
	}
	edited := slices.DeleteFunc(listed, func(name string) bool { return s.files[name].edit == nil })
	settled = s.applyEdits(edited, others) && others.complete
	for name := range names {
		state := s.files[name]
		if _, exists := l.files[name]; exists || state == nil {
			continue
		}
		switch {
		case others.delaysRemoval(&state.missingSince, state.byCommand):
			settled, s.unsettled[name] = false, true
		case !s.relist:
			s.relist = true
			return false
		default:
			delete(s.files, name)
			s.lastGood.forget(name)
			if state.byCommand {
				s.lastGood.confirmRemovals(name)
			}
		}
	}
	return !s.queueRejectedFiles() && settled
}

// applyIfParsed reports whether no parser is running for a file. It applies content that removes no object at once, so that a
// scan does not accumulate more than dataBytesMax allows.
func (s *scanner) applyIfParsed(name string) bool {
	state := s.files[name]
	if state.parseResult != nil && !s.awaitParse(name, state, 0) {
		return false
	}
	if state.edit != nil && !s.lastGood.dropsObjects(name, state.edit) {
		s.applyEdits([]string{name}, scanProgress{})
	}
	return true
}

// queueRejectedFiles queues the files for the next scan whose rejected data fits by now, and reports whether there are any.
func (s *scanner) queueRejectedFiles() (queued bool) {
	for name := range s.lastGood.withProblems {
		if s.rejectedDataFits(name) {
			s.unsettled[name], queued = true, true
		}
	}
	return queued
}

func (s *scanner) rejectedDataFits(name string) bool {
	o, state := s.lastGood.withProblems[name], s.files[name]
	return o != nil && o.rejectedData != nil && state != nil && state.edit == nil && s.lastGood.dataFits(name, o.rejectedData)
}

// applyEdits applies the parsed content of some files, and reports whether none has to wait.
func (s *scanner) applyEdits(names []string, others scanProgress) (all bool) {
	all = true
	for _, name := range names {
		state := s.files[name]
		switch {
		case !s.lastGood.dropsObjects(name, state.edit):
		case others.delaysRemoval(&state.dropsSince, state.byCommand):
			all, s.unsettled[name] = false, true
			continue
		case settleDelay(name) == writerTimeout: // the edit is tried again with each scan of the file
			s.lastGood.markUnreadable(name, "cannot read "+name+": it lacks objects, and a program still has it open for writing")
			s.unsettled[name] = true
			continue
		}
		s.lastGood.replace(name, *state.edit)
		if state.byCommand {
			s.lastGood.confirmRemovals(name)
		}
		state.edit, state.dropsSince, state.byCommand = nil, time.Time{}, false
	}
	return all
}

// scanProgress is how far a scan has read the files to which removed objects may have moved.
type scanProgress struct {
	now               time.Time
	complete, parsing bool
}

// delaysRemoval reports whether some objects must stay for now. It sets since when it is first asked about them.
func (p scanProgress) delaysRemoval(since *time.Time, byCommand bool) bool {
	if since.IsZero() {
		*since = p.now
	}
	return p.parsing || p.now.Sub(*since) < removalDelay && (!byCommand || !p.complete)
}

// recordChange queues the path of an inotify event for the next scan.
func (s *scanner) recordChange(name string) {
	if state := s.files[name]; state != nil {
		state.recentlyModified = true // some file systems have no reliable times
	}
	if filepath.Dir(name) != s.path || len(s.changed) >= bulkChangeFiles {
		s.relist = true
	} else {
		s.changed[name] = true
	}
}

// recordCommand marks a file as changed by the CLI if name is one of the hidden files through which the CLI does that.
func (s *scanner) recordCommand(name string) {
	if path, ok := atomicfile.TargetOf(name); ok && s.files[path] != nil {
		s.files[path].byCommand = true
	}
}

// markPresent returns the state of a file that exists.
func (s *scanner) markPresent(name string) *fileState {
	if s.files[name] == nil {
		s.files[name] = &fileState{}
	}
	state := s.files[name]
	if !state.missingSince.IsZero() {
		state.missingSince, state.byCommand = time.Time{}, false
	}
	return state
}

// scanFile reads a file if it has changed and is not being written. It reports whether the file has settled.
func (s *scanner) scanFile(name string, file listedFile, now time.Time) bool {
	state := s.markPresent(name)
	if state.parseResult != nil && !s.awaitParse(name, state, 0) {
		return false
	}
	if file.err != nil {
		state.loaded, state.edit = false, nil
		s.lastGood.markUnreadable(name, file.err.Error())
		return true
	}
	state.loaded = state.loaded && !s.rejectedDataFits(name) // rejected data is not kept, so it must be read again
	if state.loaded && state.fingerprint == file.fingerprint && !state.recentlyModified {
		return true
	}
	if state.pendingSince.IsZero() || state.pending != file.fingerprint {
		state.pending, state.pendingSince = file.fingerprint, now
	}
	if now.Sub(state.pendingSince) < settleDelay(name) {
		return false
	}
	data, err := read(name, file.fingerprint)
	if errors.Is(err, errModified) {
		return false
	}
	state.recentlyModified = now.Sub(file.fingerprint.ChangeTime).Abs() < mtimeGranularity
	s.recentlyModified = s.recentlyModified || state.recentlyModified
	hash := sha256.Sum256(data)
	unchanged := state.loaded && state.hash == hash
	state.loaded, state.fingerprint, state.hash, state.pendingSince = err == nil, file.fingerprint, hash, time.Time{}
	if err != nil {
		state.edit = nil
		s.lastGood.markUnreadable(name, err.Error())
		return true
	}
	if unchanged {
		return true
	}
	result := make(chan parsedManifest, 1)
	s.parsers.Go(func() error {
		result <- s.parse(objects.FileSource, name, data)
		return nil
	})
	state.parseResult = result
	return s.awaitParse(name, state, parseWait)
}

// settleDelay returns how long a file must be unchanged before it is read.
func settleDelay(name string) time.Duration {
	file, err := os.Open(name)
	if err != nil {
		return quietPeriod
	}
	writing, known := readlimit.BeingWritten(file)
	known = file.Close() == nil && known
	switch {
	case writing:
		return writerTimeout
	case !known || !hasManifestExtension(name):
		return quietPeriod
	}
	return 0
}

// awaitParse stores the parser's result, and reports whether it arrived within the timeout.
func (s *scanner) awaitParse(name string, state *fileState, timeout time.Duration) bool {
	select {
	case result := <-state.parseResult:
		state.parseResult = nil
		if result.isIgnorable(name) && name != s.path && len(s.lastGood.itemsBeforeAbsence(name)) == 0 {
			result = parsedManifest{problems: []objects.Problem{result.ignoredProblem(name)}}
		}
		state.edit = &result
		return true
	case <-time.After(timeout):
		return false
	}
}
