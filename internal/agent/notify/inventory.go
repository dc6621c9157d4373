package notify

import (
	"encoding/json"
	"slices"
	"time"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
)

// bodyBytesMax is the size below which an inventory keeps the whole body. It leaves room for the count of the omitted applications.
const bodyBytesMax = 32<<10 - 100

// addInventory adds as many applications as fit, beginning with those that need attention.
func (m *Message) addInventory(all *agentapi.Inventory) {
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
}

// isSameInventory ignores the time of the last fetch, which changes every minute.
func isSameInventory(a, b *agentapi.Inventory) bool {
	untimed := func(g *agentapi.GitState) (out agentapi.GitState) {
		if g != nil {
			out = *g
		}
		out.Fetched = time.Time{}
		return out
	}
	return untimed(a.Git) == untimed(b.Git) && slices.Equal(a.Applications, b.Applications)
}
