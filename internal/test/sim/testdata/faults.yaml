# Deliberate bugs in production code, which test the simulator. `make sim-faults` replaces old with new in an overlay of
# the file, and requires the test to report a violation with its default seeds. The old text must occur
# exactly once. If a fault survives, add a check or a TestDirected case rather than a seed.

- name: sync/batch-skips-flush
  file: podworkers/batch.go
  old: 'slices.ContainsFunc(p.Wave, isIrreversible)'
  new: 'false && slices.ContainsFunc(p.Wave, isIrreversible)'
  test: TestDirected

- name: sync/batch-ignores-flush-error
  file: podworkers/batch.go
  old: 'proceedsWithoutDisk(s.podState)'
  new: 'true || proceedsWithoutDisk(s.podState)'
  test: TestDirected

- name: sync/may-always-act
  file: podworkers/checkpoint.go
  old: 'mayActWithoutFlush() bool {'
  new: 'mayActWithoutFlush() bool { return true'
  test: TestDirected

- name: sync/background-skips-flush
  file: podworkers/background.go
  old: 'w.mayActWithoutFlush()'
  new: 'true || w.mayActWithoutFlush()'
  test: TestDirected

- name: sync/store-not-synced
  file: podworkers/checkpoint.go
  old: 'w.config.Store.Sync(p.UID)'
  new: 'error(nil)'
  test: TestDirected

- name: sync/spec-is-no-intent
  file: podworkers/checkpoint.go
  old: 'pod.NeedsCheckpoint(w.pod)'
  new: 'false && pod.NeedsCheckpoint(w.pod)'
  test: TestDirected

- name: save/record
  file: podworkers/checkpoint.go
  old: 'bufferPodState() {'
  new: 'bufferPodState() { return'
  test: TestDirected

- name: save/record-before-flush
  file: podworkers/checkpoint.go
  old: "w.bufferPodState()\n\tw.checkpoint.flushes++"
  new: 'w.checkpoint.flushes++'
  test: TestDirected

- name: save/record-without-intent
  file: podworkers/checkpoint.go
  old: "w.bufferPodState()\n}"
  new: '}'
  test: TestDirected

- name: save/record-when-idle
  file: podworkers/syncpod.go
  old: 'w.savePodState()'
  new: 'if false { w.savePodState() }'
  test: TestDirected

- name: save/record-before-batch
  file: podworkers/batch.go
  old: 'w.savePodState()'
  new: 'if false { w.savePodState() }'
  test: TestDirected

- name: save/record-on-exit
  file: podworkers/worker.go
  old: 'w.bufferPodState()'
  new: 'if false { w.bufferPodState() }'
  test: TestDirected

- name: save/new-pod
  file: internal/agent/executor/executor.go
  old: 'x.PodStore.Put(e.Instance)'
  new: 'error(nil)'
  test: TestDirected

- name: save/specs
  file: internal/agent/executor/executor.go
  old: 'x.PodStore.PutSpecs(e.Instance)'
  new: 'error(nil)'
  test: TestDirected

- name: save/deletion
  file: internal/agent/executor/executor.go
  old: 'x.PodStore.Delete(e.UID)'
  new: 'error(nil)'
  test: TestDirected

- name: save/workloads
  file: internal/agent/executor/state.go
  old: 'x.Entries.SaveEntries(WorkloadCollection, e.Put, e.Drop)'
  new: 'error(nil)'
  test: TestWorkloads

- name: save/sidecarsets
  file: internal/agent/executor/state.go
  old: 'x.Entries.SaveEntries(RevisionCollection, e.Put, e.Drop)'
  new: 'error(nil)'
  test: TestDirected

- name: save/slot-version
  file: internal/agent/executor/state.go
  old: 'e.HotUpgradeVersion > 0'
  new: 'false && e.HotUpgradeVersion > 0'
  test: TestDirected

- name: relist/result-ignored
  file: pleg/relist.go
  old: 'pods := make(Listing, len(listed))'
  new: 'return; pods := make(Listing, len(listed))'
  test: TestDirected

- name: relist/changes-not-inspected
  file: pleg/relist.go
  old: 'p.inspectChangedPods(pods, startedAt)'
  new: 'if false { p.inspectChangedPods(pods, startedAt) }'
  test: TestDirected

