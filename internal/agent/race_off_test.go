//go:build !race

package agent

// weekDays is how long TestWeekOfRestarts lasts.
const weekDays = 7

// killEvery makes TestUpgradeKilledAtEveryStep crash the agent at every nth step.
const killEvery = 1

const filtersLoop = true
