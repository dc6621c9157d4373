package main

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"

	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/internal/apis/apps"
	releasestage "nodelet.dev/nodelet/internal/controller/release"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// installedHistories queries the agent at most once.
type installedHistories func() ([]apps.History, error)

func newInstalledHistories(ctx context.Context, c *client.Client) installedHistories {
	return sync.OnceValues(func() ([]apps.History, error) {
		ctx, cancel := context.WithTimeout(ctx, agentQueryTimeout)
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
		if h.RemovedAt.IsZero() && sameFile(h.Origin, path) {
			return h.Install
		}
	}
	return apps.Install{}
}

// releases is ApplyOptions.Releases.
func (histories installedHistories) releases() *manifests.Releases {
	return &manifests.Releases{HistoryOf: histories.historyOf, Digest: releasestage.ManifestDigest}
}

// historyOf also finds the history of a file that has been removed.
func (histories installedHistories) historyOf(path string) (*apps.History, error) {
	all, err := histories()
	if err != nil {
		return nil, err
	}
	for i, h := range all {
		if filepath.Base(h.Origin) == filepath.Base(path) && sameFile(filepath.Dir(h.Origin), filepath.Dir(path)) {
			return &all[i], nil
		}
	}
	return nil, fmt.Errorf("the agent has no history of %s", path)
}
