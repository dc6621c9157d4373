package agent

import (
	"context"
	"errors"
	"path/filepath"
	"sync"

	corev1 "k8s.io/api/core/v1"
	registerapi "k8s.io/kubelet/pkg/apis/pluginregistration/v1"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/cluster"
	"nodelet.dev/nodelet/internal/cluster/registration"
	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/node/plugins"
	"nodelet.dev/nodelet/internal/node/volumes"
	"nodelet.dev/nodelet/internal/node/volumes/csi"
)

// clusterCSI is the node side of CSI and its client of the API server. Both are nil on a standalone node.
type clusterCSI struct {
	manager *csi.Manager
	storage *cluster.Storage
}

func newClusterCSI(o commonDeps) clusterCSI {
	if !o.StartupConfig.JoinsCluster() {
		return clusterCSI{}
	}
	storage := cluster.NewStorage(o.NodeInfo.Name)
	return clusterCSI{storage: storage, manager: csi.New(csi.Options{
		Root: o.StartupConfig.RootDirectory, NodeName: o.NodeInfo.Name, BootID: o.NodeInfo.BootID, Cluster: storage, Events: o.Events,
		ApplyFSGroup: volumes.Ownership{Events: o.Events}.Apply,
		Accept:       func(d csi.DriverInfo) error { return registration.CheckDriver(d, storage.Node()) },
		Changed:      func() { host.Notify(o.NodeChanged) },
	})}
}

// forVolumes returns nil on a standalone node. An interface that held the nil manager would not be nil.
func (c clusterCSI) forVolumes() volumes.CSI {
	if c.manager == nil {
		return nil
	}
	return c.manager
}

// watchPlugins registers CSI drivers and device plug-ins until ctx is done.
func (c *components) watchPlugins(ctx context.Context) error {
	handlers := map[string]plugins.Handler{
		registerapi.CSIPlugin: c.csiHandler(),
		registerapi.DevicePlugin: func(ctx context.Context, p plugins.Plugin) (func(), error) {
			return c.Devices.Connect(ctx, p.Name, p.Endpoint, p.Versions)
		},
	}
	var watchers sync.WaitGroup
	watch := func(root string) {
		w := plugins.Watcher{Dir: filepath.Join(root, plugins.RegistryDir), Handlers: handlers, OnError: func(err error) {
			c.Events.Node(corev1.EventTypeWarning, "PluginRegistrationFailed", err.Error())
		}}
		watchers.Go(func() { w.Run(ctx) })
	}
	agentRoot, kubeletRoot := c.StartupConfig.RootDirectory, config.PluginRoot(c.StartupConfig.RootDirectory)
	if agentRoot == kubeletRoot || c.StartupConfig.JoinsCluster() { // CSI Helm charts use one root for the socket and the mounts
		watch(agentRoot)
	}
	if agentRoot != kubeletRoot && c.Devices.Serves(ctx) { // otherwise the drivers may be a running kubelet's, and exit if rejected
		watch(kubeletRoot)
	}
	watchers.Wait()
	return nil
}

// csiHandler counts the registrations of each endpoint, because two registrars can announce one driver during a rolling update.
func (c *components) csiHandler() plugins.Handler {
	var mu sync.Mutex
	registrars := map[[2]string]int{}
	return func(ctx context.Context, p plugins.Plugin) (func(), error) {
		if c.CSI.manager == nil {
			return nil, errors.New("CSI drivers need a cluster, and this node has no kubeconfig")
		}
		count := func(delta int) {
			mu.Lock()
			defer mu.Unlock()
			key := [2]string{p.Name, p.Endpoint}
			if registrars[key] += delta; registrars[key] == 0 {
				delete(registrars, key)
				c.CSI.manager.Deregister(p.Name, p.Endpoint)
			}
		}
		count(1)
		if err := c.CSI.manager.Register(ctx, p.Name, p.Endpoint, p.Versions); err != nil {
			count(-1)
			return nil, err
		}
		return func() { count(-1) }, nil
	}
}
