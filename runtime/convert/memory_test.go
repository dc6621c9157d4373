package convert

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"nodelet.dev/nodelet/internal/pod"
)

// Only Burstable pods get swap, in proportion to their share of the node's memory.
func TestMemoryFiles(t *testing.T) {
	const memory = 1 << 30
	noSwap, quarterOfSwap := map[string]string{"memory.swap.max": "0"}, map[string]string{"memory.swap.max": "536870912"}
	limited := MemoryPolicy{LimitsSwap: true, LimitedSwap: true, SwapBytes: 2 << 30} // the node supports memory.swap.max
	tiered := MemoryPolicy{Reserves: true, TieredReservation: true}                  // the node supports memory.min and memory.low
	asKubelet := limited
	asKubelet.NoSwapForStaticPods = true
	reserved := func(minimum, low string) map[string]string {
		return map[string]string{"memory.min": minimum, "memory.low": low}
	}
	for name, tc := range map[string]struct {
		spec   string
		policy MemoryPolicy
		want   map[string]string
	}{
		"cgroup v1":                      {`{spec: {containers: [{name: a, resources: {requests: {memory: 256Mi}}}]}}`, MemoryPolicy{LimitedSwap: true, SwapBytes: 2 << 30}, nil},
		"OOM group":                      {`{spec: {containers: [{name: a}]}}`, MemoryPolicy{OOMGroup: true}, map[string]string{"memory.oom.group": "1"}},
		"no swap":                        {`{spec: {containers: [{name: a, resources: {requests: {memory: 256Mi}}}]}}`, MemoryPolicy{LimitsSwap: true, SwapBytes: 2 << 30}, noSwap},
		"burstable":                      {`{spec: {containers: [{name: a, resources: {requests: {memory: 256Mi}}}]}}`, limited, quarterOfSwap},
		"burstable, limited":             {`{spec: {containers: [{name: a, resources: {requests: {memory: 256Mi}, limits: {memory: 512Mi}}}]}}`, limited, quarterOfSwap},
		"request above capacity":         {`{spec: {containers: [{name: a, resources: {requests: {memory: 256Gi}}}]}}`, limited, map[string]string{"memory.swap.max": "2147483648"}},
		"best effort":                    {`{spec: {containers: [{name: a}]}}`, limited, noSwap},
		"CPU request only":               {`{spec: {containers: [{name: a, resources: {requests: {cpu: 1}}}]}}`, limited, noSwap},
		"guaranteed":                     {`{spec: {containers: [{name: a, resources: {requests: {cpu: 1, memory: 256Mi}, limits: {cpu: 1, memory: 256Mi}}}]}}`, limited, noSwap},
		"request = limit: no swap":       {`{spec: {containers: [{name: a, resources: {requests: {memory: 256Mi}, limits: {memory: 256Mi}}}]}}`, limited, noSwap},
		"throttled":                      {`{spec: {containers: [{name: a, resources: {requests: {memory: 100Mi}, limits: {memory: 200Mi}}}]}}`, MemoryPolicy{ThrottlingFactor: 0.5}, map[string]string{"memory.high": "157286400"}},
		"rounded to pages":               {`{spec: {containers: [{name: a, resources: {requests: {memory: "1000"}, limits: {memory: "10001"}}}]}}`, MemoryPolicy{ThrottlingFactor: 0.9}, map[string]string{"memory.high": "8192"}},
		"throttled by allocatable":       {`{spec: {containers: [{name: a}]}}`, MemoryPolicy{ThrottlingFactor: 0.5}, map[string]string{"memory.high": "268435456"}},
		"request = limit: no throttling": {`{spec: {containers: [{name: a, resources: {requests: {memory: 1Mi}, limits: {memory: 1Mi}}}]}}`, MemoryPolicy{ThrottlingFactor: 0.5}, nil},
		"limit within a page of request": {`{spec: {containers: [{name: a, resources: {requests: {memory: 4096k}, limits: {memory: 4097k}}}]}}`, MemoryPolicy{ThrottlingFactor: 0.9}, nil},
		"pod-level limit":                {`{spec: {resources: {limits: {memory: 64Mi}}, containers: [{name: a, resources: {requests: {memory: 1Mi}}}]}}`, MemoryPolicy{ThrottlingFactor: 0.5}, nil},
		"no reservation":                 {`{spec: {containers: [{name: a, resources: {requests: {memory: 1Mi}}}]}}`, MemoryPolicy{Reserves: true}, reserved("0", "0")},
		"burstable reservation":          {`{spec: {containers: [{name: a, resources: {requests: {memory: 1Mi}}}]}}`, tiered, reserved("0", "1048576")},
		"guaranteed reservation":         {`{spec: {containers: [{name: a, resources: {requests: {cpu: 1, memory: 1Mi}, limits: {cpu: 1, memory: 1Mi}}}]}}`, tiered, reserved("1048576", "0")},
		"no memory request":              {`{spec: {containers: [{name: a, resources: {requests: {cpu: 1}}}]}}`, tiered, reserved("0", "0")},
		"reservation unsupported":        {`{spec: {containers: [{name: a, resources: {requests: {memory: 1Mi}}}]}}`, MemoryPolicy{TieredReservation: true}, nil},
		"static":                         {`{metadata: {annotations: {kubernetes.io/config.source: file}}, spec: {containers: [{name: a, resources: {requests: {memory: 256Mi}}}]}}`, asKubelet, noSwap},
		"standalone manifest":            {`{metadata: {annotations: {kubernetes.io/config.source: file}}, spec: {containers: [{name: a, resources: {requests: {memory: 256Mi}}}]}}`, limited, quarterOfSwap},
		"cluster pod":                    {`{metadata: {annotations: {kubernetes.io/config.source: api}}, spec: {containers: [{name: a, resources: {requests: {memory: 256Mi}}}]}}`, asKubelet, quarterOfSwap},
		"critical":                       {`{spec: {priority: 2000001000, containers: [{name: a, resources: {requests: {memory: 256Mi}}}]}}`, limited, noSwap},
	} {
		t.Run(name, func(t *testing.T) {
			p := parsePod(t, tc.spec)
			got := ContainerResources(p, &p.Spec.Containers[0], pod.KindNormal, Node{MemoryCapacityBytes: memory, Memory: tc.policy, Allocatable: corev1.ResourceList{corev1.ResourceMemory: resource.MustParse("512Mi")}})
			require.Equal(t, tc.want, got.GetUnified())
		})
	}
}
