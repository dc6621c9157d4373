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
//   - restarts predicts which containers an apply restarts, for apply --dry-run.
//
// # Tests
//
// Most tests run a whole agent against fakecri in virtual time, so the test files are named after behaviour, not after source
// files. Each is PREFIX_topic_test.go, with one of these prefixes:
//
//   - agent_: configuration, reloads, sources, and the health of the sync loop (build.go, config_*.go, reload.go, syncloop.go).
//   - api_: logs, events, metrics, the state dump and the read-only Kubernetes API (api*.go, kubeapi*.go, introspection, apiview).
//   - cluster_: the agent as the kubelet of a cluster (membership*.go).
//   - node_: admission, priority, eviction, image garbage collection, stopped pods, drain and shutdown (shutdown.go, pressure).
//   - pod_: the life of a pod, with its images, probes, devices and security rules (executor, workerdeps, retries.go).
//   - problems_: which problems are reported, with their causes, advice and notifications (monitor.go, problems, notify).
//   - update_: how an edit reaches a pod: in place, by a resize or by a replacement (executor).
//   - rollout_: the progress of a rollout across pods, what starts it and what it waits for (listeners, tagwatch).
//   - rollback_: good and failed revisions, retries, and the objects and data that a rollback needs (claim*.go, revision_images.go).
//   - sidecars_: the injection of SidecarSets, and their cold and hot upgrades (executor).
//   - state_: restarts, reboots, lost state, and the state files of released versions in testdata (kept_file.go, executor).
//   - workload_: Deployments, StatefulSets, Jobs, claims and hooks, and the comparison with Kubernetes' controllers (releases.go).
//   - harness_: no tests, but TestMain, every method of testAgent, and whatever several test files use.
//
// RACE_AGENT_PREFIXES in the Makefile selects the files that make test-race runs.
//
// # Test harness
//
// A helper that only one file uses stays in that file, unless it is a method of testAgent. The rest is in harness_TOPIC_test.go.
// Most tests need only these topics:
//
//   - agent: testAgent and withAgent, which start, stop and restart an agent and advance its time. Read this file first.
//   - manifests, sources: build pods and workloads, and send them to the agent.
//   - config: changes the configuration of a running agent.
//   - status, events, logs, problems: read what the agent reports.
//   - runtime, images, volumes: inspect and change the fake runtime and the pods' files.
//   - main, race_on, race_off: TestMain, and the filter that forbids I/O in the sync loop.
//
// The other topics each serve one subject:
//
//   - rollout, rollout_steps: rolloutFixture, a Deployment whose process starts and exits are recorded, and steps for its tests.
//   - chart, server: that Deployment with hooks (chartFixture), or behind a Service (serverFixture).
//   - claim_copies: that Deployment as a database whose claim is copied before a release (dataFixture).
//   - web_app: webFixture, which compares an updated pod with a new pod.
//   - sidecars, proxy: SidecarSets, and proxyFixture, which counts the outages of a hot upgrade.
//   - devices, pressure, shutdown: a fake device plug-in, fake node statistics and a fake logind.
//   - filter: a fake packet filter for NetworkPolicies.
//   - changes: the changed files and the connections that keep a release from going back, and checkFixture, whose images cause them.
//   - kept_file: reads and replaces the file of kept objects.
//   - live_agent, cluster_node: an agent in real time, with its socket and manifest directory, or with a fake API server.
//   - released_state, released_situations, released_machine: open a state file in testdata, list its facts, and run an agent on it.
//   - differential: the scenarios that both nodelet and Kubernetes run.
package agent
