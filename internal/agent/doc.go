// Package agent wires the components together (build.go) and runs the sync loop (syncloop.go).
//
//   - executor applies the pod manager's decisions.
//   - workerdeps extends the pod workers' dependencies with the node's cgroups, devices, images and Services.
//   - pressure measures the node and evicts pods.
//   - tagwatch checks the image tags that workloads and SidecarSets follow.
//   - introspection assembles health, status and the state dump for the server.
//   - problems finds the things that need a person in that state, and notify sends them to a URL.
//   - listeners finds the Services whose pods listen on no target port, and the pods of a rollout that do not listen yet.
//   - storage finds read-only disks, and the volumes of images that hide a part of a claim.
//   - apiview projects the state into the objects of the read-only Kubernetes API.
//   - activity turns the workers' actions into metrics and traces.
package agent
