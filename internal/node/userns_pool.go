package node

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"slices"

	"github.com/moby/sys/user"

	"nodelet.dev/nodelet/internal/pod"
)

// idsPerPod covers the 16-bit IDs that images may use.
const idsPerPod = 1 << 16

// subIDUser is the user whose entry in /etc/subuid and /etc/subgid, if present, defines the pool.
const subIDUser = "nodelet"

// idPool is the IDs available to pods: one range, minus those delegated to other users, for example for rootless
// containers. The kubelet ignores such delegations.
type idPool struct {
	bounds    pod.IDRange
	delegated []pod.IDRange
}

// readIDPool parses the subordinate ID files. A missing file counts as empty.
func readIDPool(subUID, subGID string) (idPool, error) {
	p := idPool{bounds: pod.IDRange{First: idsPerPod, Length: math.MaxUint32 - 2*idsPerPod + 1}}
	var nodeletRanges [2][]pod.IDRange
	for i, file := range []string{subUID, subGID} {
		entries, err := user.ParseSubIDFile(file)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return p, fmt.Errorf("cannot read %s: %w", file, err)
		}
		for _, e := range entries {
			r, ok := rangeOf(e)
			switch {
			case !ok:
				continue // not a valid range of Linux IDs
			case e.Name == subIDUser:
				nodeletRanges[i] = append(nodeletRanges[i], r)
			default:
				p.delegated = append(p.delegated, r)
			}
		}
	}
	if len(nodeletRanges[0]) == 0 && len(nodeletRanges[1]) == 0 {
		return p, nil
	}
	if len(nodeletRanges[0]) != 1 || !slices.Equal(nodeletRanges[0], nodeletRanges[1]) {
		return p, fmt.Errorf("user %s must have a single, identical range in %s and %s", subIDUser, subUID, subGID)
	}
	p.bounds, p.delegated = nodeletRanges[0][0], nil
	if p.bounds.First < idsPerPod || p.bounds.First%idsPerPod != 0 || p.bounds.Length%idsPerPod != 0 {
		return p, fmt.Errorf("the range of user %s in %s must have a start and length that are nonzero multiples of %d, "+
			"but is %s", subIDUser, subUID, idsPerPod, p.bounds)
	}
	return p, nil
}

func rangeOf(e user.SubID) (pod.IDRange, bool) {
	if e.SubID < 0 || e.Count <= 0 || e.SubID > math.MaxUint32 {
		return pod.IDRange{}, false
	}
	return pod.IDRange{First: uint32(e.SubID), Length: uint32(min(e.Count, math.MaxUint32-e.SubID+1, math.MaxUint32))}, true
}

// firstFree returns the lowest unallocated range.
func (p idPool) firstFree(isAllocated func(pod.IDRange) bool) (pod.IDRange, bool) {
	end := uint64(p.bounds.First) + uint64(p.bounds.Length)
	for first := uint64(p.bounds.First); first+idsPerPod <= end; first += idsPerPod {
		r := pod.IDRange{First: uint32(first), Length: idsPerPod}
		if !slices.ContainsFunc(p.delegated, r.Overlaps) && !isAllocated(r) {
			return r, true
		}
	}
	return pod.IDRange{}, false
}
