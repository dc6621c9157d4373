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

// blockLength is how many users a pod has: as many as images may use, which is
// what 16 bits hold.
const blockLength = 1 << 16

// subIDUser is whose entry in /etc/subuid and /etc/subgid names the ranges that
// pods may get, where there is one.
const subIDUser = "nodelet"

// pool says which ranges pods may get: those of one large range but those that are
// delegated to somebody else, such as the users of the machine with rootless
// containers of their own. The kubelet does not look at those.
type pool struct {
	whole  pod.IDRange
	others []pod.IDRange
}

// readPool reads the files that delegate ranges. Ones that do not exist delegate
// nothing.
func readPool(subUID, subGID string) (pool, error) {
	p := pool{whole: pod.IDRange{First: blockLength, Length: math.MaxUint32 - 2*blockLength + 1}}
	var own [2][]pod.IDRange
	for i, file := range []string{subUID, subGID} {
		entries, err := user.ParseSubIDFile(file)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return p, fmt.Errorf("cannot read %s: %w", file, err)
		}
		for _, e := range entries {
			r, ok := rangeOf(e)
			switch {
			case !ok:
				continue // of nothing that Linux has
			case e.Name == subIDUser:
				own[i] = append(own[i], r)
			default:
				p.others = append(p.others, r)
			}
		}
	}
	if len(own[0]) == 0 && len(own[1]) == 0 {
		return p, nil
	}
	if len(own[0]) != 1 || !slices.Equal(own[0], own[1]) {
		return p, fmt.Errorf("user %s must have one and the same range in %s and %s", subIDUser, subUID, subGID)
	}
	p.whole, p.others = own[0][0], nil
	if p.whole.First < blockLength || p.whole.First%blockLength != 0 || p.whole.Length%blockLength != 0 {
		return p, fmt.Errorf("the range of user %s in %s must begin at a multiple of %d, which is not zero, and have a length that is "+
			"one: it is %s", subIDUser, subUID, blockLength, p.whole)
	}
	return p, nil
}

func rangeOf(e user.SubID) (pod.IDRange, bool) {
	if e.SubID < 0 || e.Count <= 0 || e.SubID > math.MaxUint32 {
		return pod.IDRange{}, false
	}
	return pod.IDRange{First: uint32(e.SubID), Length: uint32(min(e.Count, math.MaxUint32-e.SubID+1, math.MaxUint32))}, true //nolint:gosec // bounded above
}

// free returns the lowest range that nobody has.
func (p pool) free(taken func(pod.IDRange) bool) (pod.IDRange, bool) {
	end := uint64(p.whole.First) + uint64(p.whole.Length)
	for first := uint64(p.whole.First); first+blockLength <= end; first += blockLength {
		r := pod.IDRange{First: uint32(first), Length: blockLength} //nolint:gosec // below the end of a range
		if !slices.ContainsFunc(p.others, r.Overlaps) && !taken(r) {
			return r, true
		}
	}
	return pod.IDRange{}, false
}
