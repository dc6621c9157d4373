package cluster

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/fakeapi"
	"nodelet.dev/nodelet/internal/test/needs"
)

// injectFault injects a random API server fault.
func (s *fixture) injectFault(random *rand.Rand) {
	if random.IntN(9) == 0 { // a hung watch would be indistinguishable from an idle one
		s.api.Fail(fakeapi.Fault{Hang: true, Method: http.MethodPatch, Times: 1 + random.IntN(5)})
		return
	}
	s.api.InjectRandomFault(random, 5*time.Second, "", "/pods", "/status$", "/configmaps", "/token$")
}

// TestUnreliable checks that pods and statuses converge under random faults.
func TestUnreliable(t *testing.T) {
	needs.Long(t)
	first := rand.Uint64()
	for seed := first; seed < first+10; seed++ {
		random := rand.New(rand.NewPCG(seed, 0))
		withFixture(t, func(s *fixture) {
			s.api.Create(&corev1.ConfigMap{Namespace: "shop", Name: "settings"})
		}, func(s *fixture) {
			for i := range 20 {
				volume := fromConfigMap("settings")
				if random.IntN(2) == 0 {
					volume = fromToken(600)
				}
				s.api.Create(podWithVolume(fmt.Sprint("pod-", i), volume))
				s.injectFault(random)
				time.Sleep(time.Duration(random.IntN(2000)) * time.Millisecond)
				synctest.Wait()
				for _, p := range s.lastUpdate().Pods {
					s.reportPhase(p, corev1.PodRunning)
				}
				old := newPod(fmt.Sprint("pod-", random.IntN(i+1)))
				if random.IntN(3) == 0 {
					s.api.DeleteNow(old)
				}
			}
			s.api.ClearFaults()
			s.settle()
			var list corev1.PodList
			s.api.List(&list)
			var want []string
			for _, p := range list.Items {
				want = append(want, p.Name)
			}
			require.Equal(s, strings.Join(want, " "), names(s.lastUpdate()), "seed %d", seed)
			for _, p := range s.lastUpdate().Pods {
				s.reportPhase(p, corev1.PodSucceeded)
			}
			s.settle()
			s.api.List(&list)
			for _, p := range list.Items {
				require.Equal(s, corev1.PodSucceeded, p.Status.Phase, "seed %d: %s", seed, p.Name)
			}
		})
	}
}
