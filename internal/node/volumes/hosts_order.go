package volumes

import (
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/types"
)

// shuffleHosts reorders adjacent lines that have the same names, so that the clients of a headless Service do not all
// connect to its first pod. The UID is the seed, which keeps the file stable while the lines are unchanged.
func shuffleHosts(text string, uid types.UID) string {
	seed := fnv.New64a()
	_, _ = seed.Write([]byte(uid))
	random := rand.New(rand.NewPCG(seed.Sum64(), 0))
	lines := slices.Collect(strings.Lines(text))
	first, current := 0, ""
	for i, line := range lines {
		if _, names, _ := strings.Cut(line, "\t"); names != current {
			first, current = i, names
			continue
		}
		j := first + random.IntN(i-first+1)
		lines[i], lines[j] = lines[j], lines[i]
	}
	return strings.Join(lines, "")
}
