package status

import (
	"regexp"
	"strings"
)

// Messages in the API follow the kubelet and the runtime: each layer puts its operation in front, so the cause comes last. This file
// turns them around for people.

// wrappers match a part of an error chain that only names an operation. A part with a path stays, because it may be the cause.
var wrappers = regexp.MustCompile(`(^|: )(?:` + strings.Join([]string{
	`Back-off pulling image "[^"]*": \w+`,
	`Failed to pull image "[^"]*"|Error`,
	`cannot (?:start|run|update) [Pp]od \S+`,
	`cannot (?:configure|create|start|exec in) container \S+(?: of pod \S+)?`,
	`cannot create the sandbox of pod \S+|the network of the container runtime is not ready`,
	`connection error: desc = "transport: Error while dialing`,
	`cannot run (?:"[^"]*"|\[".*?"\])(?: in container \S+)?`,
	`rpc error: code = \w+ desc = (?:failed to [^:/"]+)?`,
	`failed to [^:/"]+(?:"[^"/][^"]*"[^:/"]*)?`,
	`OCI runtime \w+ failed|(?:\w+ )?(?:create|exec) failed|unable to start container process|error during container init`,
	`unable to retrieve OCI runtime error \([^)]*\)`,
	`(?:Get|Head|Post) "[^"]*"`,
}, "|") + `): `)

// rewrites apply in order, after the wrappers are gone.
var rewrites = []struct { //nolint:gochecknoglobals // compiled once, and never modified
	pattern *regexp.Regexp
	to      string
}{
	{regexp.MustCompile(`^(cannot [^:]*(?:"[^"]*")?)(?: of container \S+)? (?:of|for) pod [^\s:]+:`), "$1:"},
	{regexp.MustCompile(`dial \w+: lookup (\S+)(?: on \S+)?: (?:.*: )?`), "DNS lookup of $1 failed: "},
	{regexp.MustCompile(`dial \w+ (\S+): (?:connect: )?([^:;]+)`), "$2 ($1)"},
	{regexp.MustCompile(`registry unreachable: (check .* import|to use the local copy, .* in the pod): (.*)`), "$2; $1"},
	{regexp.MustCompile(`(not found: check .* in \S+): .*not found$`), "$1"},
	{regexp.MustCompile(`^(?s)cannot (?:pull|use|set up) ((?:image|volume) "[^"]*")(?: of container \S+)?: (?:it is )?(.*)`), "$2 ($1)"},
	{regexp.MustCompile(`^(spec\.\S+) refers to (.*), which does not exist(.*)`), "$2 does not exist$3 ($1)"},
	{regexp.MustCompile(`^spec\.\w*[cC]ontainers\[\d+\]\.(\S+)`), "$1"},
	{regexp.MustCompile(`^plugin type=("[^"]*") failed \(add\): (.*)`), "$2 (CNI plug-in $1)"},
	{regexp.MustCompile(`exec: ("[^"]*"): (?:stat \S+: )?(.*)`), "command $1: $2"},
	{regexp.MustCompile(`error mounting ("[^"]*") to rootfs at ("[^"]*"): .*: (.*)`), "$3 (mounting at $2, from $1)"},
}

// Cause rewrites the message of a failure so that it begins with the cause and the remedy. The image, the volume or the field comes
// last, and the pod's name and the IDs are left out. Any other text is returned as it is.
func Cause(message string) string {
	message, retry := cutRetryTime(message)
	lines := strings.Split(strings.TrimSpace(message), "\n") // joined errors
	for i, line := range lines {
		for before := ""; line != before; {
			before, line = line, wrappers.ReplaceAllString(line, "$1")
		}
		for _, r := range rewrites {
			line = r.pattern.ReplaceAllString(line, r.to)
		}
		lines[i] = line
	}
	return strings.Join(lines, "\n") + retry
}
