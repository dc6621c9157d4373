package registration

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/rest"

	"nodelet.dev/nodelet/internal/apis/kubeclient"
	"nodelet.dev/nodelet/internal/telemetry/events"
)

// cluster is a running Controller and a fake API server under synctest.
type cluster struct {
	*testing.T
	*apiServer
	controller  *Controller
	log         *events.Log
	description atomic.Pointer[Description]
	observed    atomic.Pointer[corev1.Node]
	changed     chan struct{}
}

// newDescription returns a node with some labels that is ready unless there are problems.
func newDescription(labels map[string]string, problems ...string) *Description {
	return &Description{Labels: labels, Status: corev1.NodeStatus{
		Capacity:    corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("4"), "hugepages-2Mi": resource.MustParse("64Mi")},
		Allocatable: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("3500m"), "hugepages-2Mi": resource.MustParse("64Mi")},
		Conditions:  conditions(nil, problems),
		Addresses: []corev1.NodeAddress{
			{Type: corev1.NodeInternalIP, Address: "10.0.0.1"},
			{Type: corev1.NodeInternalIP, Address: "fd00::1"},
			{Type: corev1.NodeHostName, Address: "edge"},
		},
		Images:   []corev1.ContainerImage{{Names: []string{"app:1"}, SizeBytes: 7}},
		Features: &corev1.NodeFeatures{SupplementalGroupsPolicy: new(bool)},
	}}
}

// inCluster calls prepare, starts the Controller and runs the test.
func inCluster(t *testing.T, prepare func(c *cluster), test func(c *cluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		t.Helper()
		c := &cluster{T: t, apiServer: newAPIServer(t), log: events.NewLog("nodelet", "edge"), changed: make(chan struct{})}
		c.description.Store(newDescription(map[string]string{"site": "north"}))
		client, err := kubeclient.New(&rest.Config{Host: "http://api", Transport: c.apiServer}, "nodelet/test")
		require.NoError(t, err)
		c.controller = New(Options{
			Client: client, Events: c.log, Name: "edge", ProviderID: "metal://7", LeaseSeconds: 40, ReportPeriod: 5 * time.Minute,
			Taints:   []corev1.Taint{{Key: "edge", Effect: corev1.TaintEffectNoSchedule}},
			Describe: func(context.Context) Description { return *c.description.Load() },
			Observe:  func(_ context.Context, node *corev1.Node) { c.observed.Store(node) }, Changed: c.changed,
		})
		if prepare != nil {
			prepare(c)
		}
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- c.controller.Run(ctx) }()
		synctest.Wait()
		test(c)
		cancel()
		require.NoError(t, <-ended)
	})
}

// reasons returns the reasons of the events, each with how often it was recorded.
func (c *cluster) reasons() map[string]int {
	out := map[string]int{}
	for _, e := range c.log.List() {
		out[e.Reason] += int(e.Count)
	}
	return out
}

// message returns the text of the only event with a reason.
func (c *cluster) message(reason string) string {
	c.Helper()
	var found []string
	for _, e := range c.log.List() {
		if e.Reason == reason {
			found = append(found, e.Message)
		}
	}
	require.Len(c, found, 1, reason)
	return found[0]
}

func condition(t *testing.T, node *corev1.Node, kind corev1.NodeConditionType) corev1.NodeCondition {
	t.Helper()
	for _, c := range node.Status.Conditions {
		if c.Type == kind {
			return c
		}
	}
	require.Fail(t, "no such condition", kind)
	return corev1.NodeCondition{}
}

// TestNewNode checks that one request registers the Node, after which only the Lease is renewed until a report is due.
func TestNewNode(t *testing.T) {
	inCluster(t, nil, func(c *cluster) {
		began := time.Now()
		node, lease := c.snapshot()
		require.Equal(c, "north", node.Labels["site"])
		require.Equal(c, "edge", node.Labels[corev1.LabelHostname])
		require.Equal(c, "linux", node.Labels[corev1.LabelOSStable])
		require.Equal(c, "true", node.Annotations[attachDetachAnnotation])
		require.Equal(c, "metal://7", node.Spec.ProviderID)
		require.Len(c, node.Spec.Taints, 1)
		require.Len(c, node.Status.Addresses, 3)
		ready := condition(c.T, node, corev1.NodeReady)
		require.Equal(c, corev1.ConditionTrue, ready.Status)
		require.True(c, ready.LastHeartbeatTime.Time.Equal(began))
		require.True(c, ready.LastTransitionTime.Time.Equal(began))
		require.Equal(c, node.UID, c.controller.Node().UID)

		require.Equal(c, "edge", *lease.Spec.HolderIdentity)
		require.Equal(c, int32(40), *lease.Spec.LeaseDurationSeconds)
		require.Equal(c, []metav1.OwnerReference{{APIVersion: "v1", Kind: "Node", Name: "edge", UID: node.UID}}, lease.OwnerReferences)
		require.Equal(c, map[string]int{getNode: 1, createNode: 1, getLease: 1, createLease: 1}, c.takeCounts())

		time.Sleep(4*time.Minute + 55*time.Second)
		require.Equal(c, map[string]int{getNode: 29, updateLease: 29}, c.takeCounts())
		_, lease = c.snapshot()
		require.Equal(c, began.Add(290*time.Second).UTC(), lease.Spec.RenewTime.UTC())

		time.Sleep(time.Minute)
		require.Equal(c, 1, c.takeCounts()[patchStatus])
		node, _ = c.snapshot()
		ready = condition(c.T, node, corev1.NodeReady)
		require.Greater(c, ready.LastHeartbeatTime.Sub(began), 4*time.Minute)
		require.True(c, ready.LastTransitionTime.Time.Equal(began))
		require.Equal(c, map[string]int{"NodeReady": 1}, c.reasons())
	})
}

