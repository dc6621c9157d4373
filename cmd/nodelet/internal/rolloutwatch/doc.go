// Package rolloutwatch waits for rollouts, prints their progress, and lays out the verdict on a failed release. [Waiter] serves
// apply --wait, rollout status and restart. The inspection commands print the same verdicts.
package rolloutwatch
