// Package agentapi defines the requests, responses and errors of the agent's HTTP API.
package agentapi