// TestExistingNode checks that the fields of other clients are preserved.
func TestExistingNode(t *testing.T) {
	earlier := metav1.NewTime(time.Date(1999, 1, 1, 0, 0, 0, 0, time.UTC))
	inCluster(t, func(c *cluster) {
		c.change(func() {
			c.node = &corev1.Node{
				Name: "edge", Labels: map[string]string{"site": "south", "rack": "4"},
				Spec: corev1.NodeSpec{ProviderID: "metal://1"},
				Status: corev1.NodeStatus{
					Capacity:        corev1.ResourceList{"example.com/dongle": resource.MustParse("3"), "hugepages-1Gi": resource.MustParse("1Gi")},
					VolumesAttached: []corev1.AttachedVolume{{Name: "disk"}},
					Conditions: []corev1.NodeCondition{
						{Type: corev1.NodeNetworkUnavailable, Status: corev1.ConditionFalse, Reason: "RouteCreated", LastHeartbeatTime: earlier, LastTransitionTime: earlier},
						{Type: corev1.NodeReady, Status: corev1.ConditionUnknown, Reason: "NodeStatusUnknown", LastHeartbeatTime: earlier, LastTransitionTime: earlier},
						{Type: corev1.NodeDiskPressure, Status: corev1.ConditionFalse, LastHeartbeatTime: earlier, LastTransitionTime: earlier},
					},
				},
			}
		})
	}, func(c *cluster) {
		node, _ := c.snapshot()
		require.Equal(c, "north", node.Labels["site"])
		require.Equal(c, "4", node.Labels["rack"])
		require.Equal(c, "true", node.Annotations[attachDetachAnnotation])
		require.Equal(c, "metal://1", node.Spec.ProviderID)
		require.Empty(c, node.Spec.Taints, "a node cannot change its taints after registration")
		require.Len(c, node.Status.VolumesAttached, 1)
		require.Len(c, node.Status.Capacity, 3, "extended resources are kept, and stale huge pages removed: %v", node.Status.Capacity)
		require.True(c, node.Status.Allocatable["example.com/dongle"].Equal(resource.MustParse("3")))
		require.Len(c, node.Status.Conditions, 5)
		network := condition(c.T, node, corev1.NodeNetworkUnavailable)
		require.Equal(c, "RouteCreated", network.Reason)
		require.True(c, network.LastHeartbeatTime.Equal(&earlier))
		disk := condition(c.T, node, corev1.NodeDiskPressure)
		require.True(c, disk.LastTransitionTime.Equal(&earlier))
		require.False(c, disk.LastHeartbeatTime.Equal(&earlier))
		require.False(c, condition(c.T, node, corev1.NodeReady).LastTransitionTime.Time.Equal(earlier.Time))
		require.Equal(c, 1, c.reasons()["NodeReady"])
	})
}

// TestChanges checks that removed values are deleted, and that Changed triggers an immediate update.
func TestChanges(t *testing.T) {
	inCluster(t, nil, func(c *cluster) {
		updated := newDescription(nil, "node is shutting down")
		updated.Status.Addresses = []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: "10.0.0.2"}, {Type: corev1.NodeHostName, Address: "edge"}}
		updated.Status.Images, updated.Status.Features = nil, nil
		delete(updated.Status.Capacity, "hugepages-2Mi")
		c.change(func() { c.node.Labels["rack"] = "4" })
		c.description.Store(updated)
		time.Sleep(time.Second)
		before := time.Now()
		c.changed <- struct{}{}
		synctest.Wait()
		node, _ := c.snapshot()
		require.Equal(c, updated.Status.Addresses, node.Status.Addresses)
		require.Empty(c, node.Status.Images)
		require.Nil(c, node.Status.Features)
		require.Len(c, node.Status.Capacity, 1)
		require.NotContains(c, node.Labels, "site")
		require.Equal(c, "4", node.Labels["rack"])
		ready := condition(c.T, node, corev1.NodeReady)
		require.Equal(c, corev1.ConditionFalse, ready.Status)
		require.True(c, ready.LastTransitionTime.Time.Equal(before))
		require.Equal(c, "Node edge is not ready: node is shutting down", c.message("NodeNotReady"))
		c.takeCounts()

		c.description.Store(newDescription(nil))
		time.Sleep(updatePeriod + time.Second)
		node, _ = c.snapshot()
		require.Equal(c, newDescription(nil).Status.Addresses, node.Status.Addresses)
		require.Len(c, node.Status.Images, 1)
		require.Equal(c, 1, c.takeCounts()[patchStatus])
	})
}

