package registration

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

// createNodeAsAdmin creates an empty Node, and checks that the Controller takes it over.
func (c *cluster) createNodeAsAdmin() {
	c.Helper()
	c.change(func() { c.node = &corev1.Node{Name: "edge"} })
	time.Sleep(25 * time.Second)
	node, lease := c.snapshot()
	require.Equal(c, corev1.ConditionTrue, Readiness(node))
	require.Equal(c, node.UID, c.observed.Load().UID)
	require.Equal(c, node.UID, lease.OwnerReferences[0].UID)
}

func TestDeletedNodeStaysDeleted(t *testing.T) {
	inCluster(t, nil, func(c *cluster) {
		c.change(func() { c.node = nil })
		time.Sleep(25 * time.Second)
		c.change(func() { c.lease = nil }) // the garbage collector
		time.Sleep(10 * time.Minute)
		node, lease := c.snapshot()
		require.Nil(c, node)
		require.Nil(c, lease)
		require.Contains(c, c.message("NodeStatusUpdateFailed"), "the Node was deleted; restart nodelet to register it again")
		require.Equal(c, 1, c.reasons()["NodeStatusUpdateFailed"])
		c.createNodeAsAdmin()
	})
}

func TestDeletedLeaseIsRecreated(t *testing.T) {
	inCluster(t, nil, func(c *cluster) {
		c.change(func() { c.lease = nil })
		time.Sleep(25 * time.Second)
		_, lease := c.snapshot()
		require.NotNil(c, lease)
	})
}

func TestAwaitNodeCreatesNothing(t *testing.T) {
	inCluster(t, func(c *cluster) { c.controller.o.AwaitNode = true }, func(c *cluster) {
		time.Sleep(time.Minute)
		require.Zero(c, c.takeCounts()[createNode])
		require.Contains(c, c.message("NodeStatusUpdateFailed"), "registerNode is false")
		c.createNodeAsAdmin()
	})
}

func TestFieldsDroppedByServerCauseNoPatch(t *testing.T) {
	declare := func(c *cluster, features ...string) {
		d := newDescription(nil)
		d.Status.DeclaredFeatures = features
		c.description.Store(d)
	}
	inCluster(t, func(c *cluster) { c.dropsDeclaredFeatures = true; declare(c, "A") }, func(c *cluster) {
		time.Sleep(4 * time.Minute)
		require.Zero(c, c.takeCounts()[patchStatus])

		c.change(func() { c.node.Status.Images = nil })
		time.Sleep(time.Minute)
		require.Equal(c, 1, c.takeCounts()[patchStatus], "other fields are still corrected")

		c.change(func() { c.dropsDeclaredFeatures = false })
		time.Sleep(6 * time.Minute)
		node, _ := c.snapshot()
		require.Equal(c, []string{"A"}, node.Status.DeclaredFeatures, "an upgraded API server gets the field with the next report")
	})
}

func TestCloudProviderOwnsAddresses(t *testing.T) {
	for name, tt := range map[string]struct {
		nodeIPs    []string
		annotation string
		initial    []corev1.NodeAddress
	}{
		"detected":   {initial: []corev1.NodeAddress{{Type: corev1.NodeHostName, Address: "edge"}}},
		"configured": {[]string{"10.0.0.1", "fd00::1"}, "10.0.0.1,fd00::1", newDescription(nil).Status.Addresses},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, func(c *cluster) { c.controller.o.ExternalCloud, c.controller.o.NodeIPs = true, tt.nodeIPs }, func(c *cluster) {
				node, _ := c.snapshot()
				require.Equal(c, tt.initial, node.Status.Addresses)
				require.Equal(c, tt.annotation, node.Annotations[providedIPsAnnotation])
				require.Equal(c, "node.cloudprovider.kubernetes.io/uninitialized=true:NoSchedule", node.Spec.Taints[1].ToString())

				provided := []corev1.NodeAddress{{Type: corev1.NodeExternalIP, Address: "203.0.113.7"}}
				c.change(func() { c.node.Status.Addresses, c.node.Spec.Taints = provided, nil })
				time.Sleep(10 * time.Minute)
				node, _ = c.snapshot()
				require.Equal(c, provided, node.Status.Addresses)
				require.Empty(c, node.Spec.Taints)
			})
		})
	}
}

func TestStaleProvidedIPsAreRemoved(t *testing.T) {
	inCluster(t, nil, func(c *cluster) {
		c.change(func() { c.node.Annotations[providedIPsAnnotation] = "10.0.0.9" })
		time.Sleep(time.Minute)
		node, _ := c.snapshot()
		require.NotContains(c, node.Annotations, providedIPsAnnotation)
	})
}
