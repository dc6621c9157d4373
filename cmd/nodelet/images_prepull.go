package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/distribution/reference"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/images/local"
)

// shownImage is an image of the machine, or one that is to be pulled ahead and is
// not there: that has a name and nothing else.
type shownImage struct {
	local.Image `json:",inline"`

	// Prepull is what is known of an image of prepullImages.
	Prepull *agentapi.PrepullState `json:"prepull,omitempty"`
}

func (i *shownImage) absent() bool { return i.ID == "" }

// States of an image to be pulled ahead: that of one whose pull failed, and that
// of any while no agent tells it.
const (
	prepullFailed  = "failed"
	prepullUnknown = "unknown"
)

// prepulls returns the images that are to be pulled ahead: as the agent says, if
// it runs, else as the configuration has them.
func prepulls(ctx context.Context, cfg config.Configuration) []agentapi.PrepullState {
	var st agentapi.Status
	if err := newClient(cfg.RunDirectory).get(ctx, "/status", &st); err == nil && st.Problem == "" {
		return st.Prepull
	}
	var out []agentapi.PrepullState
	for _, name := range cfg.PrepullImages {
		out = append(out, agentapi.PrepullState{Image: name, State: prepullUnknown})
	}
	return out
}

// withPrepulls joins the images with what is known of those to be pulled ahead.
func withPrepulls(list []local.Image, states []agentapi.PrepullState) []shownImage {
	out := make([]shownImage, 0, len(list))
	for i := range list {
		out = append(out, shownImage{Image: list[i]})
	}
	for i := range states {
		full := states[i].Image
		if named, err := reference.ParseDockerRef(full); err == nil {
			full = named.String()
		}
		at := slices.IndexFunc(out, func(i shownImage) bool { return slices.Contains(i.Names, full) || slices.Contains(i.RepoDigests, full) })
		if at < 0 {
			absent := local.Image{Names: []string{full}, RepoDigests: []string{}, Archives: []string{}, UsedBy: []local.User{}}
			out = append(out, shownImage{absent, &states[i]})
			continue
		}
		if out[at].Prepull == nil || out[at].Prepull.State != prepullFailed { // one of several names may have failed
			out[at].Prepull = &states[i]
		}
	}
	return out
}

// prepulled is what the table says of an image that is here.
func prepulled(p *agentapi.PrepullState) string {
	if p != nil && p.State == prepullFailed {
		return prepullFailed
	}
	return yesNo(p != nil)
}

// printMissing says of what is to be pulled ahead why it is not here, or not as
// new as it should be.
func printMissing(w io.Writer, list []shownImage) error {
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
			line += fmt.Sprintf("; tried again in %s", max(0, time.Until(p.NextTry)).Round(time.Second))
		}
		if _, err := fmt.Fprintln(w, line); err != nil {
			return err
		}
	}
	return nil
}
