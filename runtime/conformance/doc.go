// Package conformance is a suite of raw CRI calls that fakecri and every supported containerd version must pass.
//
// It covers the behavior that nodelet relies on: name reservation, idempotency, error codes and the state after a stop.
// Where containerd versions differ, [Target.Flavor] selects the expected response. Any other difference is a bug in the
// fake.
package conformance
