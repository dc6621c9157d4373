package apps

import (
	"fmt"
	"math"

	"github.com/distribution/reference"
)

// CommandOverrides replace settings of the container that a command Job copies. A zero field keeps the container's setting.
type CommandOverrides struct {
	Image      string `json:"image,omitempty"`
	RunAsUser  *int64 `json:"runAsUser,omitempty"`
	RunAsGroup *int64 `json:"runAsGroup,omitempty"`
}

// Validate returns an error if no container could start with the overrides.
func (o *CommandOverrides) Validate() error {
	for _, id := range []*int64{o.RunAsUser, o.RunAsGroup} {
		if id != nil && (*id < 0 || *id > math.MaxInt32) {
			return fmt.Errorf("the ID %d of the user or group is not between 0 and %d", *id, math.MaxInt32)
		}
	}
	if _, err := reference.ParseNormalizedNamed(o.Image); o.Image != "" && err != nil {
		return fmt.Errorf("the image name %.200q is invalid: %w", o.Image, err)
	}
	return nil
}
