// Package git delivers the commits of a repository into the manifest directory. It is no source of its own: the file source reads what
// it delivers, so every rule about manifest files applies, and a machine that cannot fetch keeps its files.
package git

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"k8s.io/klog/v2"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/source"
)

// clockPeriod is how often the wall clock is read while a scheduled fetch is awaited, because the clock may be set.
const clockPeriod = 10 * time.Second

// Follower polls one repository. Run owns the unexported fields, except reloads and status.
type Follower struct {
	// Settings returns the current settings. Without a URL, the follower is idle.
	Settings func() config.Git
	// Cache is a directory that only the follower uses.
	Cache       string
	ManifestDir string
	NodeName    string

	reloads host.Broadcast
	status  atomic.Pointer[Status]
	// clone is the path of the clone within Cache, or "" if there is none.
	clone string
	// isForced means that a reload has asked for a delivery, even of the delivered commit, and that none has succeeded since.
	isForced bool
}

// Status is the result of the attempts since the agent started.
type Status struct {
	// FetchedAt is the time of the last successful fetch, or zero.
	FetchedAt time.Time
	// FetchErr is why the last fetch has failed, and CommitErr why the last fetched commit was not delivered.
	FetchErr, CommitErr error
}

// Status is safe for concurrent use.
func (f *Follower) Status() Status { return ptr.Deref(f.status.Load(), Status{}) }

// Problems returns the errors of Status.
func (f *Follower) Problems() (problems []objects.Problem) {
	add := func(reason string, err error) {
		if err != nil {
			problems = append(problems, objects.Problem{Origin: objects.GitOrigin, Reason: reason, Message: printable.URLs(err.Error())})
		}
	}
	status := f.Status()
	add(objects.ReasonFetchFailed, status.FetchErr)
	add(objects.ReasonUnusableCommit, status.CommitErr)
	return problems
}

// Reload abandons a running attempt, and fetches and renders with the current settings.
func (f *Follower) Reload() { f.reloads.Notify() }

// Run polls until ctx is done.
func (f *Follower) Run(ctx context.Context) error {
	f.deleteCache()
	for ctx.Err() == nil {
		reloaded := f.reloads.Next()
		untilReload, stop := host.While(ctx, func(ctx context.Context) bool {
			select {
			case <-reloaded:
			case <-ctx.Done():
			}
			return false
		})
		f.poll(untilReload, f.Settings())
		stop()
		f.isForced = true
	}
	return nil
}

// poll follows one version of the settings until ctx is done.
func (f *Follower) poll(ctx context.Context, s config.Git) {
	if s.URL == "" {
		f.status.Store(nil)
		f.deleteCache()
		<-ctx.Done()
		return
	}
	if f.isForced || !f.followsSchedule(s) {
		f.attempt(ctx, s)
	}
	for f.awaitNext(ctx, s) {
		f.attempt(ctx, s)
	}
}

// followsSchedule is false on a machine without a commit, which would otherwise run nothing until its release window.
func (f *Follower) followsSchedule(s config.Git) bool {
	return s.Schedule != "" && source.ReadGitCommit(f.ManifestDir).ID != ""
}

// awaitNext waits until the next attempt is due. It returns false if ctx is done first.
func (f *Follower) awaitNext(ctx context.Context, s config.Git) bool {
	schedule, err := apps.ParseFollowSchedule(s.Schedule)
	if err != nil || !f.followsSchedule(s) { // only an empty schedule is invalid
		return host.Sleep(ctx, s.Interval.Duration)
	}
	for {
		due := apps.NextCheck(schedule, f.NodeName, time.Now())
		for wait := time.Until(due); wait > 0; wait = time.Until(due) {
			if !host.Sleep(ctx, min(wait, clockPeriod)) {
				return false
			}
			if next := apps.NextCheck(schedule, f.NodeName, time.Now()); next.Before(due) { // the clock was set back
				due = next
			}
		}
		if time.Since(due) < time.Minute { // otherwise the clock has jumped over that time, and the window may be closed
			return true
		}
	}
}

// attempt fetches, and delivers the commit unless its files are in place.
func (f *Follower) attempt(ctx context.Context, s config.Git) {
	status := f.Status()
	commit, err := f.fetch(ctx, s)
	if ctx.Err() != nil {
		return
	}
	if err != nil {
		if status.FetchErr == nil {
			klog.ErrorS(errors.New(printable.URLs(err.Error())), "Cannot fetch from git; retrying", "url", s.URL)
		}
		status.FetchErr = fmt.Errorf("cannot fetch %s: %w", s.URL, err)
		f.status.Store(&status)
		return
	}
	status.FetchedAt, status.FetchErr = time.Now(), nil
	f.status.Store(new(status))

	err = f.deliver(ctx, s, commit)
	if ctx.Err() != nil {
		return
	}
	if err != nil {
		if status.CommitErr == nil { // the error may quote the render command, and more users can read the journal
			klog.ErrorS(nil, "Cannot use a commit; nodelet status shows why", "commit", commit)
		}
		err = fmt.Errorf("cannot use commit %s: %w", apps.ShortCommit(commit), err)
	}
	status.CommitErr, f.isForced = err, f.isForced && err != nil
	f.status.Store(&status)
}

// deliver puts the files of a fetched commit into force.
func (f *Follower) deliver(ctx context.Context, s config.Git, id string) error {
	dir := manifestDir(f.ManifestDir)
	dir.removeUnused() // what an interrupted delivery has left
	settings := hashOf(fmt.Appendf(nil, "%q", []string{s.URL, s.Ref, s.Path, s.Render, f.NodeName}))
	next, delivered := source.GitCommit{ID: id, Settings: settings}, source.ReadGitCommit(f.ManifestDir)
	if !f.isForced && delivered.ID == next.ID && delivered.Settings == next.Settings && dir.isIntact(delivered) {
		return nil
	}
	defer dir.removeUnused()
	top, path := f.clone, s.Path
	if err := f.checkOut(ctx, path); err != nil {
		return err
	}
	if s.Render != "" {
		out, err := os.MkdirTemp(f.Cache, "out-") // a new name, because a command of a killed agent may still write
		if err != nil {
			return err
		}
		defer func() { _ = os.RemoveAll(out) }() // at the latest, it goes with the cache
		if err := f.render(ctx, s, out); err != nil {
			return err
		}
		top, path = out, ""
	}
	files, err := dir.stage(top, path, next)
	if err != nil {
		return err
	}
	if err := dir.switchTo(ctx, files); err != nil {
		return err
	}
	klog.InfoS("Delivered a commit from git", "commit", id)
	return nil
}
