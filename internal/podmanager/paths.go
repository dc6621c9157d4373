package podmanager

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/prereq"
)

// A host path may be on a share that does not answer, so the manager asks about it and gets the answer as an event. Meanwhile
// only the updates that need the path wait.

const (
	// pathAnswerAge is how long an answer is trusted. An error stays until the next answer, so that the status is steady.
	pathAnswerAge = 5 * time.Second
	// pathErrorAge is when an error is forgotten, because no update has asked again.
	pathErrorAge = time.Minute
)

// CheckPaths asks about paths. Each answer is a [PathChecked], which may come at any time, or never.
type CheckPaths struct{ Paths []prereq.RequiredPath }

func (CheckPaths) effect() {}

// PathChecked has the error that a pod would get for a path, or nil.
type PathChecked struct {
	Path prereq.RequiredPath
	Err  error
}

func (e PathChecked) apply(m *Manager) {
	p := &m.Node.paths
	maps.DeleteFunc(p.answers, func(_ prereq.RequiredPath, a pathAnswer) bool { return a.at.Add(pathErrorAge).Reached(m.now) })
	if p.answers == nil {
		p.answers = map[prereq.RequiredPath]pathAnswer{}
	}
	p.answers[e.Path] = pathAnswer{e.Err, m.now}
	m.agenda.record(ReferencedObjectChanged)
}

type pathAnswer struct {
	err error
	at  pod.Timestamp
}

// pathFacts has the recent answers, and the questions of the current event.
type pathFacts struct {
	answers   map[prereq.RequiredPath]pathAnswer
	questions []prereq.RequiredPath
}

// check returns the first error, and otherwise why to wait if some path has no recent answer.
func (f *pathFacts) check(paths []prereq.RequiredPath, now pod.Timestamp) (waiting pod.Cause, err error) {
	for _, path := range paths {
		answer, known := f.answers[path]
		if !known || answer.at.Add(pathAnswerAge).Reached(now) {
			waiting.Awaited = pod.Awaited{Kind: pod.AwaitedHostPath, Name: path.Path}
			waiting.Text = fmt.Sprintf("%s has not answered; check its disk or file server (volume %q)", waiting.Awaited, path.Volume)
			if !slices.Contains(f.questions, path) {
				f.questions = append(f.questions, path)
			}
		}
		if answer.err != nil {
			return pod.Cause{}, answer.err
		}
	}
	return waiting, nil
}

// ask returns the effect for the questions, if there are any.
func (f *pathFacts) ask() []Effect {
	if len(f.questions) == 0 {
		return nil
	}
	effect := CheckPaths{f.questions}
	f.questions = nil
	return []Effect{effect}
}
