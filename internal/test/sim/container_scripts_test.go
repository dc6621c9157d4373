package sim

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// runScript scripts one run of a container. A container's args list one step per start, and the last step repeats.
type runScript struct {
	forever     bool
	after       time.Duration
	code        int32
	ignoresStop bool
	// The delay between the stop signal and the exit, and the resulting exit code.
	stopDelay time.Duration
	stopCode  int32
}

// parseRunScript parses "5s:0" (exit after 5s with code 0) or "forever". Optional suffixes set the reaction to the stop
// signal: "!" ignores it, "~3s" exits after 3s, and "~3s=7" does so with code 7.
func parseRunScript(text string) runScript {
	s := runScript{stopCode: 143, stopDelay: 20 * time.Millisecond}
	head, stopDelay, ok := strings.Cut(text, "~")
	if ok {
		stopDelay, code, hasCode := strings.Cut(stopDelay, "=")
		s.stopDelay = mustDuration(stopDelay)
		if hasCode {
			s.stopCode = mustCode(code)
		}
	}
	head, s.ignoresStop = strings.CutSuffix(head, "!")
	if head == "forever" {
		s.forever = true
		return s
	}
	after, code, _ := strings.Cut(head, ":")
	s.after, s.code = mustDuration(after), mustCode(code)
	return s
}

func mustDuration(text string) time.Duration {
	d, err := time.ParseDuration(text)
	if err != nil {
		panic(fmt.Sprintf("invalid duration in a container script: %v", err))
	}
	return d
}

func mustCode(text string) int32 {
	n, err := strconv.ParseInt(text, 10, 32)
	if err != nil {
		panic(fmt.Sprintf("invalid exit code in a container script: %v", err))
	}
	return int32(n)
}

// runScriptFor returns what the n-th run of a container does.
func runScriptFor(c *corev1.Container, n int) runScript {
	if len(c.Args) == 0 {
		return parseRunScript("forever") // the entrypoint of a hot upgrade's placeholder image
	}
	return parseRunScript(c.Args[min(n, len(c.Args)-1)])
}

// failIfBroken keeps a container unready if its image name starts with "unready" or "crash". The latter also crashes.
func (w *simulation) failIfBroken(c *container) {
	if neverReady(c.Image) {
		c.healthyAt = never
	}
	if strings.HasPrefix(c.Image, "crash") {
		w.exitAfter(c, 4*time.Second)
	}
}

// exitAfter crashes a container after d, unless it exits earlier.
func (w *simulation) exitAfter(c *container, d time.Duration) {
	generation := c.generation
	w.after(d, func() {
		if c.generation == generation {
			c.run.selfExited = true
			w.node.exit(c, 1, "")
		}
	})
}
