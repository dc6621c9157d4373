//go:build !race

package agent

const filtersLoop = true
