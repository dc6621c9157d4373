package agent

import (
	"context"

	"nodelet.dev/nodelet/internal/agent/introspection"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/source"
)

// podSource is one source of pods.
type podSource struct {
	introspection.Source
	run func(context.Context, chan<- objects.Set) error
	// reload applies a configuration and polls the source immediately.
	reload func(config.Configuration)
}

// newSources returns the configured sources. lastGood holds their last valid objects, by source name and origin.
func newSources(c config.Configuration, lastGood map[string]map[string][]objects.Object) []podSource {
	var list []podSource
	if c.StaticPodPath != "" {
		f := &source.File{
			Path: c.StaticPodPath, ScanPeriod: c.FileCheckFrequency.Duration, LastGood: lastGood[objects.FileSource], PodAPIAccess: c.PodAPIAccess,
		}
		list = append(list, podSource{
			Source: introspection.Source{Name: objects.FileSource, Origin: c.StaticPodPath, Problems: f.Problems, Sync: f.Sync}, run: f.Run,
			reload: func(c config.Configuration) { f.Rescan(c.FileCheckFrequency.Duration) },
		})
	}
	if c.StaticPodURL != "" {
		h := &source.HTTP{
			URL: c.StaticPodURL, Header: c.StaticPodURLHeader, Period: c.HTTPCheckFrequency.Duration,
			LastGood: lastGood[source.HTTPName], PodAPIAccess: c.PodAPIAccess,
		}
		list = append(list, podSource{
			Source: introspection.Source{Name: source.HTTPName, Origin: printable.URL(c.StaticPodURL), Problems: h.Problems}, run: h.Run,
			reload: func(c config.Configuration) { h.Fetch(c.StaticPodURLHeader, c.HTTPCheckFrequency.Duration) },
		})
	}
	return list
}
