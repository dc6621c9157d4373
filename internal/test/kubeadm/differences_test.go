package kubeadm

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/stretchr/testify/require"
)

// acceptedDifferences match lines of the form "KEY: KUBELET => NODELET". The cluster guide lists them for users.
var acceptedDifferences = []struct{ pattern, reason string }{
	{` (labels|annotations) nodelet\.dev/\S+: none =>`, "nodelet recovers pods from its own labels and annotations"},
	{`^sandbox .*\.terminationGracePeriod: none =>`, "nodelet can stop a sandbox without its pod's spec"},
	{`^sandbox .*/config\.seen: <time> => none`, "the kubelet keeps this time for its own latency metrics"},
	{`\.container\.hash: [0-9a-f]+ => (v1-)?[0-9a-f]+$`, "the hash also differs between kubelets; OpenKruise needs the form of 1.30"},
	{`^sandbox (<host> port_mappings|<device> port_mappings 1) .* => none`, "runtimes ignore ports that need no forwarding"},
	{`supplemental_groups: \[2000 3000\] => \[3000 2000\]`, "the kernel sorts groups"},
	{ // The last two depend on the host's cgroups, so they cannot have their own entries.
		`(userns_options mode: 2|overhead: {}|memory_swap_limit_in_bytes: \S+|hugepage_limits \w+ page_size: \w+) => none`,
		"nodelet omits the runtime's defaults, and limits that the host has no controller for",
	},
	{`^file \S+>/plugins(/kubernetes.io~empty-dir\S*)?: .* => none`, "the kubelet's private markers of volumes that are set up"},
	{`^file \S+>/claim-marks\S*: none =>`, "nodelet's private markers of claims that are set up"},
	{`^file \S+<(device|host|static)>/volumes: .* => none`, "a pod without volumes needs no directory for them"},
	{`^file \S+/volumes/[^/]+: drwxr-xr-x 0:0 => drwxr-x--- 0:0`, "the parent has mode 0750 with both agents"},
	{`^file \S+/huge: drwxr-xr-x 0:0 => drwxrwxrwx 0:0`, "every emptyDir is writable for all users"},
	{`^(file|mount) \S+/pv-block/dev\S*: .* => none`, "nodelet does not hold a block volume open with a loop device"},
	{`^mount \S+/pv-local: .* shared .* => .* private `, "unmounting a local volume must not unmount a disk at its path"},
	{`^mount \S+(~configmap/config|subpaths/config/main/8): .* => tmpfs `, "ConfigMap volumes are in memory, like Secret volumes"},
	{
		`^file \S+~(configmap|secret|downward-api|projected)/\w+: drwxrw.rw. (0:0 => drwxr-xr-x 0:0|0:2000 => drwxr-sr-x 0:2000)$`,
		"containers mount these volumes read-only, so only root needs to write",
	},
}

// observations is what other programs can observe of an agent's pods: files, mounts, and the fields of requests and replies.
type observations map[string]string

// add flattens decoded JSON. List elements are keyed by their name if they have one, so their order is ignored.
func (s observations) add(key string, value any) {
	switch value := value.(type) {
	case map[string]any:
		if len(value) == 0 {
			s[key] = "{}"
		}
		for name, field := range value {
			s.add(key+" "+name, field)
		}
	case []any:
		for i, element := range value {
			object, ok := element.(map[string]any)
			if !ok {
				s[key] = fmt.Sprint(value)
				return
			}
			s.add(fmt.Sprint(key, " ", cmp.Or(object["name"], object["key"], object["container_path"], object["page_size"], any(i))), object)
		}
	default:
		s[key] = fmt.Sprint(value)
	}
}

// normalize replaces what differs between two runs of the same agent.
func (s observations) normalize(identifiers *strings.Replacer) observations {
	generated := map[string]*regexp.Regexp{
		"<time>":     regexp.MustCompile(`\d{4}(_\d\d){5}\.\d+|\d{4}-\d\d-\d\dT[\d:]{8}\.\d{9}(Z|[-+][\d:]{5})`),
		"<ip>":       regexp.MustCompile(`10\.244\.\d+\.\d+`),
		"/<loop>":    regexp.MustCompile(`/loop\d+`),
		"${1}<file>": regexp.MustCompile(`(>/containers/\w+/)[0-9a-f]+$`),
		"":           regexp.MustCompile(workspaceParent + `/[^/]+/[^/]+/root`),
	}
	replace := func(text string) string {
		text = identifiers.Replace(text)
		for placeholder, pattern := range generated {
			text = pattern.ReplaceAllString(text, placeholder)
		}
		return text
	}
	normalized := observations{}
	for key, value := range s {
		normalized[replace(key)] = cmp.Or(replace(value), `""`)
	}
	return normalized
}

func (s observations) String() string {
	var text strings.Builder
	for _, key := range slices.Sorted(maps.Keys(s)) {
		fmt.Fprintf(&text, "%s: %s\n", key, s[key])
	}
	return text.String()
}

// compareObservations fails for a difference that is not accepted, and for an accepted one that no longer occurs.
func (s *testCluster) compareObservations(kubelet, nodelet observations) {
	differences := observations{}
	for _, key := range slices.AppendSeq(slices.Collect(maps.Keys(kubelet)), maps.Keys(nodelet)) {
		if kubelet[key] != nodelet[key] {
			differences[key] = cmp.Or(kubelet[key], "none") + " => " + cmp.Or(nodelet[key], "none")
		}
	}
	for _, accepted := range acceptedDifferences {
		pattern, before := regexp.MustCompile(accepted.pattern), len(differences)
		maps.DeleteFunc(differences, func(key, values string) bool { return pattern.MatchString(key + ": " + values) })
		if len(differences) == before {
			s.Errorf("no difference matches %#q (%s); remove it from the test and the cluster guide", accepted.pattern, accepted.reason)
		}
	}
	if len(differences) > 0 {
		s.Errorf("the agents differ (kubelet => nodelet); fix nodelet, or add to acceptedDifferences:\n%s", differences)
	}
	if *logsDir != "" {
		require.NoError(s, os.MkdirAll(*logsDir, 0o755))
		for name, content := range map[string]observations{"kubelet": kubelet, "nodelet": nodelet, "diff": differences} {
			require.NoError(s, os.WriteFile(filepath.Join(*logsDir, "surface-"+name+".txt"), []byte(content.String()), 0o644))
		}
	}
}
