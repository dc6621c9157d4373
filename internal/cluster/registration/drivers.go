package registration

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/validate/content"
	"k8s.io/apimachinery/pkg/util/validation"

	"nodelet.dev/nodelet/internal/node/volumes/csi"
)

// nodeIDAnnotation maps the name of each CSI driver to its ID for this node, in JSON.
const nodeIDAnnotation = "csi.volume.kubernetes.io/nodeid"

const (
	maxNameBytes    = 63  // the API server's limit
	maxNodeIDBytes  = 256 // likewise
	maxTopologyKeys = 64
)

// CheckDriver returns why the API server would refuse a CSI driver, or why its topology conflicts with a Node's labels.
// node is nil while it is unknown.
func CheckDriver(d csi.DriverInfo, node *corev1.Node) error {
	var labels map[string]string
	if node != nil {
		labels = node.Labels
	}
	switch {
	case len(d.Name) > maxNameBytes || len(validation.IsDNS1123Subdomain(strings.ToLower(d.Name))) > 0:
		return fmt.Errorf("CSI driver %.128q: its name must be a domain name of at most %d characters", d.Name, maxNameBytes)
	case d.NodeID == "" || len(d.NodeID) > maxNodeIDBytes:
		return fmt.Errorf("CSI driver %s: its node ID must have 1 to %d bytes, but has %d", d.Name, maxNodeIDBytes, len(d.NodeID))
	case len(d.Topology) > maxTopologyKeys:
		return fmt.Errorf("CSI driver %s: its topology has %d keys; the limit is %d", d.Name, len(d.Topology), maxTopologyKeys)
	}
	for _, key := range slices.Sorted(maps.Keys(d.Topology)) {
		value := d.Topology[key]
		why := strings.Join(append(content.IsLabelKey(key), content.IsLabelValue(value)...), "; ")
		switch current, exists := labels[key]; {
		case why != "":
		case exists && current != value:
			why = fmt.Sprintf("it collides with the Node's label %s=%s", key, current)
		case !exists && node != nil && isRestrictedLabel(key):
			why = "Kubernetes does not let a node set this label; an administrator can"
		default:
			continue
		}
		return fmt.Errorf("CSI driver %s: topology %.320q=%.64q: %s", d.Name, key, value, why)
	}
	return nil
}

// driverPlan is the desired state of the Node and the CSINode for the registered drivers.
type driverPlan struct {
	entries []storagev1.CSINodeDriver
	labels  map[string]string // those that the Node lacks; as with the kubelet, none is ever removed
	refused map[string]string // the reason, by driver
}

func planDrivers(node *corev1.Node, drivers []csi.DriverInfo) driverPlan {
	plan := driverPlan{labels: map[string]string{}, refused: map[string]string{}}
	labels := map[string]string{}
	maps.Copy(labels, node.Labels)
	drivers = slices.Clone(drivers)
	slices.SortFunc(drivers, func(a, b csi.DriverInfo) int { return cmp.Compare(a.Name, b.Name) })
	for _, d := range drivers {
		if err := CheckDriver(d, &corev1.Node{Labels: labels}); err != nil {
			plan.refused[d.Name] = err.Error()
			continue
		}
		for key, value := range d.Topology {
			if _, exists := labels[key]; !exists {
				labels[key], plan.labels[key] = value, value
			}
		}
		entry := storagev1.CSINodeDriver{Name: d.Name, NodeID: d.NodeID, TopologyKeys: slices.Sorted(maps.Keys(d.Topology))}
		if d.MaxVolumes > 0 {
			entry.Allocatable = &storagev1.VolumeNodeResources{Count: new(int32(min(d.MaxVolumes, math.MaxInt32)))}
		}
		plan.entries = append(plan.entries, entry)
	}
	return plan
}

// nextEntries returns the drivers of the next write to a CSINode. Entries are immutable, so a changed one is first
// removed and final is false. keep selects the entries that stay although they are not wanted.
func nextEntries(current, desired []storagev1.CSINodeDriver, keep func(name string) bool) (next []storagev1.CSINodeDriver, final bool) {
	missing := slices.Clone(desired)
	final = true
	for _, entry := range current {
		i := slices.IndexFunc(missing, func(d storagev1.CSINodeDriver) bool { return d.Name == entry.Name })
		if i >= 0 && apiequality.Semantic.DeepEqual(entry, missing[i]) || i < 0 && keep(entry.Name) {
			next = append(next, entry)
		} else if i >= 0 {
			final = false
		}
		if i >= 0 {
			missing = slices.Delete(missing, i, i+1)
		}
	}
	return append(next, missing...), final
}

// nodeIDs returns the value of nodeIDAnnotation for the entries of a CSINode; "" means no annotation.
func nodeIDs(entries []storagev1.CSINodeDriver) string {
	if len(entries) == 0 {
		return ""
	}
	ids := map[string]string{}
	for _, d := range entries {
		ids[d.Name] = d.NodeID
	}
	text, _ := json.Marshal(ids) // strings cannot fail
	return string(text)
}
