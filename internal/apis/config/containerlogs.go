package config

import (
	"cmp"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"
)

// ContainerLogMaxBytes returns the size at which container logs are rotated, and whether rotation is enabled.
func (c *Configuration) ContainerLogMaxBytes() (bytes int64, rotated bool) {
	q, err := resource.ParseQuantity(c.ContainerLogMaxSize)
	if err != nil {
		return 0, false // Validate rejects this
	}
	return q.Value(), q.Sign() > 0
}

// The default limit of the kept logs is the smaller of these two.
const (
	keptLogsBytes   = 200_000_000
	keptLogsPercent = 2
)

// KeptLogsMaxBytes returns the limit of the kept logs on a file system of the given size. It is 0 if no logs are kept.
func (c *Configuration) KeptLogsMaxBytes(fileSystemBytes uint64) int64 {
	if c.KeptLogsMaxAge.Duration == 0 {
		return 0
	}
	if q, err := resource.ParseQuantity(c.KeptLogsMaxSize); err == nil {
		return q.Value()
	}
	return int64(min(keptLogsBytes, fileSystemBytes/100*keptLogsPercent))
}

func (c *Configuration) checkContainerLogs(l *errorList) {
	kept, err := resource.ParseQuantity(cmp.Or(c.KeptLogsMaxSize, "0"))
	l.check(err == nil && kept.Sign() >= 0, "keptLogsMaxSize", "%q is not a size, such as 200M, or 0 to keep no logs", c.KeptLogsMaxSize)
	l.check(c.KeptLogsMaxAge.Duration >= 0, "keptLogsMaxAge", "%s is negative", c.KeptLogsMaxAge.Duration)
	q, err := resource.ParseQuantity(c.ContainerLogMaxSize)
	l.check(err == nil && !q.IsZero(), "containerLogMaxSize", "%q is not a size, such as 10Mi, or a negative one for no rotation",
		c.ContainerLogMaxSize)
	l.check(c.ContainerLogMaxFiles >= 2, "containerLogMaxFiles", "%d is less than two", c.ContainerLogMaxFiles)
	l.check(c.ContainerLogMaxWorkers >= 1, "containerLogMaxWorkers", "%d is less than one", c.ContainerLogMaxWorkers)
	d := c.ContainerLogMonitorInterval.Duration
	l.check(d >= time.Second, "containerLogMonitorInterval", "%s is less than 1s", d)
}
