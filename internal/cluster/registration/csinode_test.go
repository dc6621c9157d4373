package registration

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"

	"nodelet.dev/nodelet/internal/apis/kubeclient"
	"nodelet.dev/nodelet/internal/node/volumes/csi"
	"nodelet.dev/nodelet/internal/telemetry/events"
	"nodelet.dev/nodelet/internal/test/fakeapi"
)

// csiFixture is a Controller with CSI drivers, and a fake API server.
type csiFixture struct {
	*testing.T
	api         *fakeapi.Server
	log         *events.Log
	description atomic.Pointer[Description]
	flush       chan chan<- error
	stop        func()
}

func withDrivers(t *testing.T, test func(r *csiFixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		t.Helper()
		r := &csiFixture{T: t, api: fakeapi.InMemory(t), log: events.NewLog("nodelet", "edge"), flush: make(chan chan<- error), stop: func() {}}
		r.restart()
		defer func() { r.stop(); time.Sleep(time.Minute) }()
		test(r)
	})
}

// restart starts a new Controller, which has no drivers yet.
func (r *csiFixture) restart() {
	r.stop()
	r.description.Store(newDescription(map[string]string{"site": "north"}))
	client, err := kubeclient.New(r.api.Config(), "nodelet/test")
	require.NoError(r, err)
	c := New(Options{
		Client: client, Events: r.log, Name: "edge", LeaseSeconds: 40, ReportPeriod: 5 * time.Minute, Flush: r.flush,
		Describe: func(context.Context) Description { return *r.description.Load() }, Observe: func(context.Context, *corev1.Node) {},
	})
	ctx, cancel := context.WithCancel(r.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = c.Run(ctx) })
	r.stop = func() { cancel(); running.Wait() }
	synctest.Wait()
}

func (r *csiFixture) change(f func(*Description)) error {
	next := *r.description.Load()
	f(&next)
	r.description.Store(&next)
	result := make(chan error, 1)
	r.flush <- result
	defer synctest.Wait()
	return <-result
}

func (r *csiFixture) register(drivers ...csi.DriverInfo) {
	require.NoError(r, r.change(func(d *Description) { d.Drivers = drivers }))
}

func (r *csiFixture) objects() (*corev1.Node, *storagev1.CSINode) {
	node, csiNode := &corev1.Node{Name: "edge"}, &storagev1.CSINode{Name: "edge"}
	r.api.Get(node)
	r.api.Get(csiNode)
	return node, csiNode
}

// requireIDs checks the driver node IDs in the Node's annotation and in the CSINode.
func (r *csiFixture) requireIDs(want string) {
	r.Helper()
	node, csiNode := r.objects()
	require.Equal(r, want, node.Annotations[nodeIDAnnotation])
	require.Equal(r, want, nodeIDs(csiNode.Spec.Drivers))
}

func (r *csiFixture) csiNodeRequests() int {
	return len(slices.DeleteFunc(r.api.Requests(), func(q fakeapi.Request) bool { return !strings.Contains(q.Path, "csinodes") }))
}

func diskDriver() csi.DriverInfo {
	return csi.DriverInfo{Name: "disks", NodeID: "i-1", MaxVolumes: 1 << 40, Topology: map[string]string{"disks/zone": "a", "site": "north"}}
}

func TestDriverIsPublishedAndRemoved(t *testing.T) {
	withDrivers(t, func(r *csiFixture) {
		time.Sleep(time.Hour)
		require.Zero(r, r.csiNodeRequests())

		r.register(diskDriver())
		r.requireIDs(`{"disks":"i-1"}`)
		node, csiNode := r.objects()
		require.Equal(r, "a", node.Labels["disks/zone"])
		require.True(r, ownedBy(csiNode, node))
		require.Equal(r, []string{"disks/zone", "site"}, csiNode.Spec.Drivers[0].TopologyKeys)
		require.EqualValues(r, 1<<31-1, *csiNode.Spec.Drivers[0].Allocatable.Count)

		r.api.DeleteNow(csiNode)
		time.Sleep(csiNodeMaxAge + updatePeriod)
		r.requireIDs(`{"disks":"i-1"}`)

		clearFault := r.api.Fail(fakeapi.Fault{Path: "csinodes", Code: http.StatusInternalServerError})
		r.register()
		time.Sleep(time.Minute)
		clearFault()
		time.Sleep(updatePeriod)
		r.requireIDs("")
		before := r.csiNodeRequests()
		time.Sleep(time.Hour)
		require.Equal(r, before, r.csiNodeRequests())
	})
}