- name: relist/not-published
  file: pleg/relist.go
  old: 'p.changes.putRelistSnapshot(Listed{TakenAt: startedAt, Pods: pods})'
  new: 'if false { p.changes.putRelistSnapshot(Listed{TakenAt: startedAt, Pods: pods}) }'
  test: TestDirected

- name: relist/not-dispatched
  file: podworkers/workers.go
  old: 'relist == nil'
  new: 'true || relist == nil'
  test: TestDirected

- name: relist/missing-pod-ignored
  file: podworkers/workers.go
  old: 'w.pods[uid].updates.addRelisted(PodStatus{TakenAt: relist.TakenAt})'
  new: ''
  test: TestDirected

- name: relist/worker-ignores-it
  file: podworkers/worker.go
  old: 'work.relisted != nil'
  new: 'false && work.relisted != nil'
  test: TestDirected

- name: relist/orphans-ignored
  file: internal/agent/executor/executor.go
  old: '!x.Manager.HasPod(c.UID)'
  new: 'false && !x.Manager.HasPod(c.UID)'
  test: TestDirected

- name: order/parallel-starts
  file: podworkers/task.go
  old: 's.sequential = append(s.sequential, s.newTask(a, f))'
  new: 's.inParallel(a, f)'
  test: TestDirected

- name: order/reversed-starts
  file: podworkers/batch.go
  old: 'for _, t := range s.sequential {'
  new: 'for _, t := range slices.Backward(s.sequential) {'
  test: TestDirected

- name: order/sidecars-not-awaited
  file: internal/podsync/plan/init_containers.go
  old: '!b.allSidecarsStarted()'
  new: 'false && !b.allSidecarsStarted()'
  test: TestDirected

- name: worker/stop-does-not-cancel-batch
  file: podworkers/worker.go
  old: '(old == nil || w.podState.Stop.GraceSeconds < old.GraceSeconds)'
  new: 'false && (old == nil || w.podState.Stop.GraceSeconds < old.GraceSeconds)'
  test: TestDirected

- name: worker/status-valid-after-batch
  file: podworkers/batch.go
  old: 'w.cache.invalidateBefore(actedAt)'
  new: 'if false { w.cache.invalidateBefore(actedAt) }'
  test: TestDirected

- name: worker/older-status-accepted
  file: podworkers/status_cache.go
  old: '!s.TakenAt.After(c.status.TakenAt)'
  new: 'false && !s.TakenAt.After(c.status.TakenAt)'
  test: TestDirected

- name: worker/no-resync-timer
  file: podworkers/syncpod.go
  old: 'w.scheduleResync(p.WakeAt)'
  new: 'if false { w.scheduleResync(p.WakeAt) }'
  test: TestDirected

- name: worker/readiness-published-early
  file: podworkers/status.go
  old: 'w.hasUnpersistedProbeResults()'
  new: 'false && w.hasUnpersistedProbeResults()'
  test: TestDirected

- name: worker/stop-keeps-longer-grace
  file: podworkers/background.go
  old: 't.deadline.Until(w.now) >'
  new: 'false && t.deadline.Until(w.now) >'
  test: TestDirected

- name: pleg/events-ignored
  file: pleg/pleg.go
  old: 'p.handleEvent(event)'
  new: 'if false { p.handleEvent(event) }'
  test: TestDirected

- name: executor/finished-not-reported
  file: internal/agent/executor/executor.go
  old: 'x.Handle(podmanager.WorkerFinished{UID: uid})'
  new: 'if false { x.Handle(podmanager.WorkerFinished{UID: uid}) }'
  test: TestDirected

- name: executor/release-dropped
  file: internal/agent/executor/executor.go
  old: 'e.AllowSandbox,'
  new: 'false,'
  test: TestDirected

- name: planner/stale-status-accepted
  file: internal/podsync/plan/compute.go
  old: 'in.Observed.TakenAt.Before(in.ActedAt)'
  new: 'false && in.Observed.TakenAt.Before(in.ActedAt)'
  test: TestDirected

- name: planner/lost-container-started-forever
  file: internal/podsync/plan/container.go
  old: 'f.Class == pod.ClassNotFound'
  new: 'false && f.Class == pod.ClassNotFound'
  test: TestDirected

