package controller

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/sidecarset"
	"nodelet.dev/nodelet/internal/podmanager"
)

var errDisk = errors.New("disk full")

// proxySidecars has one unsaved set, which adds a container with one CPU to the pod web.
func proxySidecars(t *testing.T, running ...*corev1.Pod) *sidecars {
	t.Helper()
	set := kruise.WithDefaults(&kruise.SidecarSet{Name: "proxy", Spec: kruise.Spec{
		Selector:   &metav1.LabelSelector{MatchLabels: map[string]string{"app": "web"}},
		Containers: []kruise.Container{{Name: "proxy", Image: "envoy", Resources: corev1.ResourceRequirements{Requests: cpus("1")}}},
	}})
	s := testManager(t).sidecars
	for _, p := range running {
		run(s.manager, p, p)
	}
	s.manager.Apply(t0, podmanager.RuntimePodsListed{})
	deliver(s.manager, objects.Set{Source: objects.FileSource, SidecarSets: []*kruise.SidecarSet{set}})
	_, rejected := s.syncSets(nil, t0)
	require.Empty(t, rejected)
	return s
}

func TestSidecarsInjectNewPod(t *testing.T) {
	for name, tt := range map[string]struct {
		pod        string
		saveErr    error
		containers int
	}{
		"injects into a matching pod":              {"web", nil, 2},
		"does not inject an unsaved revision":      {"web", errDisk, 0},
		"leaves other pods alone, even if unsaved": {"db", errDisk, 1},
	} {
		t.Run(name, func(t *testing.T) {
			s := proxySidecars(t)
			s.save()
			s.finishSave(tt.saveErr)
			deliver(s.manager, objects.Set{Source: objects.FileSource, Pods: []*corev1.Pod{testPod(tt.pod)}})
			s.manager.Reconcile()
			s.manager.TakeEffects()
			s.manager.Admit(false)
			first := s.manager.TakeEffects()[0]
			if tt.containers == 0 {
				require.Contains(t, first.(podmanager.Pending).Why.Message, "cannot be stored")
				return
			}
			require.Len(t, first.(podmanager.Start).Pod.Spec.Containers, tt.containers)
		})
	}
}

func TestSidecarsRollOutOnlyStoredRevisions(t *testing.T) {
	s := proxySidecars(t)
	first := s.save()
	require.Len(t, first.Put, 1)
	require.Nil(t, s.save(), "one save at a time")
	s.finishSave(errDisk)
	_, ready := s.setsToAdvance(nil, t0)
	require.False(t, ready)
	require.Equal(t, t0.Add(rolloutRetry), s.wakeAt)

	require.Nil(t, s.save(), "a failed save waits for the periodic check")
	s.changes.Changed(podmanager.CheckPeriodElapsed)
	require.Equal(t, first, s.save())
	s.finishSave(nil)
	names, ready := s.setsToAdvance(nil, t0)
	require.True(t, ready)
	require.Equal(t, []string{"proxy"}, names)
}

func TestSidecarsKeepDeletedSetWhilePodUsesIt(t *testing.T) {
	s := proxySidecars(t, testPod("web"))
	c := s.pods.Instances["web"]
	injections, err := s.SidecarsFor(c.Desired, t0)
	require.NoError(t, err)
	c.Sidecars = injections
	s.save()
	s.finishSave(nil)
	deliver(s.manager, objects.Set{Source: objects.FileSource})
	s.syncSets(nil, t0)
	require.Nil(t, s.save())

	s.manager.Apply(t0, podmanager.WorkerFinished{UID: "web"})
	s.syncSets(nil, t0)
	require.Len(t, s.save().Drop, 1)
}

func TestSidecarsRetryBlockedUpdate(t *testing.T) {
	for name, change := range map[string]func(*sidecars){
		"when resources become free": func(s *sidecars) { s.pods.Instances["other"].Report.Status.Phase = corev1.PodFailed },
		"when the pod changes":       func(s *sidecars) { s.pods.Instances["web"].Desired = testPod("web") },
		"when the node changes":      (*sidecars).unblock,
	} {
		t.Run(name, func(t *testing.T) {
			s := proxySidecars(t, testPod("web"), testPod("other"))
			c := s.pods.Instances["web"]
			injections, err := s.SidecarsFor(c.Desired, t0)
			require.NoError(t, err)
			_, err = s.preparePodUpdate("proxy", c, sidecarset.PodUpdate{Key: c.Key.NamespacedName, To: new(injections["proxy"])})
			require.ErrorAs(t, err, &insufficientResources{})
			for _, events := range []int{1, 0} {
				effects, replan := s.block("proxy", c, err, t0)
				require.Len(t, effects, events)
				require.Equal(t, events > 0, replan)
			}
			require.Equal(t, err.Error(), s.blockReason("proxy", c, t0))
			change(s)
			require.Empty(t, s.blockReason("proxy", c, t0))
		})
	}
}
