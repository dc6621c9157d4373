package volumes

import (
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/pod"
)

// A hosts file has the lines that the kubelet would write, and then a block with the names of Services, so that those names also
// resolve while the agent is down. Earlier nodelet versions wrote the same markers, but omitted the first marker of an empty block.
const (
	servicesBegin = "# Services.\n"
	servicesEnd   = "# End of what nodelet keeps up to date. Lines below this one stay.\n"
)

// servicesBlock returns the block for a pod whose hosts file has ownLines. The block leaves out the names that ownLines define,
// because some resolvers return all matches. A pod that declares port 53, or does not ask for the cluster's DNS, gets no block: a DNS
// server in it would pass the names on to clients that cannot reach a cluster IP.
func servicesBlock(p *corev1.Pod, ownLines, services string) string {
	if p.Spec.DNSPolicy == corev1.DNSNone || p.Spec.DNSPolicy == corev1.DNSDefault {
		return ""
	}
	for c := range pod.Containers(&p.Spec) {
		if slices.ContainsFunc(c.Ports, func(port corev1.ContainerPort) bool { return port.ContainerPort == 53 || port.HostPort == 53 }) {
			return ""
		}
	}
	return servicesBegin + withoutNames(shuffleHosts(services, p.UID), namesIn(ownLines)) + servicesEnd
}

// withServicesReplaced returns a hosts file with a new block of Services. If a container has removed the markers, the file stays as
// it is.
func withServicesReplaced(file string, p *corev1.Pod, services string) string {
	before, after, found := strings.Cut(file, "\n"+servicesEnd)
	if !found {
		return file
	}
	before += "\n"
	if begin := strings.LastIndex(before, "\n"+servicesBegin); begin >= 0 {
		before = before[:begin+1]
	}
	return before + servicesBlock(p, before+after, services) + after
}

// namesIn returns the names that the lines of a hosts file define, in lower case.
func namesIn(lines string) sets.Set[string] {
	names := sets.New[string]()
	for line := range strings.Lines(strings.ToLower(lines)) {
		entry, _, _ := strings.Cut(line, "#")
		if fields := strings.Fields(entry); len(fields) > 1 {
			names.Insert(fields[1:]...)
		}
	}
	return names
}

// withoutNames removes names from the lines of Services, and drops each line that has no name left.
func withoutNames(services string, names sets.Set[string]) string {
	var out strings.Builder
	for line := range strings.Lines(services) {
		address, rest, _ := strings.Cut(line, "\t")
		if kept := slices.DeleteFunc(strings.Fields(rest), names.Has); len(kept) > 0 {
			out.WriteString(address + "\t" + strings.Join(kept, "\t") + "\n")
		}
	}
	return out.String()
}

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
