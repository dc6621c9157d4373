// Package events records Kubernetes Events with the kubelet's reasons. Repeated events are counted and similar ones are
// aggregated. The log is bounded in size and age, persisted across restarts, and mirrored to the agent's log.
//
// It does not use client-go's correlator, which drops frequent events, keeps a second cache and links a REST client.
package events
