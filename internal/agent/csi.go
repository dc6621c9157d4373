package agent

import (
	"nodelet.dev/nodelet/internal/node/volumes"
	"nodelet.dev/nodelet/internal/node/volumes/csi"
)

// newCSI returns the node side of CSI, with the volumes that earlier agents recorded.
func newCSI(o shared, cluster csi.Cluster, accept func(csi.Registered) error, changed func()) *csi.Manager {
	return csi.New(csi.Options{
		Root: o.Started.RootDirectory, BootID: o.Facts.BootID, Cluster: cluster, Events: o.Events, SetGroup: volumes.SetGroup,
		Accept: accept, Changed: changed,
	})
}
