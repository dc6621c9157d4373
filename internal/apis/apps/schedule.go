package apps

import (
	"sync"
	"time"

	"github.com/robfig/cron/v3"
	batchv1 "k8s.io/api/batch/v1"
)

// zones has the *time.Location of each valid zone name that has been used.
var zones sync.Map

// ParseSchedule parses the schedule of a CronJob. The time zone defaults to the host's. Only the first use of a zone reads a file;
// validation makes that use, so that the sync loop does not.
func ParseSchedule(object *batchv1.CronJob) (cron.Schedule, error) {
	schedule, err := cron.ParseStandard(object.Spec.Schedule)
	spec, hasTimes := schedule.(*cron.SpecSchedule) // @every has none
	if err != nil || !hasTimes || object.Spec.TimeZone == nil {
		return schedule, err
	}
	spec.Location, err = loadZone(*object.Spec.TimeZone)
	return spec, err
}

func loadZone(name string) (*time.Location, error) {
	cached, _ := zones.Load(name)
	if zone, ok := cached.(*time.Location); ok {
		return zone, nil
	}
	zone, err := time.LoadLocation(name)
	if err == nil {
		zones.Store(name, zone)
	}
	return zone, err
}
