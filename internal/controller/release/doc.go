// Package release numbers the releases of each application, keeps their history, and decides which objects of a release are in
// force while its Helm hooks run. The package is pure. Its [Stage] sits between the local sources and the other controllers.
//
// An application is one manifest file, or everything that comes from the manifest URL. A release is an accepted edit of that
// manifest, or a new build of a tag that the application follows. This package does not roll anything back; package revision does
// that, for each workload alone.
//
// Before a manifest becomes a release, the stage amends it by Helm's rules for an upgrade (kept.go): install hooks stay as they were
// installed, and hooks and objects with the policy keep stay in force until a command deletes them (deletions.go). Some
// Secrets even survive their application (unowned.go). No manifest can bring these objects back, so a backup needs them (restore.go).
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