// TestStart checks that a starting node is polled more often.
func TestStart(t *testing.T) {
	inCluster(t, func(c *cluster) { c.description.Store(newDescription(nil, "the network is not ready")) }, func(c *cluster) {
		time.Sleep(20 * time.Second)
		c.description.Store(newDescription(nil))
		time.Sleep(time.Second)
		node, _ := c.snapshot()
		require.Equal(c, corev1.ConditionTrue, condition(c.T, node, corev1.NodeReady).Status)
		require.Equal(c, 1, c.takeCounts()[patchStatus])
	})
	inCluster(t, func(c *cluster) { c.description.Store(newDescription(nil, "the network is not ready")) }, func(c *cluster) {
		time.Sleep(startupPeriod + updatePeriod)
		c.takeCounts()
		time.Sleep(time.Minute)
		require.Equal(c, 6, c.takeCounts()[getNode], "polling slows down after the startup period")
	})
}

// TestConflict checks that a Lease conflict is retried without an event.
func TestConflict(t *testing.T) {
	inCluster(t, nil, func(c *cluster) {
		time.Sleep(time.Second)
		c.takeCounts()
		c.change(func() { c.lease.Labels = map[string]string{"seen": "yes"} })
		time.Sleep(updatePeriod)
		_, lease := c.snapshot()
		require.Equal(c, "yes", lease.Labels["seen"])
		require.Less(c, time.Since(lease.Spec.RenewTime.Time), 2*time.Second)
		require.Equal(c, map[string]int{getNode: 1, getLease: 1, updateLease: 2}, c.takeCounts())
		require.Equal(c, map[string]int{"NodeReady": 1}, c.reasons())
	})
}

// TestFaults checks that the node recovers promptly from each fault, and reports its cause once.
func TestFaults(t *testing.T) {
	nodes := schema.GroupResource{Resource: "nodes"}
	for name, test := range map[string]struct {
		fault       func(call string, r *http.Request) error
		wantMessage string
	}{
		"refused":        {func(string, *http.Request) error { return errors.New("connection refused") }, `: Get "http://api/api/v1/nodes/edge": connection refused; check the network and the API server at http://api`},
		"internal error": {func(string, *http.Request) error { return apierrors.NewInternalError(errors.New("no leader")) }, ": Internal error occurred: no leader"},
		"timeout": {func(_ string, r *http.Request) error {
			<-r.Context().Done()
			return r.Context().Err()
		}, `: Get "http://api/api/v1/nodes/edge": context deadline exceeded; check the network and the API server at http://api`},
		"forbidden": {func(string, *http.Request) error {
			return apierrors.NewForbidden(nodes, "edge", errors.New(`node "core" cannot read "edge"`))
		}, `: nodes "edge" is forbidden: node "core" cannot read "edge"; the kubeconfig may be that of another node: this one needs user system:node:edge in group system:nodes`},
		"expired":  {func(string, *http.Request) error { return apierrors.NewUnauthorized("Unauthorized") }, ": Unauthorized; the credentials in the kubeconfig have expired, or belong to another cluster"},
		"conflict": {func(string, *http.Request) error { return apierrors.NewConflict(nodes, "edge", errors.New("changed")) }, `: Operation cannot be fulfilled on nodes "edge": changed`},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, func(c *cluster) { c.injectFault(time.Minute, test.fault) }, func(c *cluster) {
				time.Sleep(time.Minute)
				require.Less(c, c.takeCounts()[getNode], 20)
				require.Equal(c, "Cannot update the status of Node edge"+test.wantMessage, c.message("NodeStatusUpdateFailed"))
				require.Equal(c, 1, c.reasons()["NodeStatusUpdateFailed"])
				time.Sleep(20 * time.Second)
				node, lease := c.snapshot()
				require.NotNil(c, node)
				require.NotNil(c, lease)

				c.injectFault(time.Minute, test.fault)
				time.Sleep(time.Minute)
				require.Equal(c, 2, c.reasons()["NodeStatusUpdateFailed"])
				require.Equal(c, 1, c.reasons()["NodeLeaseRenewalFailed"])
				time.Sleep(20 * time.Second)
				_, lease = c.snapshot()
				require.Less(c, time.Since(lease.Spec.RenewTime.Time), 20*time.Second)
			})
		})
	}
}

