package config

import (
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

func (c *Configuration) checkContainerLogs(l *errorList) {
	q, err := resource.ParseQuantity(c.ContainerLogMaxSize)
	l.check(err == nil && !q.IsZero(), "containerLogMaxSize", "%q is not a size, such as 10Mi, or a negative one for no rotation",
		c.ContainerLogMaxSize)
	l.check(c.ContainerLogMaxFiles >= 2, "containerLogMaxFiles", "%d is less than two", c.ContainerLogMaxFiles)
	l.check(c.ContainerLogMaxWorkers >= 1, "containerLogMaxWorkers", "%d is less than one", c.ContainerLogMaxWorkers)
	d := c.ContainerLogMonitorInterval.Duration
	l.check(d >= time.Second, "containerLogMonitorInterval", "%s is less than 1s", d)
}
