package inspect

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/util/duration"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// followedTags returns the tags that one workload or SidecarSet follows.
func followedTags(ctx context.Context, c *client.Client, q target.Query) ([]agentapi.FollowedTag, error) {
	st, err := c.Status(ctx)
	return slices.DeleteFunc(st.FollowedTags, func(t agentapi.FollowedTag) bool {
		return manifests.NewRef(t.Kind, t.Namespace, t.Name) != manifests.NewRef(q.Kind, q.Key().Namespace, q.Key().Name)
	}), err
}

// printFollowedTags prints a line for each tag, with the running digests and the last check.
func printFollowedTags(w io.Writer, followed []agentapi.FollowedTag, now time.Time) {
	short := func(digest string) string { return fmt.Sprintf("%.19s", digest) }
	for _, t := range followed {
		var running []string
		for _, digest := range t.Running {
			running = append(running, short(digest))
		}
		text := fmt.Sprintf("%s %s: ", manifests.NewRef(t.Kind, t.Namespace, t.Name), t.Image)
		if len(running) > 0 {
			text += "runs " + strings.Join(running, " and ") + ", "
		}
		if t.LastCheck.IsZero() {
			text += "not checked yet"
		} else {
			text += "last check " + duration.HumanDuration(now.Sub(t.LastCheck)) + " ago"
		}
		if t.Found != "" && (len(t.Running) != 1 || t.Running[0] != t.Found) {
			text += ", found " + short(t.Found)
		}
		if t.Failed {
			text += ", which has failed here"
		}
		if t.NextCheck.After(now) {
			text += ", next in " + duration.HumanDuration(t.NextCheck.Sub(now))
		}
		cli.PrintField(w, "follows", printable.Line(cli.WithDetail(text, cmp.Or(t.Progress, t.Problem))))
	}
}
