package cache

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/status"
)

func report(uid types.UID, created int64) podsync.Report {
	return podsync.Report{Pod: &corev1.Pod{
		Namespace: "default", Name: "web", UID: uid, CreationTimestamp: metav1.Unix(created, 0),
	}}
}

func TestFindPrefersTheDesiredInstance(t *testing.T) {
	deleted := func(r podsync.Report) podsync.Report { r.Deletion = &pod.Stop{}; return r }
	for name, reports := range map[string][]podsync.Report{
		"active pod beats a newer deleted one": {report("want", 1), deleted(report("other", 2))},
		"newest deleted pod":                   {deleted(report("want", 2)), deleted(report("z", 1))},
	} {
		t.Run(name, func(t *testing.T) {
			c := New()
			c.PutPending(report("pending", 3).Pod, pod.Wait{})
			for _, r := range reports {
				c.Put(r)
			}
			got, started, _ := c.Find(pod.KeyOf(reports[0].Pod))
			require.True(t, started)
			require.EqualValues(t, "want", got.Pod.UID)
		})
	}
}

func TestPendingPodKeepsItsAgeWhenTheReasonChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, p := New(), &corev1.Pod{}
		c.PutPending(p, pod.Wait{Reason: "OutOfcpu"})
		time.Sleep(time.Minute)
		c.PutPending(p, pod.Wait{Reason: "OutOfmemory"})
		got, started, found := c.Find(pod.KeyOf(p))
		require.True(t, found && !started)
		require.Equal(t, "OutOfmemory", got.Status.Reason)
		require.Equal(t, time.Minute, time.Since(got.Pod.CreationTimestamp.Time))
		require.Zero(t, p.CreationTimestamp, "the shared pod must not be modified")
	})
}

func TestWaitForSyncWaitsForEveryStoredPod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, a, b := New(), report("a", 1), report("b", 1)
		a.Record.Status, b.Record.Status = &corev1.PodStatus{}, &corev1.PodStatus{}
		c.Put(a)
		c.Put(b)
		go func() {
			time.Sleep(time.Second)
			a.Observed.TakenAt = time.Now()
			c.Put(a)
			time.Sleep(time.Second)
			c.Forget("b")
		}()
		began := time.Now()
		c.WaitForSync(t.Context())
		require.Equal(t, 2*time.Second, time.Since(began))
	})
}

func TestPodListAddsTheDescriptionWithoutChangingTheReport(t *testing.T) {
	c, r := New(), report("a", 1)
	r.Status = &corev1.PodStatus{Conditions: []corev1.PodCondition{{Type: corev1.PodReady}}}
	c.Put(r)
	c.Describe("a", pod.StatusOverlay{Conditions: []corev1.PodCondition{{Type: pod.ConditionUpdatePending}}})
	list, _ := c.List().PodList(status.Uninspected{})
	require.Equal(t, []corev1.PodCondition{{Type: corev1.PodReady}, {Type: pod.ConditionUpdatePending}}, list.Items[0].Status.Conditions)
	require.Len(t, r.Status.Conditions, 1)
}

func TestLastWorkingImagesOmitHotUpgradeSlots(t *testing.T) {
	injected, paired := corev1.EnvVar{Name: pod.InjectedEnv, Value: pod.EnvTrue}, corev1.EnvVar{Name: pod.AltVersionEnv}
	r := report("web", 1)
	r.Pod.Spec.Containers = []corev1.Container{
		{Name: "app", Env: []corev1.EnvVar{paired}},
		{Name: "cold", Env: []corev1.EnvVar{injected}},
		{Name: "hot-1", Env: []corev1.EnvVar{injected, paired}},
	}
	for _, name := range []string{"app", "cold", "hot-1", "removed"} {
		r.Record.SetContainer(name, pod.ContainerRecord{Swap: &pod.Swap{Good: name + ":1"}})
	}
	require.JSONEq(t, `{"app": "app:1", "cold": "cold:1"}`, withLastWorkingImages(r.Pod, r.Record)[pod.GoodImagesAnnotation])
}
