package node

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/distribution/reference"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/cmd/nodelet/internal/wrap"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/images/local"
)

// listedImage is a local image, or a prepull image that is still missing and has only a name.
type listedImage struct {
	local.Image `json:",inline"`

	// Prepull is set for images listed in prepullImages.
	Prepull *agentapi.PrepullState `json:"prepull,omitempty"`
}

func (i *listedImage) absent() bool { return i.ID == "" }

// Prepull states. The state is unknown while the agent is not running.
const (
	prepullFailed  = "failed"
	prepullUnknown = "unknown"
)

// prepulls returns the prepull states from the agent, or the configured images if the agent is not running.
func prepulls(ctx context.Context, c *client.Client, cfg config.Configuration) []agentapi.PrepullState {
	if st, err := c.Status(ctx); err == nil && st.Problem == "" {
		return st.Prepull
	}
	var out []agentapi.PrepullState
	for _, name := range cfg.PrepullImages {
		out = append(out, agentapi.PrepullState{Image: name, State: prepullUnknown})
	}
	return out
}

// withPrepulls joins the local images with their prepull states.
func withPrepulls(list []local.Image, states []agentapi.PrepullState) []listedImage {
	out := make([]listedImage, 0, len(list))
	for i := range list {
		out = append(out, listedImage{Image: list[i]})
	}
	for i := range states {
		full := states[i].Image
		if named, err := reference.ParseDockerRef(full); err == nil {
			full = named.String()
		}
		at := slices.IndexFunc(out, func(i listedImage) bool {
			return slices.Contains(i.Names, full) || slices.Contains(i.RepoDigests, full)
		})
		if at < 0 {
			absent := local.Image{Names: []string{full}, RepoDigests: []string{}, Archives: []string{}, UsedBy: []local.User{}}
			out = append(out, listedImage{absent, &states[i]})
			continue
		}
		if out[at].Prepull == nil || out[at].Prepull.State != prepullFailed { // one of several names may have failed
			out[at].Prepull = &states[i]
		}
	}
	return out
}

// prepulled returns the PREPULLED cell of a local image.
func prepulled(p *agentapi.PrepullState) string {
	if p != nil && p.State == prepullFailed {
		return prepullFailed
	}
	return yesNo(p != nil)
}

// printMissing prints why prepull images are missing or could not be refreshed.
func printMissing(w io.Writer, list []listedImage) error {
	first := true
	for i := range list {
		p := list[i].Prepull
		if p == nil || (!list[i].absent() && p.State != prepullFailed) {
			continue
		}
		if first {
			fmt.Fprintln(w)
		}
		first = false
		line := fmt.Sprintf("not prepulled: %s: %s", p.Image, cmp.Or(p.Message, p.State))
		if !p.NextTry.IsZero() {
			line += fmt.Sprintf("; retrying in %s", max(0, time.Until(p.NextTry)).Round(time.Second))
		}
		if _, err := fmt.Fprintln(w, wrap.Line("", "  ", line, cli.WidthOf(w))); err != nil {
			return err
		}
	}
	return nil
}
