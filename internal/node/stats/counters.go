package stats

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/prometheus/procfs"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"

	"nodelet.dev/nodelet/internal/node/cgroups"
)

// Counters are the measurements that cAdvisor exports and the summary has no fields for.
type Counters struct {
	// Node has the network interfaces of the machine.
	Node []procfs.NetDevLine
	Pods map[types.UID]PodCounters
	// Devices has the path of each block device that a container used, such as /dev/sda.
	Devices map[cgroups.Device]string
}

// PodCounters are the counters of one pod.
type PodCounters struct {
	// Interfaces is empty for a pod in the host's network.
	Interfaces []procfs.NetDevLine
	// Containers has the containers whose cgroup was found, by name.
	Containers map[string]cgroups.Stats
}

// Sample is Usage without the wait for CPU rates, which may therefore be missing. It adds the counters of the same measurement.
func (p *Provider) Sample(ctx context.Context, pods []corev1.Pod) (*statsapi.Summary, Counters, error) {
	if err := p.lock(ctx); err != nil {
		return nil, Counters{}, err
	}
	defer p.unlock()
	used, err := p.sample(ctx, pods)
	return used, p.last.cadvisor, err
}

// addDevicePaths adds the paths of the devices that a container used. A device that was removed keeps its number.
func (c Counters) addDevicePaths(s cgroups.Stats) {
	for d := range s.Disks {
		if _, known := c.Devices[d]; known {
			continue
		}
		number := fmt.Sprintf("%d:%d", d.Major, d.Minor)
		c.Devices[d] = number
		if target, err := os.Readlink("/sys/dev/block/" + number); err == nil {
			c.Devices[d] = "/dev/" + filepath.Base(target)
		}
	}
}
