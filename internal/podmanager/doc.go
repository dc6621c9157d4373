// Package podmanager decides which pods a node runs. [Manager.Handle] takes an event, such as a source update
// or a worker's report, and returns the effects to apply in order. Package agent applies them to the node,
// and the simulator to a model. The whole folder is pure: no goroutine, clock, I/O or logger.
//
//   - admission decides which pods and resizes the node accepts.
//   - containerstate decides whether a container runs its current spec, and whether it crashes in a loop.
//   - minready decides when a pod has stayed ready for long enough to verify its revision.
//   - sidecarset injects sidecars and rolls them out.
//   - workload expands Deployments, Jobs and the other workloads into pods.
package podmanager
