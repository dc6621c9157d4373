package revision_test

import (
	"cmp"
	"path"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/pod"
)

// These commands do for the claim of pod a what the workload's reconciler and the agent do. A scenario without "prepare" has no
// annotation rollback-volume.

// prepareClaim asks which task precedes the next start of pod a. If there is a task, the old pod stops, unless old-pod-runs is given.
func (s *scenario) prepareClaim(c *command) {
	template, good := s.nextTemplate(), s.state.LastGood().Template
	next := revision.NextPod{
		Writers:   revision.ClaimWriters{Claim: "data", Images: []string{"main=app:" + template}},
		OnFailure: s.OnFailure, Containers: s.a.Containers, HasStarted: c.flag("started"),
		Content: choose(c, c.option("content", "unknown"), map[string]revision.ClaimContent{
			"unknown": revision.ContentUnknown, "empty": revision.ClaimIsEmpty, "data": revision.ClaimHasData,
		}),
	}
	next.CanStart = !c.flag("old-pod-runs") && !next.HasStarted
	if good != "" {
		next.GoodImages, next.GoodUsesClaim = []string{"main=app:" + good}, true
		next.IsRepair = template != good && s.repairSince(good).Exists()
	}
	if c.flag("hook-writes") {
		next.OtherWriter = "a hook writes to it"
	}
	var task claims.TaskKind
	s.state, task = s.state.PrepareClaim(next, s.Now.Wall)
	s.answers = append(s.answers, "task before "+template+": "+cmp.Or(string(task), "none"))
	if task != "" && next.CanStart {
		s.a.Template, s.a.Containers, s.a.ReadySince = template, nil, pod.Timestamp{}
	}
	s.judge()
}

func (s *scenario) finishTask(c *command) {
	require.True(s.t, s.state.Copy.IsBusy(), "%s: no task is running", c.where)
	task, erasedSpare := s.state.ClaimTask("default"), c.flag("erased-spare")
	directory := path.Join("/claims", task.Copy)
	if task.Kind == claims.Restore {
		directory = claims.DisplacedBy(directory)
	}
	result := choose(c, c.word("ok"), map[string]claims.Result{
		"ok":          {Path: directory},
		"no-room":     {Failure: "the disk has no room", LacksRoom: true},
		"error":       {Failure: "the disk has failed"},
		"interrupted": {Failure: "the task was interrupted", MayBeRestored: true},
	})
	result.ErasedSpare = erasedSpare
	s.state = s.state.FinishTask(task, result)
	s.judge()
}

func (s *scenario) abandonCopy(c *command) {
	s.state = s.state.AbandonCopy(c.text())
	s.judge()
}

func (s *scenario) removeCopies(*command) {
	for _, task := range s.state.Removals("default") {
		s.state = s.state.FinishTask(task, claims.Result{})
	}
	s.judge()
}

func (s *scenario) protectSpare(*command) {
	s.state = s.state.ProtectSpareCopy()
	s.judge()
}

func (s *scenario) eraseCopy(*command) {
	s.state, _ = s.state.ForgetDirectory(path.Base(s.state.Copy.Path))
	s.judge()
}
