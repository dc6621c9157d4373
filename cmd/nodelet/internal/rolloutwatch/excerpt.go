package rolloutwatch

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host/printable"
)

// Limits of the log excerpt of a failed rollout.
const (
	excerptLines     = 20
	excerptLineRunes = 500
	excerptReadBytes = 1 << 20
	excerptPeriod    = time.Second
)

// PrintStoredExcerpt writes a paragraph if a failure has log lines.
func PrintStoredExcerpt(w io.Writer, f *apps.RevisionFailure) {
	if text := StoredExcerpt(f); text != "" {
		fmt.Fprintln(w, text)
	}
}

// readLog returns the last log lines of a container, if there are any. Errors are expected: the container
// may not have started, or be gone.
func readLog(ctx context.Context, c *client.Client, p agentapi.RolloutPod) []string {
	body, err := c.Logs(ctx, agentapi.LogRequest{
		Namespace: p.Namespace, Pod: p.Name, Container: p.Container, Options: corev1.PodLogOptions{TailLines: new(int64(excerptLines))},
	})
	if err != nil {
		return nil
	}
	log, err := io.ReadAll(io.LimitReader(body, excerptReadBytes))
	if errors.Join(err, body.Close()) != nil || len(log) == 0 {
		return nil
	}
	return strings.Split(strings.TrimSuffix(string(log), "\n"), "\n")
}

// StoredExcerpt returns the log lines that the agent has stored with a failure, or "". f may be nil.
func StoredExcerpt(f *apps.RevisionFailure) string {
	if f == nil {
		return ""
	}
	return formatExcerpt(f.Container, f.Log)
}

// formatExcerpt returns bounded, printable log lines below a heading, or "" if there are none. Each line starts with a newline.
func formatExcerpt(container string, lines []string) string {
	if len(lines) == 0 {
		return ""
	}
	var out strings.Builder
	fmt.Fprintf(&out, "\nLast log lines of container %s:", container)
	for _, line := range boundLog(lines) {
		out.WriteString("\n  " + printable.Line(line))
	}
	return out.String()
}

// boundLog returns at most the last excerptLines, each of a limited length and without tabs.
func boundLog(lines []string) (out []string) {
	for _, line := range lines[max(0, len(lines)-excerptLines):] {
		if short := fmt.Sprintf("%.*s", excerptLineRunes, line); short != line {
			line = short + "..."
		}
		out = append(out, strings.ReplaceAll(strings.TrimSuffix(line, "\r"), "\t", "    "))
	}
	return out
}

// ReadHookLog returns the last log lines of a failed hook. The agent does not store them, because the hook's pod stays. v may be nil.
func ReadHookLog(ctx context.Context, c *client.Client, v *apps.Verdict) []string {
	if v == nil || v.HookPod == "" {
		return nil
	}
	return readLog(ctx, c, agentapi.RolloutPod{Namespace: v.Hook.Namespace, Name: v.HookPod, Container: v.HookContainer})
}
