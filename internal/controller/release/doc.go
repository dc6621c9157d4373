// Package release numbers the releases of each application, keeps their history, and decides which objects of a release are in
// force while its Helm hooks run. The package is pure. Its [Stage] sits between the local sources and the other controllers.
//
// An application is one manifest file, or everything that comes from the manifest URL. A release is an accepted edit of that
// manifest, or a new build of a tag that the application follows, or that a restart finds. This package does not roll anything back;
// package revision does that, for each workload alone.
//
// # The stages of an object
//
// A source delivers all its objects whenever a file changes. These are the declared objects. The other controllers get the objects
// in force. [Stage.Accept] (stage.go) takes every object through five steps. Steps 2, 4 and 5 change only a manifest that has Helm
// annotations, so for other manifests the objects in force are the declared objects.
//
//  1. Compare (delivery.go). The stage finds the origins, which are the files or the URL, whose objects have changed. For each
//     origin it collects the manifest, which has the declared objects, and the installed objects, which earlier releases have put
//     into force. If a file was renamed or comes back, its installed objects follow it (moves.go, removed.go).
//  2. Amend (kept.go). Helm's rules for an upgrade change the manifest. An install hook stays as it was installed, so its addition
//     or change is ignored. An object with the policy keep is kept although the manifest no longer has it, and so is a hook, except
//     a Job or a Pod that runs at upgrades. Until the first install has succeeded, a manifest may still correct some install hooks
//     (install.go, unused.go).
//  3. Record (record.go). If the amended manifest differs from the latest release, it becomes the next release of its [Application]
//     (application.go). Its versions decide which hooks are due; see below.
//  4. Prepare the hooks (hooks.go). An upgrade hook is left out until it is due. A hook that is a Pod becomes a Job, and each Job gets
//     the number of its release, or is marked as skipped. A running hook that a return removes stays until it has finished.
//  5. Defer (deferred.go). While a release waits for a pre-install or pre-upgrade hook, its old pods keep running. So the objects
//     that the release removes stay in force, and so do the old versions of its Services and bare Pods. The old version of a
//     NetworkPolicy stays beside the new version, and only permits connections (policies.go).
//
// For example, this is what happens to each object when a chart is upgraded from version 1 to version 2. A dash means absent:
//
//	object                     declared  amended       in force while migrate runs  in force afterwards
//	Deployment web             2         2             2, but its pods wait         2
//	Job migrate, pre-upgrade   2         2             2, with the release number   2, with the release number
//	Secret key, pre-install    2         1 (ignored)   1                            1
//	Secret db, policy keep     -         1 (kept)      1                            1
//	Service web                2         2             1 (deferred)                 2
//	ConfigMap old              -         -             1 (deferred)                 -
//
// The other entry points repeat some of these steps:
//
//   - [Stage.Resume] (resume.go) repeats steps 4 and 5 when the hooks have succeeded, which puts the deferred changes into force.
//   - [Stage.AcceptBuilds] (builds.go) records a new build as a release, and repeats steps 4 and 5.
//   - [Stage.Delete] (deletions.go) repeats steps 2 to 5 without the kept objects that a command has deleted.
//
// A kept object stays until a command deletes it, its file is removed, or its application keeps too many hooks (excess_hooks.go).
// Some Secrets even survive their file. They are then unowned: in force, but part of no release (unowned.go). A manifest of any source
// may take them over (handover.go). No manifest can bring kept and unowned objects back, so a backup needs them, and the Jobs
// that have succeeded (restore.go). history.go reports all this for nodelet rollout history.
//
// An object can also outlast its manifest outside this package. A source delivers the earlier objects of a file that it has rejected
// (internal/source/invalid.go), and a removed object stays while a good revision needs it ("Removed objects" in ../revision/README.md).
//
// # Versions
//
// Helm runs its hooks because a user has typed helm upgrade. nodelet only sees that a file has changed, so it must decide by itself
// which changes need the hooks. For that it reduces each workload and each hook to a version, which is a hash of its name, its
// template, and the ConfigMaps of the same file that it reads. [Application.Passed] remembers the versions whose hooks have
// succeeded. A release is then one of these (returns.go):
//
//   - An install is the first release. Only the install hooks run.
//   - An upgrade has a version that has not passed, or goes forward again to newer versions. All upgrade hooks run.
//   - A return goes back to versions that have all passed, as after git revert. Like helm rollback, it runs no hook.
//   - Any other release, such as a change of replicas, has the same versions as before, and runs no hook. The exception is an
//     edit of a Secret or of another object that is no workload, while the hooks have not succeeded. It runs them again.
//
// This package starts no hook itself. A hook is desired state like everything else: its Job gets an annotation with the number of
// the release for which it must run (hooks.go). Package workload runs the Job once for each number, and gives no pod a new version
// until those runs have succeeded.
//
// # An example
//
// shop.yaml has the Deployment web, a Service, and the Job migrate, which is a pre-upgrade hook.
//
//  1. The file appears. [Stage.Accept] records release 1, which is an install. migrate is only for upgrades, so it is left out of
//     the objects in force. No workload waits for a hook, so [Stage.Resume] adds the versions of web and migrate to Passed.
//  2. The user changes the image of web from 1 to 2, and the port of the Service. Accept records release 2. The new version of web
//     has not passed, so this is an upgrade, and migrate comes into force with the number 2. The workload web waits for that run, and
//     its pods keep image 1. Those pods still need the old Service, so Accept keeps the old Service in force (deferred.go).
//  3. migrate succeeds, and web rolls out. Resume sees that no workload waits any longer. It adds the new version to Passed, and
//     returns the objects with the new Service. [Stage.Observe] later records the outcome of the rollout for the history.
//  4. The user reverts the file. That is release 3, and all its versions are in Passed, so it is a return. migrate does not run,
//     because the old migration might not work with the newer schema. The version with image 2 is removed from Passed.
//  5. The user applies image 2 again. That version is no longer in Passed, so release 4 is an upgrade, and migrate runs with the
//     number 4.
package release
