package pv

import (
	"fmt"
	"math"
	"strconv"
)

// Volume is a PersistentVolume on this machine. Its JSON form is stored.
type Volume struct {
	Name string `json:"name"`
	// Path is on the host, except for TypeNFS, where it is SERVER:PATH, and TypeCSI, which has none.
	Path string `json:"path"`
	// Type is one of the constants below, or the type of a hostPath volume.
	Type string `json:"type,omitempty"`
	// Group is the value of GroupAnnotation.
	Group string `json:"group,omitempty"`
	// Options are the mount options of an NFS volume, separated by commas.
	Options string `json:"options,omitempty"`
}

// GroupAnnotation names a supplemental group for the pods that mount a PersistentVolume.
const GroupAnnotation = "pv.beta.kubernetes.io/gid"

// GroupID returns the volume's supplemental group, or nil if it has none.
func (v Volume) GroupID() (*int64, error) {
	if v.Group == "" {
		return nil, nil
	}
	id, err := strconv.ParseInt(v.Group, 10, 32)
	if err != nil || id < 0 {
		return nil, fmt.Errorf("annotation %s must be a group ID from 0 to %d, but is %.32q", GroupAnnotation, math.MaxInt32, v.Group)
	}
	return &id, nil
}

const (
	// TypeLocal is a local volume: its directory must exist, and fsGroup applies.
	TypeLocal = "Local"
	// TypeUnknown is a volume of a cluster that was stored without its type. Its path must exist.
	TypeUnknown = "Unknown"
	// TypeNFS is mounted once per pod.
	TypeNFS = "NFS"
	// TypeCSI is mounted by its driver.
	TypeCSI = "CSI"
)
