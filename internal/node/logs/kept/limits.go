package kept

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"time"
)

// logsMax limits the number of kept logs, whatever their size, because a request for the history reads all descriptions.
const logsMax = 20_000

// Limits are the limits of the kept logs. The zero value keeps none.
type Limits struct {
	MaxAge   time.Duration
	MaxBytes int64
}

// entry is what the name of a log's directory says.
type entry struct {
	workload string
	keptAt   time.Time
	bytes    int64
}

func (e entry) name() string {
	return fmt.Sprintf("%s_%d_%d", e.workload, e.keptAt.UnixNano(), e.bytes)
}

var entryName = regexp.MustCompile(`^(.+)_(\d{1,19})_(\d{1,14})$`)

func parseEntry(name string) (e entry, ok bool) {
	parts := entryName.FindStringSubmatch(name)
	if parts == nil {
		return e, false
	}
	nanoseconds, _ := strconv.ParseInt(parts[2], 10, 64) // the comparison below finds an overflow
	bytes, _ := strconv.ParseInt(parts[3], 10, 64)
	e = entry{workload: parts[1], keptAt: time.Unix(0, nanoseconds), bytes: bytes}
	return e, e.name() == name
}

// excess returns the logs to remove: first the logs that have expired or could never fit, and then the oldest log of the workload
// that uses the most space, until the others fit. A noisy workload thus displaces only its own logs.
func (l Limits) excess(all []entry, now time.Time) (excess []entry) {
	slices.SortFunc(all, func(a, b entry) int { return a.keptAt.Compare(b.keptAt) })
	logsOf, bytesOf := map[string][]entry{}, map[string]int64{}
	var total int64
	for _, e := range all {
		if now.Sub(e.keptAt) >= l.MaxAge || e.bytes > l.MaxBytes {
			excess = append(excess, e)
			continue
		}
		logsOf[e.workload] = append(logsOf[e.workload], e)
		bytesOf[e.workload] += e.bytes
		total += e.bytes
	}
	workloads := slices.Sorted(maps.Keys(logsOf))
	for total > l.MaxBytes || len(all)-len(excess) > logsMax {
		largest := slices.MaxFunc(workloads, func(a, b string) int {
			return cmp.Or(cmp.Compare(bytesOf[a], bytesOf[b]), cmp.Compare(len(logsOf[a]), len(logsOf[b])))
		})
		oldest := logsOf[largest][0]
		excess, logsOf[largest] = append(excess, oldest), logsOf[largest][1:]
		bytesOf[largest] -= oldest.bytes
		total -= oldest.bytes
	}
	return excess
}