- name: planner/exit-not-recorded
  file: internal/podsync/plan/observe.go
  old: 'cr.Exit = &e'
  new: 'if false { cr.Exit = &e }'
  test: TestDirected

- name: planner/attempts-not-recorded
  file: internal/podsync/plan/observe.go
  old: 'cr.Attempts = max(cr.Attempts, newest.Attempt+1)'
  new: 'if false { cr.Attempts = max(cr.Attempts, newest.Attempt+1) }'
  test: TestDirected

- name: planner/grace-grows
  file: internal/podsync/plan/stop.go
  old: 'grace < old.GraceSeconds'
  new: 'true'
  test: TestDirected

- name: planner/grace-begins-at-request
  file: internal/podsync/plan/grace.go
  old: 'if suspended || terminated {'
  new: 'if true || suspended || terminated {'
  test: TestDirected

- name: planner/grace-never-begins
  file: internal/podsync/plan/grace.go
  old: 'stop := *b.rec.Stop; stop.GracePending'
  new: 'stop := *b.rec.Stop; true'
  test: TestDirected

- name: planner/interrupted-pre-stop-is-skipped
  file: internal/podsync/plan/grace.go
  old: 'wasInterrupted(h) && !h.Repeated'
  new: 'false && wasInterrupted(h) && !h.Repeated'
  test: TestDirected

- name: planner/sidecars-stop-early
  file: internal/podsync/plan/terminate.go
  old: '!b.mayStop(c)'
  new: 'false && !b.mayStop(c)'
  test: TestDirected

- name: planner/duplicates-keep-running
  file: internal/podsync/plan/compute.go
  old: 'b.killOrphans()'
  new: 'if false { b.killOrphans() }'
  test: TestDirected

- name: request/shortened-grace-ignored
  file: internal/podmanager/instance.go
  old: 'i.Deleting && i.graceSeconds != nil && *graceSeconds >= *i.graceSeconds'
  new: 'i.Deleting'
  test: TestCluster

- name: request/force-deletion-waits
  file: internal/podmanager/sources.go
  old: 'return new(int64)'
  new: 'return nil'
  test: TestCluster

- name: request/eviction-grace-ignored
  file: internal/podmanager/instance.go
  old: 'GraceSeconds: request.GraceSeconds, '
  new: ''
  test: TestCluster

- name: request/stop-annotation-ignored
  file: internal/podmanager/suspensions.go
  old: 'if pod.Stopped(p) {'
  new: 'if false && pod.Stopped(p) {'
  test: TestDirected

- name: request/image-edit-dropped
  file: internal/podmanager/update.go
  old: 'if err := m.updateTo(instance, e.Desired, update.sidecars); err != nil {'
  new: 'if imagesChanged { return }; if err := m.updateTo(instance, e.Desired, update.sidecars); err != nil {'
  test: TestSimulator

- name: sidecarset/immutable-fields-updated
  file: internal/controller/sidecarset/immutable.go
  old: 'injection.HashWithoutImage(current) == injection.HashWithoutImage(next)'
  new: 'true || injection.HashWithoutImage(current) == ""'
  test: TestRollouts

- name: sidecarset/not-upgradable-without-time
  file: internal/controller/sidecarset/pod_step.go
  old: 's.injection.ImmutableSince = s.decider.Now'
  new: 's.injection.ImmutableSince = pod.Timestamp{}'
  test: TestRollouts

- name: sidecarset/rolled-back-revision-retried
  file: internal/controller/sidecarset/rollback.go
  old: 's.injection.RolledBackRevision = revision'
  new: 's.injection.RolledBackRevision = pod.SidecarRevision{}'
  test: TestRollouts

- name: sidecarset/failed-slot-not-rolled-back
  file: internal/controller/hotupgrade/observation.go
  old: 'policyRollsBack: r.Options.OnFailure != kruise.FailHold ||'
  new: 'policyRollsBack: r.Options.OnFailure != kruise.FailHold && false ||'
  test: TestDirected

- name: sidecarset/pre-update-gate-ignored
  file: internal/controller/sidecarset/decide.go
  old: 'd.options.PreGate == nil ||'
  new: 'true ||'
  test: TestDirected

