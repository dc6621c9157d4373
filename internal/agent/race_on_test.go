//go:build race

package agent

// weekDays shortens TestWeekOfRestarts, which is ten times slower under the race detector.
const weekDays = 1

// killEvery makes TestUpgradeKilledAtEveryStep crash the agent at every nth step.
const killEvery = 5

// filtersLoop is false, because the C library of the race detector may read files on any thread; see forbidIO.
const filtersLoop = false
