package notify

import (
	"encoding/json"
	"slices"
	"time"

	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
)

// bodyBytesMax is the size below which an inventory keeps the whole body. It leaves room for the count of the omitted applications.
const bodyBytesMax = 32<<10 - 100

// withInventory adds as many applications as fit, beginning with those that need attention. all is nil for a notification.
func (m Message) withInventory(all *agentapi.Inventory) Message {
	if all == nil {
		return m
	}
	m.Inventory = &agentapi.Inventory{Version: all.Version, Applications: []agentapi.ApplicationState{}}
	if g := all.Git; g != nil {
		m.Inventory.Git = &agentapi.GitState{Ref: inert(g.Ref, fieldBytesMax), Commit: g.Commit, Fetched: g.Fetched}
	}
	var unwell, well []agentapi.ApplicationState
	for _, app := range all.Applications {
		app.Name, app.ETag = inert(app.Name, fieldBytesMax), inert(app.ETag, fieldBytesMax)
		if app.Outcome == apps.RolloutComplete && !app.Rejected {
			well = append(well, app)
		} else {
			unwell = append(unwell, app)
		}
	}
	body, _ := m.encode() // post reports the error
	size := len(body)
	for _, app := range slices.Concat(unwell, well) {
		text, _ := json.Marshal(app) //nolint:errchkjson // likewise
		if size += len(text) + len(","); size > bodyBytesMax {
			m.Inventory.Omitted++
		} else {
			m.Inventory.Applications = append(m.Inventory.Applications, app)
		}
	}
	return m
}

// hasChanged ignores the time of the last fetch, which changes every minute. sent is nil until an inventory has been sent.
func hasChanged(sent, now *agentapi.Inventory) bool {
	untimed := func(g *agentapi.GitState) agentapi.GitState {
		out := ptr.Deref(g, agentapi.GitState{})
		out.Fetched = time.Time{}
		return out
	}
	return sent != nil && (untimed(sent.Git) != untimed(now.Git) || !slices.Equal(sent.Applications, now.Applications))
}