- name: sidecarset/updated-too-early
  file: internal/controller/sidecarset/pod_status.go
  old: 'stayedReady(inj) && !hotupgrade.InProgress(inj)'
  new: 'true'
  test: TestDirected

- name: sidecarset/idle-slot-not-restarted
  file: internal/controller/hotupgrade/observation.go
  old: '!s.Slots.OldRun.NotRunning &&'
  new: 'true ||'
  test: TestDirected

- name: sidecarset/slot-does-not-await-sibling
  file: internal/controller/sidecarset/pod_step.go
  old: 'case hotupgrade.AwaitsNewSlot(h.Slots.State):'
  new: 'case false:'
  test: TestDirected

- name: revision/image-not-pinned
  file: internal/controller/revision/action.go
  old: 'a.Directives.Containers[name] = good.Containers[name].Inputs'
  new: 'a.Directives.Containers[name] = pod.Inputs{ConfigMaps: good.Containers[name].ConfigMaps}'
  test: TestReleases

- name: revision/values-not-pinned
  file: internal/controller/revision/action.go
  old: 'a.Directives.Containers[name] = good.Containers[name].Inputs'
  new: 'a.Directives.Containers[name] = pod.Inputs{ImageID: good.Containers[name].ImageID}'
  test: TestReleases

- name: revision/no-trial
  file: internal/controller/revision/limits.go
  old: 'trialPeriod = 10 * time.Minute'
  new: 'trialPeriod = time.Second'
  test: TestReleases

- name: revision/no-retries
  file: internal/controller/revision/states.go
  old: 'to(Retry, countRetry)'
  new: 'to(Restored)'
  test: TestCorrectReleasesOutlastOutages

- name: revision/release-wins-after-outage
  file: internal/controller/revision/judge.go
  old: 'min(2*j.Release.LastTrialDuration, maxExtendedTrial)'
  new: '10 * maxExtendedTrial'
  test: TestBadReleasesStayRolledBackAfterOutages

- name: revision/migrated-data-ignored
  file: internal/controller/revision/data_check.go
  old: 'return !c.HasData && !checksOutsideData'
  new: 'return true || !checksOutsideData'
  test: TestReleases

- name: data-checks/no-check-after-stop
  file: internal/podsync/plan/data_check.go
  old: 'case !mayRun, cr.Check == pod.NotChecked:'
  new: 'case !mayRun && cr.Check == pod.NoChangeYet: cr.Check = pod.NoChange; case !mayRun, cr.Check == pod.NotChecked:'
  test: TestDataCheckCases

- name: data-checks/stop-before-check
  file: internal/podsync/plan/data_check.go
  old: 'mayStop && inst.Live() && b.rec.Container(check.Container).Check == pod.NoChangeYet'
  new: '(mayStop || true) && inst.Live()'
  test: TestDataCheckCases

- name: data-checks/checked-container-starts
  file: internal/podsync/plan/data_check.go
  old: 'if !b.isBeingChecked(c.Name) {'
  new: 'if true {'
  test: TestDataCheckCases

- name: data-checks/baseline-not-flushed
  file: podworkers/checkpoint.go
  old: ' || baselineBegins(stored.Baseline, c.Baseline)'
  new: ''
  test: TestDataCheckCases

- name: data-checks/no-count-before-sandbox-stop
  file: internal/podsync/plan/sandbox.go
  old: 'CountIn: b.countBeforeStop(s)'
  new: 'CountIn: ""'
  test: TestDataCheckCases

- name: data-checks/count-of-stopped-sandbox-ignored
  file: internal/podsync/plan/baseline.go
  old: 'baseline.Change = cmp.Or(baseline.Change, connectionChange(*baseline, r.Connections))'
  new: ''
  test: TestDataCheckCases

- name: data-checks/no-baseline
  file: internal/podsync/plan/baseline.go
  old: '= *r.Connections, ""'
  new: '= pod.Connections{}, ""'
  test: TestDataCheckCases

- name: data-checks/baseline-not-read-again
  file: internal/podsync/plan/baseline.go
  old: 'baseline.CountBefore == inst.ID'
  new: 'false'
  test: TestDataCheckCases

