package setup

import (
	"fmt"

	"nodelet.dev/nodelet/cmd/nodelet/internal/preflight"
)

// AddTuning adds the tunings that the checks propose to a plan, each with its reason and effect.
func (m Machine) AddTuning(p *Plan, results []preflight.Result) {
	for _, r := range results {
		for _, t := range r.Tunings {
			if t.Skipped != "" {
				p.Notes = append(p.Notes, t.Skipped)
			}
			heading := fmt.Sprintf("to save %s: %s\n  effect: %s\n", t.Saves, t.Reason, t.Effect)
			for _, c := range t.Changes {
				f, err := m.change(p, c)
				switch {
				case err != nil:
					p.Notes = append(p.Notes, fmt.Sprintf("cannot change %s: %v", c.File, err))
				case !equalContent(f.Before, f.After):
					f.Tuning, f.heading, heading = true, heading, ""
					p.Files = append(p.Files, f)
				}
			}
		}
	}
}
