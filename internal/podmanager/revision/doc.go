// Package revision decides which revision a pod starts from. Workloads and SidecarSets share it. It is pure.
//
// A revision is everything that some containers of a pod start from: a template, the ID of each image, and the ConfigMap
// values that they read. Secrets are never stored, so every start gets today's. A pod runs one revision of its workload
// and one of each SidecarSet, and each is judged by its own containers.
//
//	desired   the template in the manifests, with today's tags and values
//	good      a pod has started from it and has been available; [History.Good] stores it
//	on trial  a pod has the desired template, and does not run the last good revision
//	failed    the desired revision, after its trial has failed
//
// A trial needs no rollout. A container that restarts after its tag has moved or its ConfigMap was edited starts one too,
// and so does one that stops being ready after an edit of its mounted files.
//
// [Judge] updates a [History] from the state of the pods (judge.go), by counting exits and watching the deadline
// (evidence.go). [History.Choose] then says whether a pod starts from the desired or the good revision (choose.go).
//
// A rollback is no mechanism of its own. The choice changes, the workload or SidecarSet gives the pod the good template
// by an ordinary update, and [History.Pins] gives it that revision's images and values (INV-44).
//
// # Rules beyond the guide
//
// The guide on rollbacks has the ordinary rules. These are the rest.
//
// Time:
//
//   - If the revision is the only new one in a pod, the whole pod must be ready by the deadline.
//   - A good revision can fail until 10 minutes after the last pod got it, and then until a pod is ready with it. A reboot starts
//     that time again.
//   - A StatefulSet that is scaled down past a pod that has been unready with a new revision for 10 seconds fails that revision,
//     instead of moving on to the next pod.
//
// Exits and waits that do not count:
//
//   - Exits while another workload of the same release or boot is starting, for at most 10 minutes. Changes within 30 seconds belong
//     to one release, except those of two files that both follow tags.
//   - Exits while another container of the pod is starting, for at most 2 minutes, if the container has recovered from an exit
//     before or another revision in the pod is new too. An unchanged sidecar has until the deadline.
//   - Waiting for a removed tag is a reason to run the good revision meanwhile, unless the pull policy is Always.
//
// After a failure:
//
//   - Workloads of one file that failed in one release may depend on each other and on their SidecarSets, so an edit of one retries
//     the others.
//   - If the good revision fails too, it is first tried with the ConfigMap values from just before the release, if they are newer
//     than those it had started from.
//   - A rollback in place keeps the pod's emptyDirs. If the failed revision could write to one, and a container with an emptyDir keeps
//     crashing at its next start, the pod is replaced. A bare Pod that declares an emptyDir is not.
//   - A ConfigMap or Secret leaves the state file when nothing refers to it.
package revision
