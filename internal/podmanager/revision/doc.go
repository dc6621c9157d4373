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
package revision
