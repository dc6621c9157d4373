package main

import (
	"context"
	"fmt"
	"os/exec"
	"time"
)

// commandStart measures the CLI's startup time, alternating with the baseline binary if there is one.
func commandStart(ctx context.Context, o options, _ string, r *results) error {
	m := metric{key: "Command", title: "start of a command (nodelet version)", unit: unitTime}
	binaries := map[string]string{subjectNodelet: o.nodelet}
	if o.baseline != "" {
		binaries[subjectBaseline] = o.baseline
	}
	for i := range 2*o.rounds*o.samples + 1 {
		for subject, binary := range binaries {
			began := time.Now()
			if err := exec.CommandContext(ctx, binary, "version").Run(); err != nil {
				return fmt.Errorf("cannot run %s version: %w", binary, err)
			}
			if i > 0 { // the first run fills the page cache
				r.addDuration(m, subject, time.Since(began))
			}
		}
	}
	return nil
}
