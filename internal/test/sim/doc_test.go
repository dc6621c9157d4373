// Package sim runs the production pod manager, executor, pod workers and PLEG against a model of the node. Their goroutines
// are coroutines on a virtual clock, and every choice is drawn from a seed, so a failed run can be replayed.
//
// The model injects faults: runtime calls fail, hang or take effect late; events and created containers are lost; containers
// exit or ignore signals; the disk fills up; the state file is lost; the agent is killed; the host reboots; the wall clock steps.
//
// The oracle records what really ran. Checks compare it with internal/INVARIANTS.md throughout a run. After the
// last fault every pod must converge within a bound, and after the last deletion nothing may remain.
//
// A check takes its expectation from what the user or the API server requested, not from what the agent reports or tells
// a worker. Where a check must start from a worker's input, one in requests_test.go compares that with the request.
//
// testdata/faults.yaml lists bugs that the checks must detect. Only the command in faults, which `make sim-faults` runs,
// reads it.
//
// A run is the simulation of one seed. Each test simulates one scenario:
//
//   - TestSimulator: random pods that are edited, resized and deleted, and log rotation.
//   - TestInjections: injected containers, without a SidecarSet.
//   - TestRollouts: hot and cold upgrades of SidecarSets, their rollbacks and their status.
//   - TestWorkloads, TestUpdates: Deployments and Jobs, and failing updates on a small node.
//   - TestReleases: good and bad images, moved tags and edited values, for each kind of workload and a sidecar.
//   - TestCorrectReleasesOutlastOutages, TestBadReleasesStayRolledBackAfterOutages: the same, while a dependency is away.
//   - TestDataRollbacks: releases that migrate a claim, its copies and restores, with Jobs, repairs and a lack of room.
//   - TestDataChecks, TestDataCheckCases: failing releases that change a claim or a database at some moment, or never.
//   - TestClaims, TestCSI: local claims, and an unreliable CSI driver.
//   - TestCommands: stops, drains, shutdowns, evictions, restarts and the other commands.
//   - TestCluster: pods of an API server.
//   - TestDirected: scripted cases that random runs rarely reach.
//   - TestLimits: one case for each limit in internal/INVARIANTS.md, which must use its exemption and fail without it.
//
// A container reads its image and its ConfigMap values through the pod's directives when it is created. The model has no
// mounted files, so it does not cover a program that reloads them, nor Secrets or the traffic of Services. By seed, the
// workloads have no Service, sockets that cannot be read, or programs that listen some time after their start.
//
// The check for changes is modelled: a change gives a claim's file the time of the wall clock, or raises the TCP counters of a
// sandbox. The model has no upgrade hooks, and a file system that hides changes appears only as a check that fails.
//
// The sync loop's select statement, the API handlers, the sources, the evictor and the cluster reporter are modelled.
// INV-24 and INV-29 are therefore checked on the reporter's input, and not on its patches. A probe's run is modelled too, but
// its schedule and thresholds are production code.
package sim
