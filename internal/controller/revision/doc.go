// Package revision decides which revision a pod starts from. Workloads and SidecarSets share it. It is pure.
//
// A revision is everything that some containers of a pod start from: a template, the ID of each image, and the ConfigMap
// values that they read. Secrets are never stored, so every start gets today's. A workload, and each SidecarSet within a
// workload, has a [History] with the desired revision and a good one.
//
// The node cannot know whether a release or its environment is at fault, so it tries. The good revision is a stand-in, and
// the manifests win as soon as they work. The guide on rollbacks has all rules, and limits.go their periods. [Judge]
//
//  1. reduces each pod to one health (health.go),
//  2. derives an event from the verdicts (events.go), and
//  3. takes the transition for that event (states.go).
//
// [History.ActionFor] then returns what a pod starts from (action.go). A rollback is no mechanism of its own: the pod gets the
// good template by an ordinary update, and pins for that revision's images and values (INV-44).
package revision
