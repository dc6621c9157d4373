package agent

import (
	"time"

	"nodelet.dev/nodelet/internal/host"
)

// zones has the time zones of CronJobs, which come from files. It belongs to the sync loop.
type zones struct {
	lane   host.Lane
	byName map[string]*time.Location
}

// load implements podmanager.Settings.LoadZone.
func (z *zones) load(name string) *time.Location {
	if z.byName[name] == nil {
		z.byName[name], _ = host.RunIn(&z.lane, laneWait, func() *time.Location {
			zone, _ := time.LoadLocation(name) // validation has reported an unknown name
			return zone
		})
	}
	return z.byName[name]
}
