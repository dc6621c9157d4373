package agent

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

const webDeploymentPath = "/apis/apps/v1/namespaces/shop/deployments/web"

func TestSnapshotConsumersAgreeThroughRollout(t *testing.T) {
	needs.Long(t)
	withRollouts(t, 1, func(r *rolloutFixture) {
		api, mostPods := r.a.newKubeAPI(r.Context()), 0
		for _, image := range []string{"app:1", "app:2"} {
			r.sendSet(objects.Set{Source: "file", Workloads: []apps.Object{deploymentOf(1, image)}})
			for start, complete := time.Now(), false; !complete; r.advance(500 * time.Millisecond) {
				require.Less(r, time.Since(start), time.Minute)
				rollout, status, gauges := r.rollout("web"), r.a.Status(r.Context()), r.scrape()
				served := apiGet[appsv1.Deployment](r.testAgent, api, webDeploymentPath).Status
				pods := len(apiGet[corev1.PodList](r.testAgent, api, "/api/v1/pods").Items)
				complete, mostPods = rollout.Phase == apps.RolloutComplete, max(mostPods, pods)

				require.Equal(r, complete, served.Conditions[1].Reason == "NewReplicaSetAvailable")
				require.Equal(r, rollout.Revision, status.Workloads[0].Status.Revision)
				require.EqualValues(r, served.Replicas, status.Sources[0].Pods)
				require.InDelta(r, served.Replicas, gauges[`kubelet_desired_pods{static="true"}`], 0)
				require.InDelta(r, pods, gauges[`kubelet_active_pods{static="true"}`], 0)
				require.Len(r, r.a.Pods(r.Context()).Items, pods)
				if complete {
					require.Equal(r, []int32{1, 1, 1}, []int32{served.Replicas, served.UpdatedReplicas, served.AvailableReplicas})
				}
			}
		}
		require.Equal(r, 2, mostPods, "the samples include the surge pod")
	})
}

func TestSnapshotReflectsSourceUpdateImmediately(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		version := func(image string) objects.Set {
			bare := editedPod(newPod("bare"), func(p *corev1.Pod) { p.Spec.Containers[0].Image = image })
			set := objects.Set{Source: "file", Pods: []*corev1.Pod{fromSource("file", bare)}, Workloads: []apps.Object{deploymentOf(1, image)}}
			set.SidecarSets = append(set.SidecarSets, s.newSidecarSet("mesh", `
selector: {matchExpressions: [{key: none, operator: DoesNotExist}]}
containers: [{name: proxy, image: "`+image+`"}]`))
			return set
		}
		s.sendSet(version("app:1"))
		s.advance(time.Minute)
		before, next := s.a.Snapshot(), version("app:2")
		var after []agentapi.Rollout
		require.NoError(s, s.a.loop.call(s.Context(), func() error {
			s.a.loop.handleConfig(next)
			after = s.a.RolloutsOf(s.Context(), s.a.Snapshot())
			return nil
		}))
		<-before.Outdated
		require.Len(s, after, 3)
		for i, old := range s.a.RolloutsOf(s.Context(), before) {
			require.Equal(s, apps.RolloutComplete, old.Phase, old.Name)
			require.Equal(s, apps.RolloutProgressing, after[i].Phase, old.Name)
		}
	})
}

func TestSnapshotIsNotServedToWaitersWhileLoopIsBusy(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.apply()
		release := make(chan struct{})
		defer close(release)
		go func() { _ = r.a.loop.call(r.Context(), func() error { <-release; return nil }) }()
		r.settle()
		require.Len(r, r.a.Status(r.Context()).Workloads, 1, "status does not need the loop")

		ctx, cancel := context.WithTimeout(r.Context(), time.Second)
		defer cancel()
		list, err := r.a.Rollouts(ctx, true)
		require.NoError(r, err)
		require.NotEmpty(r, list.Pending)
		w := httptest.NewRecorder()
		r.a.newKubeAPI(r.Context()).ServeHTTP(w, httptest.NewRequest(http.MethodGet, webDeploymentPath, nil))
		require.Equal(r, http.StatusServiceUnavailable, w.Code)
	})
}

func TestSidecarSetWithFailedPrePullFailsAtDeadline(t *testing.T) {
	withProxies(t, &proxyFixture{}, func(f *proxyFixture) {
		f.cri.Inject(fakecri.Fault{RPC: "PullImage", Times: -1})
		f.apply("2", "good", time.Second)
		f.advance(kruise.ExtensionOf(f.a.Snapshot().SidecarSets[0].Set).Deadline - 3*time.Second)
		require.Equal(f, apps.RolloutProgressing, f.rollout("mesh").Phase)
		f.advance(4 * time.Second)
		require.Equal(f, apps.RolloutFailed, f.rollout("mesh").Phase)
	})
}