- name: data-checks/deleted-pod-is-no-change
  file: internal/controller/revision/data_check.go
  old: 'Container{Change: pod.DataChange{Kind: pod.HiddenByOtherPod}}'
  new: 'Container{HasNoChange: true}'
  test: TestDataCheckCases

- name: data-checks/exclusive-workload-not-checked
  file: internal/controller/revision/data_check.go
  old: 'j.in.IsExclusive || '
  new: ''
  test: TestDataCheckCases

- name: data-checks/clock-step-ignored
  file: internal/podsync/plan/data_check.go
  old: 'case baseline.Since.Stepped(b.Now) <= -pod.MinClockStep:'
  new: 'case false:'
  test: TestDataCheckCases

- name: data-checks/answer-not-noticed
  file: internal/podmanager/instance_report.go
  old: ' || recordAdvanced(old.Record, latest.Record)'
  new: ''
  test: TestDataCheckCases

- name: data-checks/failed-candidate-becomes-good
  file: internal/controller/revision/judge.go
  old: 'j.dropFailedCandidate(ended.Unreported)'
  new: 'j.dropFailedCandidate(nil)'
  test: TestDataCheckCases

- name: revision/earlier-container-ends-trial
  file: internal/controller/revision/good.go
  old: 'return !p.Reached || c.PinHash != ""'
  new: 'return false'
  test: TestReleases

- name: workload/rollout-ignores-closed-port
  file: internal/controller/workload/listeners.go
  old: 'case rep.Listening.IsPending():'
  new: 'case rep.Listening.State == apps.PortsUnchecked:'
  test: TestUpdates

- name: claim-copy/ready-before-save
  file: internal/podsync/status/containers.go
  old: 's.Ready = !pod.ServesClaim('
  new: 's.Ready = true || !pod.ServesClaim('
  test: TestDataRollbacks

- name: claim-copy/job-keeps-copy
  file: internal/controller/claim_guards.go
  old: 'claim string) bool { return len(pod.ImagesWritingTo('
  new: 'claim string) bool { return false && len(pod.ImagesWritingTo('
  test: TestDataRollbacks

- name: claim-copy/stop-keeps-copy
  file: internal/controller/claim_guards.go
  old: 'case w.isStoppedByUser(key):'
  new: 'case false && w.isStoppedByUser(key):'
  test: TestDataRollbacks

- name: claim-copy/start-before-restore
  file: internal/controller/claim_guards.go
  old: 'case task == claims.Restore, c.Stage == revision.Restoring:'
  new: 'case false:'
  test: TestDataRollbacks

- name: claim-copy/failed-copy-is-restorable
  file: internal/controller/revision/claim_tasks.go
  old: 'case task.Kind == claims.Copy && failed:'
  new: 'case false:'
  test: TestDataRollbacks

- name: claim-copy/retry-after-restore
  file: internal/controller/revision/claim_tasks.go
  old: 'rs.Release.Retries = maxRetries'
  new: 'rs.Release.Retries = 0'
  test: TestDataRollbacks

- name: claim-copy/copy-is-never-removed
  file: internal/controller/revision/kept_copies.go
  old: 'len(pod.NewImages(writers, kept.Images)) > 0'
  new: 'false && len(pod.NewImages(writers, kept.Images)) > 0'
  test: TestDataRollbacks

- name: claim-copy/task-has-no-deadline
  file: internal/controller/claim_copies.go
  old: 'watch.deadline = now.Add(revision.MaxClaimTaskTime)'
  new: 'watch.deadline = now.Add(100 * revision.MaxClaimTaskTime)'
  test: TestDataRollbacks

- name: claim-copy/correction-gets-no-copy
  file: internal/controller/revision/claim_copy.go
  old: 'case !out.CopiedFor.includes(p.Writers):'
  new: 'case !out.CopiedFor.includes(p.Writers) && !out.laterImageRan():'
  test: TestDataRollbacks

- name: claim-copy/no-copy-without-good-revision
  file: internal/controller/revision/claim_copy.go
  old: 'p.Content == ClaimIsEmpty:'
  new: 'p.Content != ContentUnknown:'
  test: TestDataRollbacks

- name: claim-copy/empty-claim-is-copied
  file: internal/controller/revision/claim_copy.go
  old: 'p.Content == ClaimIsEmpty:'
  new: 'false:'
  test: TestDataRollbacks

