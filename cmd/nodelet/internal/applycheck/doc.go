// Package applycheck has every check of apply, diff and rollout undo. [Checker.Plan] runs them, and returns an error or a plan with
// notes and warnings. It prints nothing.
//
// A check predicts what the agent will do only by calling the agent's own pure functions, because a copy of a rule drifts from the
// rule. The facts that no manifest has come from the running agent or its root directory. Every check also works without an agent.
package applycheck
