package applycheck

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"

	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host"
)

// installedHistories queries the agent at most once.
type installedHistories func() ([]apps.History, error)

func newInstalledHistories(ctx context.Context, c *client.Client) installedHistories {
	return sync.OnceValues(func() ([]apps.History, error) {
		ctx, cancel := context.WithTimeout(ctx, client.QueryTimeout)
		defer cancel()
		list, err := c.Releases(ctx)
		return list.Items, err
	})
}

// installOf is ApplyOptions.InstallOf. Without an agent, every install counts as having succeeded, because repeating a hook can
// destroy data.
func (histories installedHistories) installOf(path string) apps.Install {
	all, _ := histories()
	for _, h := range all {
		if h.RemovedAt.IsZero() && host.SameFile(h.Origin, path) {
			return h.Install
		}
	}
	return apps.Install{}
}

// historyOf also finds the history of a file that has been removed.
func (histories installedHistories) historyOf(path string) (*apps.History, error) {
	all, err := histories()
	if err != nil {
		return nil, err
	}
	for i, h := range all {
		if filepath.Base(h.Origin) == filepath.Base(path) && host.SameFile(filepath.Dir(h.Origin), filepath.Dir(path)) {
			return &all[i], nil
		}
	}
	return nil, fmt.Errorf("the agent has no history of %s", path)
}