- name: claim-copy/lost-state-restarts-pod
  file: internal/controller/workload/claim_copy.go
  old: 'r.in.RunsAsOrphan(rep.Pod); runsAsOrphan {'
  new: 'r.in.RunsAsOrphan(rep.Pod); false && runsAsOrphan {'
  test: TestDataRollbacks

- name: claim-copy/each-try-gets-a-copy
  file: internal/controller/revision/judge.go
  old: 'j.Release.Retries++'
  new: 'j.Release.Retries++; j.CopiedFor = ClaimWriters{}'
  test: TestDataRollbacks

- name: claim-copy/restart-gets-no-copy
  file: internal/controller/revision/claim_copy.go
  old: 'j.CopiedFor = ClaimWriters{}'
  new: '_ = j.CopiedFor'
  test: TestDataRollbacks

- name: claim-copy/migrated-data-is-restorable
  file: internal/controller/revision/claim_copy.go
  old: 'case rs.laterImageRan():'
  new: 'case false:'
  test: TestDataRollbacks

- name: claim-copy/release-starts-without-room
  file: internal/controller/revision/claim_tasks.go
  old: 'c.RefusesRelease = result.LacksRoom &&'
  new: 'c.RefusesRelease = false &&'
  test: TestDataRollbacks

- name: claim-copy/refused-release-is-retried
  file: internal/controller/revision/claim_tasks.go
  old: 'rs.Release.Retries = true, maxRetries'
  new: 'rs.Release.Retries = true, 0'
  test: TestDataRollbacks

- name: claim-copy/update-ignores-job
  file: internal/podmanager/successor.go
  old: 'wait != nil && mayBeReady {'
  new: 'wait != nil && mayBeReady && false {'
  test: TestDataRollbacks

- name: claim-copy/job-starts-before-copy
  file: internal/controller/claim_guards.go
  old: 'case len(w.podsOf(key)) > 0, w.isStoppedByUser(key):'
  new: 'case true:'
  test: TestDataRollbacks

- name: claim-copy/correction-skips-restore
  file: internal/controller/revision/claim_copy.go
  old: 'allowsOtherImages := p.OnFailure == apps.OnFailureHold ||'
  new: 'allowsOtherImages := true || p.OnFailure == apps.OnFailureHold ||'
  test: TestDataRollbacks

- name: claim-copy/no-copy-stays
  file: internal/controller/revision/kept_copies.go
  old: 'lasting := j.findLastingCopy()'
  new: 'lasting := -1'
  test: TestDataRollbacks

- name: claim-copy/correction-replaces-spare
  file: internal/controller/revision/kept_copies.go
  old: '!kept.Unfinished && !kept.ForCorrection &&'
  new: '!kept.Unfinished &&'
  test: TestDataRollbacks

- name: claim-copy/old-pod-prevents-copy
  file: internal/controller/claim_copies.go
  old: 'isOldPod := c.Stage'
  new: 'isOldPod := false && c.Stage'
  test: TestDataRollbacks

- name: claim-copy/no-copy-after-failed-restore
  file: internal/controller/revision/claim_tasks.go
  old: 'if result.MayBeRestored {'
  new: 'if false {'
  test: TestDataRollbacks

- name: problems/not-upgradable-is-silent
  file: internal/agent/problems/waiting.go
  old: 'case progress.State == sidecarset.StateNotUpgradable && progress.IsStalled:'
  new: 'case progress.State == sidecarset.StateNotUpgradable: return obstacle{}; case false:'
  test: TestRollouts

- name: probes/early-pass-counts
  file: internal/pod/probetiming/schedule.go
  old: 's.isProvisional || !isRegular {'
  new: 's.isProvisional || !isRegular && false {'
  test: TestSimulator

- name: probes/early-pass-starts-next-container
  file: internal/podsync/plan/init_containers.go
  old: 'cr.IsStarted(c, inst.ID)'
  new: 'cr.WithEarlyPasses().IsStarted(c, inst.ID)'
  test: TestSimulator

- name: probes/early-pass-is-available
  file: internal/controller/workload/rollout.go
  old: '!rep.PassedEarly && '
  new: ''
  test: TestWorkloads
