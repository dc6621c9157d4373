package pod

import (
	"regexp"
	"strings"
)

// wrappers match a part of an error chain that only names an operation. A part with a path stays, because it may be the cause.
var wrappers = regexp.MustCompile(`(^|: )(?:` + strings.Join([]string{
	`connection error: desc = "transport: Error while dialing`,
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
	{regexp.MustCompile(`dial \w+: lookup (\S+)(?: on \S+)?: (?:.*: )?`), "DNS lookup of $1 failed: "},
	{regexp.MustCompile(`dial \w+ (\S+): (?:connect: )?([^:;]+)`), "$2 ($1)"},
	{regexp.MustCompile(`^plugin type=("[^"]*") failed \(add\): (.*)`), "$2 (CNI plug-in $1)"},
	{regexp.MustCompile(`exec: ("[^"]*"): (?:stat \S+: )?(.*)`), "command $1: $2"},
	{regexp.MustCompile(`error mounting ("[^"]*") to rootfs at ("[^"]*"): .*: (.*)`), "$3 (mounting at $2, from $1)"},
}

// ShortenRuntimeMessage rewrites an error of containerd, runc or Go's network library so that it begins with the cause. Each of their
// layers puts its operation in front, and CRI passes on only the text. It must not be given the output of a container.
func ShortenRuntimeMessage(message string) string {
	message = strings.TrimSpace(message)
	for before := ""; message != before; {
		before, message = message, wrappers.ReplaceAllString(message, "$1")
	}
	for _, r := range rewrites {
		message = r.pattern.ReplaceAllString(message, r.to)
	}
	return message
}