func TestRestartKeepsDriversForGracePeriod(t *testing.T) {
	withDrivers(t, func(r *csiFixture) {
		files := csi.DriverInfo{Name: "files", NodeID: "edge"}
		r.register(diskDriver(), files, csi.DriverInfo{Name: "tapes", NodeID: "t"})
		r.restart()
		r.register(diskDriver(), files)
		r.register(diskDriver())
		r.requireIDs(`{"disks":"i-1","tapes":"t"}`)
		time.Sleep(driverGrace + updatePeriod)
		r.requireIDs(`{"disks":"i-1"}`)
	})
}

func TestRecreatedNodeGetsNewCSINode(t *testing.T) {
	withDrivers(t, func(r *csiFixture) {
		r.register(diskDriver())
		old, _ := r.objects()
		r.api.DeleteNow(old)
		r.api.Create(&corev1.Node{Name: "edge"})
		time.Sleep(2 * updatePeriod)
		r.requireIDs(`{"disks":"i-1"}`)
		node, csiNode := r.objects()
		require.True(r, ownedBy(csiNode, node))
		require.False(r, ownedBy(csiNode, old))
		require.Equal(r, "a", node.Labels["disks/zone"])
	})
}

func TestTopologyCollisionAffectsOneDriver(t *testing.T) {
	withDrivers(t, func(r *csiFixture) {
		r.register(diskDriver(), csi.DriverInfo{Name: "other", NodeID: "o", Topology: map[string]string{"disks/zone": "b"}})
		r.requireIDs(`{"disks":"i-1"}`)
		node, _ := r.objects()
		r.api.Update(node, func() { node.Labels["disks/zone"] = "c" })
		time.Sleep(time.Hour)
		r.requireIDs(`{"disks":"i-1"}`) // its volumes can still be attached
		node, _ = r.objects()
		require.Equal(r, "c", node.Labels["disks/zone"])
		require.True(r, slices.ContainsFunc(r.log.List(), func(e corev1.Event) bool {
			return e.Count == 1 && e.Message == `CSI driver other: topology "disks/zone"="b": it collides with the Node's label disks/zone=a`
		}))
	})
}

func TestVolumesInUseSurviveOtherUpdates(t *testing.T) {
	withDrivers(t, func(r *csiFixture) {
		inUse := []corev1.UniqueVolumeName{"a", "b"}
		require.NoError(r, r.change(func(d *Description) { d.Status.VolumesInUse = inUse }))
		node, _ := r.objects()
		r.api.Update(node, func() { node.Status.VolumesAttached = []corev1.AttachedVolume{{Name: "a"}} })
		require.NoError(r, r.change(func(d *Description) { d.Status.Images = nil }))
		node, _ = r.objects()
		require.Equal(r, inUse, node.Status.VolumesInUse)

		clearFault := r.api.Fail(fakeapi.Fault{Path: "status", Code: http.StatusInternalServerError})
		require.Error(r, r.change(func(d *Description) { d.Status.VolumesInUse = nil }))
		clearFault()
		time.Sleep(updatePeriod)
		node, _ = r.objects()
		require.Empty(r, node.Status.VolumesInUse)
		require.Len(r, node.Status.VolumesAttached, 1)
	})
}

func TestChangedEntryIsRemovedFirst(t *testing.T) {
	current := []storagev1.CSINodeDriver{{Name: "a", NodeID: "1"}, {Name: "b", NodeID: "1"}}
	desired := []storagev1.CSINodeDriver{{Name: "a", NodeID: "2"}, {Name: "b", NodeID: "1"}}
	keep := func(string) bool { return true }
	next, final := nextEntries(current, desired, keep)
	require.False(t, final)
	require.Equal(t, current[1:], next)
	next, final = nextEntries(next, desired, keep)
	require.True(t, final)
	require.ElementsMatch(t, desired, next)
}

func TestCheckDriver(t *testing.T) {
	node := &corev1.Node{Labels: map[string]string{"kubernetes.io/rack": "7"}}
	with := func(key, value string) csi.DriverInfo {
		return csi.DriverInfo{Name: "Disks.example.com", NodeID: "n", Topology: map[string]string{key: value}}
	}
	require.NoError(t, CheckDriver(with("kubernetes.io/rack", "7"), node))
	require.NoError(t, CheckDriver(with(corev1.LabelTopologyZone, "a"), node))
	require.NoError(t, CheckDriver(with("kubernetes.io/row", "1"), nil), "an administrator may have set it")
	for want, d := range map[string]csi.DriverInfo{
		"must be a domain name":    {Name: "a/b", NodeID: "n"},
		"node ID must have 1 to":   {Name: "a"},
		"collides":                 with("kubernetes.io/rack", "8"),
		"does not let a node set":  with("kubernetes.io/row", "1"),
		"a valid label must be an": with("zone", "a b"),
	} {
		require.ErrorContains(t, CheckDriver(d, node), want)
	}
}
