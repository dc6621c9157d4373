package agent

// situationsOf returns, for each state file that a nodelet version wrote in testdata/VERSION, lines that name an object and its
// stored facts. The object is one of these:
//
//   - KIND/NAME is a workload or a SidecarSet.
//   - pod/NAME stands for the specs and the record of a pod.
//   - BUCKET:KEY stands for the entries of a bucket whose keys end with KEY.
//
// A fact is a part of a JSON path, optionally with its value, and "!" negates it. pod-N=IMAGES describes the pod NAME-N.
func situationsOf(version string) map[string]string {
	switch version {
	case "v0.1.0-1":
		return map[string]string{
			"good": `
				deployment/settled                good.0 !good.1 !evidence !failure pod-1=app:1
				statefulset/settled-stateful      good.0 !good.1 !evidence !failure
				daemonset/settled-daemon          good.0 !good.1 !evidence !failure
				deployment/scaled                 growth.firstOrdinal=1
				deployment/stopped                good.0 !failure
				deployment/paused                 withheld !failure pod-0=app:1
				statefulset/partitioned           good.1 pod-0=app:1 pod-1=app:2
				deployment/probation              good.1 probation.since !count !startingSince
				deployment/probation-unready      good.1 probation.since startingSince
				deployment/probation-one-crash    good.1 probation.since count=1
				deployment/probation-two-crashes  good.1 probation.since count=2
				deployment/killed                 good.1 probation.since next=2 !count
				deployment/predecessors           good.4 probation.since
				deployment/restarted              restart good.1
				deployment/value-edited           good.0.mounted !good.1 !onTrial
				deployment/files-edited           good.0.mounted !good.1 !onTrial
				deployment/secret-edited          history.since secretsHash !good.1 !onTrial
				deployment/value-restarted        good.0.mounted good.1 !earlier
				deployment/value-in-one-pod       good.1 earlier`,
			"trial": `
				deployment/unready            onTrial startingSince !count !failure
				daemonset/unready-daemon      onTrial startingSince !failure
				deployment/recreating         onTrial.1 !failure
				deployment/not-yet-available  onTrial !good.1 pod-0=app:2
				deployment/surging            onTrial.0=surging-surge pod-0=app:1 !failure
				deployment/halfway            good.1 pod-0=app:1 pod-2=app:2
				deployment/one-crash          onTrial count=1 !failure
				deployment/two-crashes        onTrial count=2 !failure
				deployment/excused            onTrial excuse !count
				deployment/reloading          onTrial good.0.mounted startingSince
				deployment/blocked            blockedSince !failure
				deployment/postponed          withheld incomplete !onTrial !failure
				statefulset/migrating         held migratedIn !failure
				deployment/first-install      !good started`,
			"failed": `
				deployment/crashes            failure.cause=exited failure.log !held pod-0=app:1
				statefulset/crashes-stateful  failure.cause=exited !held pod-1=app:1
				daemonset/crashes-daemon      failure.cause=exited !held pod-0=app:1
				deployment/deadline           overdue pod-0=app:1
				deployment/create-error       failure.cause=cannot !failure.waiting
				deployment/late               late !good.1 pod-0=app:1
				deployment/surge              failure.pod=surge-surge !pod-surge
				deployment/value              changes.0=ConfigMap !overdue
				deployment/files              changes.0=ConfigMap overdue
				deployment/secret-key         failure wasAvailable
				deployment/removed-objects    failure priorityClassName
				deployment/empty-dir          failure tainted
				deployment/suspect            failure.suspects
				deployment/suspects           failure.suspects
				deployment/waiting            failure.waiting
				deployment/rolling-back       overdue !wasAvailable pod-0=app:2
				deployment/replacing          overdue outdated
				deployment/both-fail          failure retries=4 count pod-0=app:1
				deployment/secret-value       failure retries=1 count
				deployment/retrying           !failure retries=1 onTrial
				deployment/first-install      !good !failure recorded.1=ProgressDeadlineExceeded`,
			"held": `
				deployment/hold             failure held !migratedIn pod-0=app:1 pod-1=app:bad
				daemonset/hold-daemon       failure held !migratedIn
				deployment/hold-deadline    overdue held !migratedIn
				deployment/hold-surge       failure held.0=hold-surge-surge pod-0=app:1 pod-surge=app:bad
				deployment/data             failure held migratedIn !hadSuccessor startingSince
				statefulset/data-stateful   failure held migratedIn pod-0=app:1 pod-1=app:migrates
				deployment/data-late        late held migratedIn hadSuccessor
				deployment/data-value       late held migratedIn changes.0=ConfigMap
				deployment/data-hold-ended  overdue !held pod-0=app:1
				deployment/data-untouched   failure !held pod-0=app:1
				statefulset/data-rollback   failure !held pod-0=app:1`,
			"sidecars": `
				sidecarset/settled       good.0 !good.1 !evidence
				sidecarset/probation     good.1 probation.since
				sidecarset/trial         onTrial !failure
				sidecarset/paused        withheld !failure pod-0=side:1
				sidecarset/partitioned   good.1 pod-0=side:2 pod-1=side:1
				sidecarset/failed        failure !held pod-0=side:1
				sidecarset/bare          failure.pod=bare !held
				sidecarset/value         changes.0=ConfigMap configHash
				sidecarset/hold          failure held pod-0=side:bad
				deployment/added         failure.sidecarSet=added pod-0=app:1
				deployment/with-release  failure.suspects
				sidecarset/with-release  withheld !failure
				sidecarset/urgent        urgent=true
				sidecarset/hot-stable    !evidence pod-0=empty:1,side:2
				sidecarset/hot-failed    failure pod-0=side:1,empty:1`,
			"hooks": `
				job/installed-hook         result.complete=true
				job/installed-post         result.complete=true
				deployment/installed       released.0 !released.1 !awaitsHook
				job/upgraded-hook          result.complete=true pod-1=task:2
				job/upgraded-post          result.complete=true
				deployment/upgraded        released.1 !awaitsHook pod-0=app:2
				job/unchanged-hook         result.complete=true pod-0=task:1 !pod-1
				deployment/unchanged       released.1 !awaitsHook pod-0=app:2
				job/rolled-back-hook       result.complete=true pod-1=task:2
				deployment/rolled-back     failure !awaitsHook pod-0=app:1
				job/failed-hook            result.complete=false waiting
				deployment/failed          awaitsHook pod-0=app:1
				job/install-failed-hook    result.complete=false waiting
				deployment/install-failed  awaitsHook !pod-0
				job/running-hook           !result waiting pod-1=task:slow
				job/running-second         pod-0=task:1 !pod-1
				job/running-job            pod-0=task:1 !pod-1
				cronjob/running-cron       jobTemplate image=task:1
				deployment/running         awaitsHook good.0.mounted pod-0=app:1
				job/installing-hook        !result waiting
				deployment/installing      awaitsHook !pod-0`,
			"tags": `
				deployment/unmoved            followsTags !followed
				deployment/registry-away      followsTags !followed
				deployment/moved              followed.builds !followed.failed good.1
				deployment/build-failed       followed.failed failure.imageID
				sidecarset/build-failed-side  failure.imageID`,
			"adopted": `
				deployment/configured   adopted !failure
				deployment/rolled-back  adopted overdue
				deployment/surging      adopted failure
				statefulset/stuck       adopted failure`,
		}
	case "v0.1.0-2":
		return map[string]string{
			"revisions": `
				deployment/settled             !history.state good.0 !candidate pod-0=app:2
				deployment/trial               state=Trial candidate pod-0=app:2
				deployment/unready             state=Trial !candidate startingSince pod-0=app:2
				deployment/paused              state=Trial withheld pod-0=app:1
				deployment/held                state=Held hold=OnFailure pod-0=app:bad
				deployment/restored            state=Restored retries=2 !failure.waiting pod-0=app:1
				deployment/retry-due           state=Restored retries=1 !failure.waiting pod-0=app:1
				deployment/waiting             state=Restored failure.waiting pod-0=app:1
				deployment/retry               state=Retry retries=1 candidate pod-0=app:flaky
				statefulset/trial-stateful     state=Trial candidate pod-0=app:2
				statefulset/restored-stateful  state=Restored retries=2 pod-0=app:1
				statefulset/held-stateful      state=Held migratedIn pod-0=app:migrates
				sidecarset/trial-side          state=Trial candidate pod-0=side:2
				sidecarset/restored-side       state=Restored retries=2 pod-0=side:1
				sidecarset/held-side           state=Held hold=OnFailure pod-0=side:bad`,
			"hooks": `
				Application:/installed.yaml    releases.0.outcome=Complete !releases.1 passed !hookRelease
				job/installed-pre              result.complete=true pod-0=task:1
				Application:/upgraded.yaml     releases.2.outcome=Complete passed.8 hookRelease=3
				job/upgraded-pre               result.complete=true release=3 pod-2=task:3
				job/upgraded-post              result.complete=true release=3 pod-1=task:3
				Application:/undone.yaml       releases.2.outcome=Complete !passed.6 !hookRelease
				deployment/undone              released.1 pod-0=app:1
				job/undone-pre                 result.complete=true pod-2=task:1
				job/undone-post                result.complete=true pod-1=task:1
				deployment/pre-running         awaitsHook pod-0=app:1
				job/pre-running-pre            !result release=2 pod-1=task:slow
				deployment/pre-failed          awaitsHook pod-0=app:1
				job/pre-failed-pre             result.complete=false release=2
				deployment/post-succeeded      !awaitsHook pod-0=app:2
				job/post-succeeded-post        result.complete=true release=2 pod-1=task:2
				deployment/post-running        !awaitsHook pod-0=app:2
				job/post-running-post          !result release=2 pod-0=task:slow
				deployment/post-failed         !awaitsHook pod-0=app:2
				job/post-failed-post           result.complete=false release=2
				Application:/rolled-back.yaml  releases.1.outcome=RolledBack hookRelease=2
				deployment/rolled-back         state=Restored retries=2 pod-0=app:1
				job/rolled-back-pre            result.complete=true release=2
				job/rolled-back-post           result.complete=true release=2 pod-1=task:2`,
			"workloads": `
				deployment/mounts                dev/restart-on-change=true configMap.name secret.secretName !mounted
				deployment/mounts-edited         dev/restart-on-change=true configMap.name secret.secretName good.0.mounted !good.1
				job/completed                    result.complete=true
				job/running                      !result pod-0=task:slow
				cronjob/nightly                  nightly-15778085.result.complete=true nightly-15778090.result.complete=true
				deployment/restarted             restart pod-0=app:1
				deployment/no-sidecar            !restart labels.sidecar=late pod-0=app:1
				deployment/no-sidecar-restarted  restart labels.sidecar=late pod-0=app:1
				SidecarSet:late                  matchLabels.sidecar=late image=side:1
				sidecarset/hot-side              pod-0=empty:1,side:2
				deployment/probed                startupProbe livenessProbe postStart
				instances:                       metadata.name=starting startupProbe.failureThreshold=120
				deployment/unused-volume         volumes.0.configMap !volumeMounts pod-0=app:1
				deployment/sys-admin             allowPrivilegeEscalation=false add.0=SYS_ADMIN pod-0=app:1
				Service:source-ranges            type=LoadBalancer io/load-balancer-source-ranges=10.0.0.0/8
				Passive:/bad-ingress%Ingress.networking.k8s.io  service.port=80
				Passive:/ingress%Ingress.networking.k8s.io      service.port.number=80
				Passive:/proxy%IngressClass.networking.k8s.io   spec.controller`,
			"problems": `
				meta:user.problems  0.kind=Unavailable 0.object=shop/deployment/down !0.seemsOver
				meta:user.problems  1.kind=ReleaseFailed 1.object=shop/deployment/failed !1.seemsOver
				meta:user.problems  2.kind=ReleaseFailed 2.object=shop/deployment/fixed 2.seemsOver=true
				meta:user.problems  3.kind=JobFailed 3.object=shop/job/job !3.seemsOver !4`,
			"drained": `
				deployment/web  pod-0=app:1
				job/exits-zero  result.complete=true
				job/killed      result.complete=false
				job/stopping    !result pod-0=task:slow`,
			"node": `
				Stopped:shop/stopped                    since
				Evicted:shop/evicted                    signal=memory.available
				RetiredObject:ConfigMap/shop/retired-1  configMap
				deployment/follower                     followed.builds`,
		}
	case "v0.3.0":
		return map[string]string{
			"revisions": `
				deployment/settled              !history.state good.0 !candidate replaced claimName=settled pod-0=app:2
				deployment/trial                state=Trial candidate migratedIn claimName=trial pod-0=app:2
				deployment/held                 state=Held hold=Data migratedIn keptAfterFailure crashedLate pod-0=app:migrates
				deployment/restored             state=Restored retries=2 failure.brief claimName=restored pod-0=app:1
				deployment/restored             failure.changed.0.what=image failure.changed.0.name=app:bad failure.changed.0.note
				deployment/settled-annotated    !history.state good.0 !candidate claimName=settled-annotated pod-0=app:2
				deployment/trial-annotated      state=Trial candidate migratedIn claimName=trial-annotated pod-0=app:2
				deployment/held-annotated       state=Held hold=Data migratedIn claimName=held-annotated pod-0=app:migrates
				deployment/restored-annotated   state=Restored retries=2 claimName=restored-annotated pod-0=app:1
				deployment/unprobed-annotated   !history.state good.0 pod-0=app:2
				statefulset/trial-stateful      state=Trial candidate migratedIn pod-0=app:2
				Deployment:/settled             readinessProbe !dev/rollback-volume
				Deployment:/trial               readinessProbe !dev/rollback-volume
				Deployment:/held                readinessProbe !dev/rollback-volume
				Deployment:/restored            readinessProbe !dev/rollback-volume
				Deployment:/settled-annotated   readinessProbe dev/rollback-volume=data
				Deployment:/trial-annotated     readinessProbe dev/rollback-volume=data
				Deployment:/held-annotated      readinessProbe dev/rollback-volume=data
				Deployment:/restored-annotated  readinessProbe dev/rollback-volume=data
				Deployment:/unprobed-annotated  !readinessProbe dev/rollback-volume=data
				StatefulSet:/trial-stateful     readinessProbe dev/rollback-volume=data volumeClaimTemplates
				deployment/repair               state=Trial good.0.listens=true startingSince !candidate
				pod/repair-0                    command.0=sleep claimName=repair
				deployment/repair-ended         state=Restored good.0.listens=true overdue retries=2
				Deployment:/repair-ended        command.0=sleep
				pod/repair-ended-0              !command claimName=repair-ended
				deployment/crashed-twice        state=Trial times.1 brief=code pod-0=app:2
				deployment/recovering           state=Trial candidate earlierFailure keptAfterFailure crashedLate pod-0=app:2
				deployment/both-crash           state=Trial goodIsUnstable pod-0=app:2
				deployment/withdrawn            state=Trial isRevert goodIsWithdrawn
				Stopped:shop/withdrawn-0        since
				deployment/postponed            failure.waiting failure.awaited.kind=ConfigMap failure.awaited.name=shop/postponed
				deployment/values               state=Restored retries=2 changed.0.what=ConfigMap pod-0=app:1
				job/command                     command.from.Name=values command.pins.containers command.admitted !result pod-0=app:1
				meta:user.problems              0.kind=ReleaseFailed 0.object=shop/deployment/held 1.object=shop/deployment/held-annotated
				meta:user.problems              2.object=shop/deployment/repair-ended 6.kind=UpdateWaiting !7`,
			"applications": `
				Application:/kept.yaml                 kept.0.Name=kept-dropped-hook kept.1.Name=kept-install kept.2.Name=kept-key
				Application:/kept.yaml                 kept.3.Name=kept-settings !kept.4
				Secret:/kept-key                       sh/resource-policy=keep
				Secret:/kept-dropped-hook              sh/hook=pre-install
				Secret:/kept-hook                      sh/hook=pre-install WORD=first
				ConfigMap:/kept-settings               sh/resource-policy=keep
				Secret:/database                       sh/resource-policy=keep
				pod/database-0                         claimName=database secretRef.name=database
				Application:/removed.yaml              removedAt !kept
				RetiredObject:Secret/shop/removed      sh/resource-policy=keep
				Application:/uninstalled.yaml          uninstalled=true
				Application:/pruned.yaml               deleted.0.Kind=Secret deleted.0.Name=pruned
				Application:/undone.yaml               releases.3.skippedHooks returned=true !releases.4
				deployment/undone                      state=Trial isRevert pod-0=app:2
				Application:/partly-installed.yaml     partlyInstalled=true
				deployment/half-applied                !history.state pod-0=app:2
				RetiredObject:Secret/shop/lost-secret  secret
				pod/lost-secret-0                      secretRef.name=lost-secret running
				pod/no-key-0                           cause.text cause.subject cause.awaited.kind=Secret cause.awaited.key=OTHER
				pod/no-image-0                         cause.awaited.name=app:missing cause.imageNotFound=true
				ImageLastRun:app:latest                owner=shop/deployment/refused ref=sha256 refusalClass refusalMessage
				cronjob/no-disk                        schedule created.wall no-disk-15778105 no-disk-15778110 no-disk-15778115 !result
				pod/no-disk-15778105-0                 hostPath.path=/mnt/unplugged-disk !running
				job/edited                             awaitsOldPods pod-0=app:1 !pod-1
				Service:/udp                           ports.0.protocol=UDP !ports.1
				pod/udp-0                              swap.to=app:2 !readinessProbe
				pod/swapped-0                          swap.to=app:2 swap.proven=true
				pod/restarted-0                        restart.steps.0.state=restarted !oldSandbox
				pod/vpn-0                              restart.steps.0.state=restarted oldSandbox
				pod/vpn-restarting-0                   restart.steps.0.state=begun oldSandbox
				pod/pre-stop-0                         preStop.stage=2 preStop.until
				Evicted:shop/evicted                   signal=ephemeralpodfs.limit backoff
				meta:user.limitBackoffs                count=4 last.wall
				meta:user.problems                     0.object=shop/deployment/no-image 1.object=shop/deployment/no-key 2.kind=InvalidManifest
				meta:user.problems                     3.kind=InvalidManifest 4.object=shop/cronjob/no-disk 5.kind=PullRefused !6`,
			"cluster": `
				pod/plain              io/config.source=file !com/checksum running
				pod/annotated          io/config.source=file com/checksum=first running
				pod/annotation-edited  io/config.source=file com/checksum=second running
				pod/db-0               io/config.source=api ownerReferences.0.kind=StatefulSet running
				pod/logs-x7k2p         io/config.source=api ownerReferences.0.kind=DaemonSet running
				pod/web-5d8f-q4n9z     io/config.source=api ownerReferences.0.kind=ReplicaSet running`,
		}
	case "v0.4.0":
		return map[string]string{
			"claims": `
				Deployment:/settled         readinessProbe dev/rollback-volume=data
				deployment/settled          !history.state good.0 !claimCopy !keptCopies !laterImageRan pod-0=app:2
				deployment/copying          state=Trial stage=Copying keptCopies.0 !dirs !hadCopy !pod-0
				deployment/restorable       state=Trial stage=Restorable dirs.claim dirs.copy hadCopy laterImageRan !candidate pod-0=app:2
				pod/restorable-0            dev/pins={"unproven":true,"copiedClaim":"restorable running
				statefulset/stateful        state=Trial stage=Restorable claimCopy.claim=data-stateful-0 pod-0=app:2
				deployment/hold             state=Held hold=OnFailure stage=Restorable !overdue pod-0=app:migrates
				deployment/hold-deadline    state=Held hold=OnFailure stage=Restorable overdue pod-0=app:2
				deployment/restoring        state=Restored stage=Restoring migratedIn !hadRestore !pod-0
				deployment/restored         state=Restored stage=Restored hadRestore retries=2 !keptCopies !migratedIn pod-0=app:1
				deployment/reverted         !history.state stage=Restored !keptCopies pod-0=app:1
				deployment/abandoned        state=Trial stage=Abandoned claimCopy.why=container candidate pod-0=app:2
				deployment/abandoned-held   state=Held hold=Data stage=Abandoned pod-0=app:migrates
				deployment/copy-failed      state=Trial stage=CopyFailed claimCopy.why=cp claimCopy.detail !keptCopies pod-0=app:2
				deployment/restore-failed   state=Held hold=Data stage=RestoreFailed !keptCopies pod-0=app:2
				deployment/corrected        state=Trial stage=Restorable claimCopy.images.0=app:1 !hadCopy !keptCopies.1 pod-0=app:3
				deployment/corrected-late   state=Trial stage=Abandoned claimCopy.images.0=app:1 hadCopy !keptCopies.1 pod-0=app:3
				deployment/two-copies       state=Trial keptCopies.0.images.0=app:1 keptCopies.1.images.0=app:2 pod-0=app:3
				deployment/removing         !history.state keptCopies.0.obsolete=true !claimCopy pod-0=app:2
				Deployment:/first-unready   readinessProbe dev/rollback-volume=data
				deployment/first-unready    state=Held hold=FirstInstall !good !claimCopy pod-0=app:1
				Deployment:/first-crashing  readinessProbe dev/rollback-volume=data
				deployment/first-crashing   state=Held hold=FirstInstall !good !claimCopy pod-0=app:bad`,
			"revisions": `
				deployment/repair                 state=Trial good.0.listens=true startingSince !candidate !failure
				pod/repair-0                      command.0=sleep claimName=repair running
				deployment/repair-held            state=Held hold=Repair mayBeRepair didNotListen
				pod/repair-held-0                 command.0=sleep claimName=repair-held running
				Deployment:/repair-annotated      readinessProbe dev/rollback-volume=data
				deployment/repair-annotated       state=Held hold=Repair mayBeRepair !didNotListen !claimCopy
				deployment/repair-settled         !history.state good.0 !good.1 replaced
				pod/repair-settled-0              command.0=sleep claimName=repair-settled running
				deployment/stopped                state=Restored retries=2 pod-0=app:1
				Stopped:shop/stopped-0            since
				deployment/stopped-retry-due      state=Restored !retries pod-0=app:1
				Stopped:shop/stopped-retry-due-0  since
				deployment/retry                  state=Retry retries=1 candidate pod-0=app:flaky
				pod/retry-0                       swap.to=app:flaky sandbox.abandoned sandbox.attempts=3 running
				pod/swapped-0                     swap.to=app:2 startInPlace.sandboxID startInPlace.from=1
				deployment/other-port             state=Restored didNotListen listenedElsewhere=0.0.0.0:80 !mayBeRepair pod-0=server:1
				deployment/probe-killed           state=Restored stoppedByProbe pod-0=app:1
				deployment/secret                 state=Restored secrets.main.hash secrets.main.readAt failure.secretsHashes.main pod-0=app:1`,
			"applications": `
				Application:/removed.yaml      removedAt releases.0.manifestDigest
				Secret:/removed-key            sh/resource-policy=keep !sh/hook
				Secret:/removed-hook           sh/resource-policy=keep sh/hook=pre-install
				Secret:/deleted-key            sh/resource-policy=keep
				Secret:/from-backup            sh/hook=pre-install
				meta:user.unownedObjects       0.ref.Name=deleted-key 0.isDeleted 1.ref.Name=from-backup 1.isRestored
				meta:user.unownedObjects       2.ref.Name=removed-hook 3.ref.Name=removed-key !4
				Application:/reinstalled.yaml  isRestoring
				Secret:/reinstalled            sh/hook=pre-install WORD=first
				meta:user.omissions/file       objects.0.Kind=Service objects.0.Name=partly-installed !objects.0.Name=rejected
				deployment/rejected            !history.state pod-0=app:1
				pod/native-sidecar-0           initContainers.0.restartPolicy=Always running
				pod/host-aliases-0             hostAliases.0.ip=192.0.2.10 running
				pod/dns-default-0              dnsPolicy=Default running
				pod/host-network-0             hostNetwork=true running
				pod/all-three                  hostAliases.0.ip=192.0.2.10 dnsPolicy=Default hostNetwork=true running
				ServiceAllocation:/node-port   nodePorts.TCP/80=30080 nodePorts.TCP/81=32001
				Passive:/policy%NetworkPolicy.networking.k8s.io  ports.0.port=80 !protocol`,
			"stops": `
				pod/pre-stop  preStop.stage=2 preStop.repeated
				pod/removed   stop.gracePending
				pod/stopped   pause.gracePending`,
		}
	case "v0.5.0":
		return map[string]string{
			"revisions": `
				deployment/settled          !history.state good.0 !good.1 !candidate !laterImageRan pod-0=app:2
				deployment/trial            state=Trial candidate migratedIn pod-0=app:2
				deployment/crashed-once     state=Trial candidate migratedIn times.0 !times.1 pod-0=app:2
				deployment/unready          state=Trial startingSince migratedIn !candidate pod-0=app:2
				deployment/just-started     state=Trial startingSince laterImageRan !migratedIn pod-0=app:2
				deployment/crashing         state=Trial times.1 laterImageRan !migratedIn pod-0=app:bad
				deployment/hooked           state=Trial startingSince !candidate pod-0=app:2
				job/hooked-pre              release=2 result.complete=true
				deployment/post-hooked      state=Trial candidate pod-0=app:2
				job/post-hooked-post        release=2 result.complete=true
				statefulset/on-delete       state=Trial withheld pod-0=app:1
				sidecarset/side             state=Trial candidate migratedIn
				deployment/first-install    state=Held hold=FirstInstall !good pod-0=app:1
				deployment/held-data        state=Held hold=Data migratedIn pod-0=app:migrates
				deployment/held-on-failure  state=Held hold=OnFailure overdue pod-0=app:2
				deployment/held-surge       state=Held hold=Surge overdue pod-0=app:1 pod-surge=app:2
				deployment/restored         state=Restored retries=2 !migratedIn pod-0=app:1
				deployment/retry-due        state=Restored retries=1 !migratedIn pod-0=app:1
				deployment/retry            state=Retry retries=1 candidate earlierFailure pod-0=app:flaky
				deployment/postponed        state=Restored failure.waiting failure.awaited.kind=ConfigMap
				deployment/repair           state=Trial startingSince !failure
				pod/repair-0                command.0=sleep claimName=repair running
				deployment/repair-prints    state=Trial startingSince !failure
				pod/repair-prints-0         command.2=echo claimName=repair-prints running
				deployment/repair-held      state=Held hold=Repair mayBeRepair
				pod/repair-held-0           command.0=sleep claimName=repair-held running
				deployment/repair-ending    state=Held hold=Repair mayBeRepair
				pod/repair-ending-0         !command.0=sleep claimName=repair-ending running`,
			"claims": `
				Deployment:/settled        readinessProbe dev/rollback-volume=data
				deployment/settled         !history.state !claimCopy keptCopies.0.spare=true pod-0=app:2
				deployment/copying         state=Trial stage=Copying writers.0=app:2 keptCopies.0.unfinished=true !copiedFor !pod-0
				deployment/restorable      state=Trial stage=Restorable dirs.copy copiedFor.images.0=app:2 !candidate pod-0=app:2
				deployment/hold            state=Held hold=OnFailure stage=Restorable overdue pod-0=app:2
				deployment/restoring       state=Restored stage=Restoring migratedIn !hadRestore !pod-0
				deployment/restored        state=Restored stage=Restored hadRestore retries=2 !migratedIn !copiedFor pod-0=app:1
				deployment/abandoned       state=Trial stage=Abandoned claimCopy.why=container candidate pod-0=app:2
				deployment/after-hook      state=Trial stage=Abandoned mayBeLate=true pod-0=app:2
				deployment/corrected       state=Trial stage=Abandoned keptCopies.1.forCorrection=true pod-0=app:3
				deployment/repair-held     state=Held hold=Repair mayBeRepair stage=Abandoned pod-0=app:2
				deployment/copy-failed     state=Trial stage=CopyFailed claimCopy.why=cp !keptCopies pod-0=app:2
				deployment/no-room         state=Restored stage=CopyFailed lacksRoom wasRefused retries=2 pod-0=app:1
				deployment/restore-failed  state=Held hold=Data stage=RestoreFailed !keptCopies pod-0=app:2`,
			"applications": `
				PersistentVolumeClaim:/one-pod   accessModes.0=ReadWriteOncePod
				pod/one-pod-replicas-0           claimName=one-pod running
				pod/one-pod-replicas-1           claimName=one-pod running
				PersistentVolumeClaim:/shared    accessModes.0=ReadWriteOncePod
				pod/one-pod-a-0                  claimName=shared running
				pod/one-pod-b-0                  claimName=shared running
				PersistentVolume:/read-only      mountOptions.0=ro local.path claimRef.name=read-only
				pod/read-only-0                  claimName=read-only !readOnly running
				pod/mount-option-0               mountPath=/data:Z running
				pod/image-volume-0               image=postgres:17 mountPath=/var/lib/postgresql running
				Secret:/chart                    io/managed-by=Helm sh/chart=chart-2.0.0 WORD=other
				pod/chart-0                      claimName=chart secretRef.name=chart running
				Secret:/chart-removed            io/managed-by=Helm sh/resource-policy=keep WORD=first
				meta:user.unownedObjects         0.ref.Name=chart-removed !1
				pod/claim-renamed-0              claimName=claim-renamed-data running
				pod/claim-dropped-0              mountPath=/data !claimName running
				Application:/no-hook.yaml        partlyInstalled=true
				Application:/no-secret.yaml      partlyInstalled=true
				meta:user.omissions/file         objects.0.Name=no-hook-pre objects.0.Name=no-secret
				pod/no-hook-0                    running
				pod/no-secret-0                  secretRef.name=no-secret running
				Job:/argo-pre-delete             io/hook=PreDelete
				job/argo-pre-delete              result.complete=true
				Job:/argo-post-delete            io/hook=PostDelete
				pod/argo-post-delete-0           running
				Job:/job-running                 backoffLimit=0
				pod/job-running-0                running
				Job:/job-repeated                backoffLimit=0
				pod/job-repeated-1               running
				Service:/balancer-ip             type=LoadBalancer loadBalancerIP=203.0.113.7
				Service:/balancer-class          type=LoadBalancer loadBalancerClass=example.com/vpn
				deployment/no-tag                state=Held hold=FirstInstall
				pod/no-tag-0                     !running
				deployment/no-tag-update         state=Trial withheld pod-0=app:1
				cronjob/every                    schedule=@every scheduled result.complete=true
				Passive:/policy%NetworkPolicy.networking.k8s.io          from.0.podSelector
				Passive:/policy-typo%NetworkPolicy.networking.k8s.io     policyType.0=Ingress
				Passive:/policy-invalid%NetworkPolicy.networking.k8s.io  cidr=192.0.2.0/33`,
			"drained": `
				Job:/exits-zero    backoffLimit=0
				job/exits-zero     !result !pod-0
				Job:/exits-one     backoffLimit=0
				job/exits-one      !result !pod-0
				Job:/hooked-pre    backoffLimit=0 sh/hook=pre-install
				job/hooked-pre     !result !pod-0
				deployment/hooked  awaitsHook !pod-0`,
			"cluster": `
				pod/static                 io/config.source=file running
				pod/db-0                   io/config.source=api ownerReferences.0.kind=StatefulSet secretName=mounted running
				pod/web-5d8f-q4n9z         io/config.source=api ownerReferences.0.kind=ReplicaSet secretRef.name=variables running
				pod/logs-x7k2p             io/config.source=api ownerReferences.0.kind=DaemonSet serviceAccountToken running
				cluster/Secret:/mounted    data.WORD
				cluster/Secret:/variables  data.WORD
				cluster/Secret::3600:      data.token`,
		}
	case "v0.6.0":
		return situationsOfV060()
	}
	panic("no situations are listed for " + version)
}