// TestLabelsForbidden: labels that cannot be changed do not keep the node from being ready.
func TestLabelsForbidden(t *testing.T) {
	inCluster(t, func(c *cluster) {
		c.change(func() { c.node = &corev1.Node{Name: "edge"} })
		c.injectFault(time.Minute, func(call string, _ *http.Request) error {
			if call == patchNode {
				return apierrors.NewForbidden(schema.GroupResource{Resource: "nodes"}, "edge", errors.New("is not allowed to modify labels: site"))
			}
			return nil
		})
	}, func(c *cluster) {
		time.Sleep(30 * time.Second)
		node, _ := c.snapshot()
		require.Equal(c, corev1.ConditionTrue, condition(c.T, node, corev1.NodeReady).Status)
		require.Contains(c, c.message("NodeLabelsUpdateFailed"), "Cannot update the labels of Node edge: ")
		require.Equal(c, 1, c.reasons()["NodeLabelsUpdateFailed"])
		time.Sleep(time.Minute)
		node, _ = c.snapshot()
		require.Equal(c, "north", node.Labels["site"])
	})
}

// TestReservedLabels checks that labels forbidden by NodeRestriction are omitted, because the API server would reject
// the Node.
func TestReservedLabels(t *testing.T) {
	inCluster(t, func(c *cluster) {
		c.description.Store(newDescription(map[string]string{
			"site": "north", "node.kubernetes.io/instance-type": "pi", "topology.kubernetes.io/zone": "a", "node-role.kubernetes.io/worker": "",
			"node-restriction.kubernetes.io/team": "red", "cluster.k8s.io/x": "y", "notkubernetes.io/x": "y", "kubernetes.io": "z",
		}))
	}, func(c *cluster) {
		time.Sleep(time.Minute)
		node, _ := c.snapshot()
		require.Len(c, node.Labels, 10)
		require.Equal(c, "pi", node.Labels["node.kubernetes.io/instance-type"])
		require.Equal(c, "y", node.Labels["notkubernetes.io/x"])
		require.Equal(c, 1, c.reasons()["NodeLabelsNotAllowed"])
		require.Contains(c, c.message("NodeLabelsNotAllowed"),
			"kubectl label node edge cluster.k8s.io/x=y node-restriction.kubernetes.io/team=red node-role.kubernetes.io/worker=")
	})
}

// TestShutdown checks that Run returns even if the runtime and the API server hang.
func TestShutdown(t *testing.T) {
	hang := func(_ string, r *http.Request) error {
		<-r.Context().Done()
		return r.Context().Err()
	}
	inCluster(t, func(c *cluster) { c.injectFault(time.Hour, hang) }, func(*cluster) {})
	inCluster(t, nil, func(c *cluster) {
		c.injectFault(time.Hour, hang)
		time.Sleep(12 * time.Second)
	})
	inCluster(t, func(c *cluster) {
		c.controller.o.Describe = func(ctx context.Context) Description {
			<-ctx.Done()
			return *newDescription(nil, "the runtime does not answer")
		}
	}, func(c *cluster) {
		time.Sleep(time.Minute)
		require.Contains(c, c.message("NodeNotReady"), "the runtime does not answer")
	})
}

// TestForeignLabelValue checks that a label which another client changed is not removed.
func TestForeignLabelValue(t *testing.T) {
	node := &corev1.Node{Labels: map[string]string{"site": "west", "rack": "4"}, Annotations: map[string]string{attachDetachAnnotation: "true"}}
	require.Empty(t, metadataPatch(node, map[string]string{"site": "north"}, nil, nil, ""))
	require.Equal(t, map[string]any{"metadata": map[string]any{"labels": map[string]any{"rack": nil}}},
		metadataPatch(node, map[string]string{"rack": "4"}, map[string]string{"site": "west"}, nil, ""))
	require.Equal(t, map[string]any{"spec": map[string]any{"providerID": "metal://7"}}, metadataPatch(node, nil, nil, nil, "metal://7"))
}

func TestUpdateComesWhenDescriptionExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		require.Equal(t, updatePeriod, Description{}.nextUpdate())
		require.Equal(t, updatePeriod, Description{Expires: time.Now().Add(time.Minute)}.nextUpdate())
		require.Equal(t, 4*time.Second, Description{Expires: time.Now().Add(4 * time.Second)}.nextUpdate())
	})
}
