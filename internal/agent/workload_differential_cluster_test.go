//go:build !race

package agent

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/util/flowcontrol"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kubeclient"
	"nodelet.dev/nodelet/internal/test/controlplane"
	"nodelet.dev/nodelet/internal/test/needs"
)

// stepTimeout bounds the wait for the controllers on a busy machine.
const stepTimeout = 3 * time.Minute

// TestRealWorkloadControllers runs the scenarios in a single-node cluster. The test acts as the kubelet, and starts or
// stops pods only while the controllers are idle. They therefore use their whole rollout budget, however slow the host
// is.
func TestRealWorkloadControllers(t *testing.T) {
	needs.Isolation(t)
	plane := controlplane.ForTest(t, controlplane.Options{
		Tools: controlplane.FindForTest(t, "../.."), Dir: t.TempDir(), Address: "127.0.0.1", FeatureGates: "MaxUnavailableStatefulSet=true",
		Controllers: strings.ToLower(strings.Join(apps.Kinds(), ",")) + ",garbagecollector,ttl-after-finished",
	})
	config, err := kubeclient.Load(plane.Admin())
	require.NoError(t, err)
	config.RateLimiter = flowcontrol.NewFakeAlwaysRateLimiter()
	client, err := kubeclient.New(config, "test")
	require.NoError(t, err)
	api := client.Core
	require.NoError(t, api.Post().Resource("nodes").Body(&corev1.Node{Name: "edge"}).Do(t.Context()).Error())
	for path, patch := range map[string]string{"edge": `{"spec":{"taints":null}}`, "edge/status": `{"status":{"allocatable":{"pods":"1000"}}}`} {
		require.NoError(t, api.Patch(types.MergePatchType).Resource("nodes").Suffix(path).Body([]byte(patch)).Do(t.Context()).Error())
	}
	var group errgroup.Group // the scenarios mostly wait, so -parallel would be too tight a limit
	group.SetLimit(24)
	for i, sc := range loadScenarios(t) {
		group.Go(func() error {
			t.Run(sc.Kind+"/"+sc.Name, func(t *testing.T) {
				(&clusterRun{T: t, sc: &sc, api: api, namespace: fmt.Sprint("scenario-", i)}).run()
			})
			return nil
		})
	}
	require.NoError(t, group.Wait())
}

// clusterRun is one scenario in its own namespace.
type clusterRun struct {
	*testing.T
	sc        *scenario
	api       rest.Interface
	namespace string
	step      int
	deadline  time.Time
	observed  string // the observation when the controllers were last idle in this step

	events   <-chan watch.Event
	revision int                  // counts events
	watched  map[types.UID]string // resource versions
	spans    map[types.UID]*lifespan
	history  []*lifespan
}

func (c *clusterRun) run() {
	c.do(c.api.Post().Resource("namespaces").Body(&corev1.Namespace{Name: c.namespace}))
	c.do(c.api.Post().AbsPath(c.path("ServiceAccount")).Body(&corev1.ServiceAccount{Name: "default"}))
	w, err := c.api.Get().AbsPath(c.path("Pod")).Param("watch", "true").Param("resourceVersion", "0").Watch(c.Context())
	require.NoError(c, err)
	defer w.Stop()
	c.events, c.watched, c.spans = w.ResultChan(), map[types.UID]string{}, map[types.UID]*lifespan{}

	// To avoid waiting for the clock, backdate a CronJob's lastScheduleTime. Each step then schedules a later run that
	// is already overdue.
	lastRun, due := time.Now().Add(-30*time.Minute), time.Now().Add(12*time.Hour)
	for i, step := range c.sc.Steps {
		since := time.Now()
		c.step, c.deadline, c.observed = i, since.Add(stepTimeout), ""
		if step.Due || step.Missed {
			due = lastRun.Add(time.Duration(i) * time.Minute)
			// Changing the schedule triggers no controller sync, but resuming a suspended CronJob does.
			require.NoError(c, c.apply(bytes.Replace(c.sc.manifest(c, i, due, false), []byte("suspend: false"), []byte("suspend: true"), 1)))
		}
		rejection := c.apply(c.sc.manifest(c, i, due, false))
		require.True(c, rejection == nil || i > 0 && apierrors.IsInvalid(rejection), rejection)
		switch {
		case i == 0 && c.sc.Kind == "CronJob":
			require.NoError(c, c.patchStatus("CronJob", metav1.ObjectMeta{Name: "app"}, map[string]any{"lastScheduleTime": metav1.NewTime(lastRun)}))
		case step.Exit != nil:
			c.exit(step.target(c, c.pods()), *step.Exit)
		case step.Delete:
			c.do(c.api.Delete().AbsPath(c.path("Pod"), step.target(c, c.pods()).Name))
		}
		for {
			pods := c.waitUntilIdle()
			if !step.SkipTerminationWait && c.advance(pods) {
				continue
			}
			result := c.result()
			if rejection != nil {
				result = "Rejected"
			}
			if c.observed = c.sc.observe(since, c.history, pods, result); c.observed == step.Kubernetes {
				break
			}
			c.pause("another observation") // a deadline or the garbage collector may still act
		}
	}
}

func (c *clusterRun) apply(manifest []byte) error {
	return c.api.Patch(types.ApplyYAMLPatchType).AbsPath(c.path(c.sc.Kind), "app").Param("fieldManager", "test").Body(manifest).Do(c.Context()).Error()
}

func (c *clusterRun) path(kind string) string {
	group := "/apis/" + apiVersionOf(kind)
	if group == "/apis/v1" {
		group = "/api/v1"
	}
	return group + "/namespaces/" + c.namespace + "/" + strings.ToLower(kind) + "s"
}

func (c *clusterRun) do(r *rest.Request) {
	c.Helper()
	require.NoError(c, r.Do(c.Context()).Error())
}

// pause sleeps between polls, and fails the scenario after the step's deadline.
func (c *clusterRun) pause(awaited string) {
	c.Helper()
	if time.Now().After(c.deadline) {
		c.Fatalf("step %d: got %q, want %q; waiting for %s", c.step, c.observed, c.sc.Steps[c.step].Kubernetes, awaited)
	}
	time.Sleep(100 * time.Millisecond)
}

// patchStatus is conditional if the object has a resource version.
func (c *clusterRun) patchStatus(kind string, o metav1.ObjectMeta, status any) error {
	patch, err := json.Marshal(map[string]any{"metadata": metav1.ObjectMeta{ResourceVersion: o.ResourceVersion}, "status": status})
	require.NoError(c, err)
	return c.api.Patch(types.MergePatchType).AbsPath(c.path(kind), o.Name, "status").Body(patch).Do(c.Context()).Error()
}

// pods lists the pods, and records watch events until the watch has caught up with the list.
func (c *clusterRun) pods() []corev1.Pod {
	var list corev1.PodList
	require.NoError(c, c.api.Get().AbsPath(c.path("Pod")).Do(c.Context()).Into(&list))
	listed := map[types.UID]string{}
	for _, p := range list.Items {
		listed[p.UID] = p.ResourceVersion
	}
	for !maps.Equal(listed, c.watched) {
		select {
		case e := <-c.events:
			c.record(e)
		case <-time.After(stepTimeout):
			c.Fatal("the watch does not catch up")
		}
	}
	return list.Items
}

func (c *clusterRun) record(e watch.Event) {
	p, ok := e.Object.(*corev1.Pod)
	require.True(c, ok, "the watch ended: %v", e)
	c.revision++
	c.watched[p.UID] = p.ResourceVersion
	if e.Type == watch.Deleted {
		delete(c.watched, p.UID)
	}
	if p.Spec.NodeName == "" {
		return
	}
	now, l := time.Now(), c.spans[p.UID]
	if l == nil {
		l = &lifespan{pod: p.Name, version: tagOf(p.Spec.Containers[0].Image), started: now}
		c.spans[p.UID], c.history = l, append(c.history, l)
	}
	switch {
	case e.Type == watch.Deleted || podutil.IsPodTerminal(p):
		l.end(now)
	case p.DeletionTimestamp != nil:
		setOnce(&l.stopping, now)
	case podutil.IsPodReady(p):
		setOnce(&l.available, availableAt(now, podutil.GetPodReadyCondition(p.Status).LastTransitionTime.Time, c.sc.minReady(c.step)))
	}
}

// advance simulates the kubelet's next step, and reports whether it did anything. It stops all terminating pods or, if
// there are none, starts all new ones.
func (c *clusterRun) advance(pods []corev1.Pod) (worked bool) {
	for _, p := range pods {
		if p.DeletionTimestamp != nil && *p.DeletionGracePeriodSeconds > 0 {
			if len(p.Finalizers) > 0 {
				c.exit(&p, 143)
			}
			err := c.api.Delete().AbsPath(c.path("Pod"), p.Name).Param("gracePeriodSeconds", "0").Do(c.Context()).Error()
			require.True(c, err == nil || apierrors.IsNotFound(err), err)
			worked = true
		}
	}
	if worked {
		return true
	}
	for _, p := range pods {
		if p.Spec.NodeName == "" || p.Status.StartTime != nil {
			continue
		}
		ready := corev1.PodCondition{Type: corev1.PodReady, Status: corev1.ConditionTrue, LastTransitionTime: metav1.Now()}
		if c.sc.Init || tagOf(p.Spec.Containers[0].Image) == crashingVersion {
			ready.Status = corev1.ConditionFalse
		}
		status := corev1.PodStatus{Phase: corev1.PodRunning, StartTime: new(metav1.Now()), Conditions: []corev1.PodCondition{ready}}
		if c.sc.Init {
			status.Phase = corev1.PodPending
		}
		err := c.patchStatus("Pod", p.ObjectMeta, status)
		require.True(c, err == nil || apierrors.IsConflict(err), err)
		worked = true
	}
	return worked
}

// exit reports that the running container of a Job's pod has exited.
func (c *clusterRun) exit(p *corev1.Pod, code int32) {
	status, container := p.Status, corev1.ContainerStatus{Name: "main"}
	list := &status.ContainerStatuses
	if c.sc.Init {
		list, container.Name = &status.InitContainerStatuses, "init"
	}
	if len(*list) > 0 {
		container = (*list)[0]
	}
	if code != 0 && p.Spec.RestartPolicy == corev1.RestartPolicyOnFailure && p.DeletionTimestamp == nil {
		container.RestartCount++
	} else {
		status.Phase, status.Conditions = corev1.PodSucceeded, []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionFalse}}
		if code != 0 {
			status.Phase = corev1.PodFailed
		}
		// Backdated, so that the Job's back-off is over.
		container.State.Terminated = &corev1.ContainerStateTerminated{ExitCode: code, FinishedAt: metav1.NewTime(time.Now().Add(-time.Hour))}
	}
	*list = []corev1.ContainerStatus{container}
	require.NoError(c, c.patchStatus("Pod", metav1.ObjectMeta{Name: p.Name}, status))
}

// workloadObject holds the fields that the test reads from workloads of any kind.
type workloadObject struct {
	metav1.ObjectMeta `json:"metadata"`
	Spec              struct{ Replicas int }
	Status            struct {
		ObservedGeneration                                        int64
		Replicas, AvailableReplicas, NumberAvailable, Terminating int
		Ready                                                     int
		Active                                                    any // a number, or the references of a CronJob
		Conditions                                                []metav1.Condition
	}
}

func (c *clusterRun) list(kind string) []workloadObject {
	data, err := c.api.Get().AbsPath(c.path(kind)).SetHeader("Accept", "application/json").DoRaw(c.Context())
	require.NoError(c, err)
	var list struct{ Items []workloadObject }
	require.NoError(c, json.Unmarshal(data, &list))
	return list.Items
}

func (o *workloadObject) result() string {
	for _, condition := range o.Status.Conditions {
		switch {
		case condition.Type == "Complete":
			return "Completed"
		case condition.Type == "Failed", condition.Reason == "ProgressDeadlineExceeded":
			return condition.Reason
		}
	}
	return ""
}

func (c *clusterRun) result() string {
	if list := c.list(c.sc.Kind); len(list) > 0 {
		return list[0].result()
	}
	return "Deleted"
}

// waitUntilIdle returns the pods once the controllers have seen all of them, and have then synced without changing any.
func (c *clusterRun) waitUntilIdle() []corev1.Pod {
	for {
		pods := c.pods()
		before := c.revision
		if c.caughtUp(pods) && c.resync() && c.caughtUp(c.pods()) && c.revision == before {
			return pods
		}
		c.pause("the controllers to become idle")
	}
}

// caughtUp reports whether the scheduler has processed all pods, and the status of every workload reflects them.
func (c *clusterRun) caughtUp(pods []corev1.Pod) bool {
	if slices.ContainsFunc(pods, func(p corev1.Pod) bool { return len(p.Status.Conditions) == 0 }) {
		return false
	}
	kinds := map[string][]string{"Deployment": {"Deployment", "ReplicaSet"}, "CronJob": {"Job"}}[c.sc.Kind]
	if kinds == nil {
		kinds = []string{c.sc.Kind}
	}
	for _, kind := range kinds {
		for _, o := range c.list(kind) {
			if !o.statusMatches(kind, pods) {
				return false
			}
		}
	}
	return true
}

// statusMatches reports whether the workload's status counts match the pods. Ready pods must count as available, so true
// implies that minReadySeconds has passed.
func (o *workloadObject) statusMatches(kind string, pods []corev1.Pod) bool {
	active, ready := 0, 0
	for _, p := range pods {
		countsTerminating := kind == "StatefulSet" || kind == "DaemonSet"
		if podutil.IsPodTerminal(&p) || p.DeletionTimestamp != nil && !countsTerminating || kind != "Deployment" && !metav1.IsControlledBy(&p, o) {
			continue
		}
		active++
		if podutil.IsPodReady(&p) {
			ready++
		}
	}
	s := &o.Status
	switch {
	case kind == "Job":
		count, _ := s.Active.(float64)
		return int(count) == active && s.Ready == ready
	case s.ObservedGeneration != o.Generation:
		return false
	case kind == "DaemonSet": // its status describes only the oldest pod of a node
		return active > 1 || s.NumberAvailable == ready
	case strings.HasPrefix(kind, "Replica") && o.Spec.Replicas != active:
		return false
	}
	return s.Replicas == active && s.AvailableReplicas == ready
}

// resync forces a full controller sync: it writes a wrong status and waits for the controller to correct it, which is
// the last step of a sync. It returns false if the workload changed meanwhile.
func (c *clusterRun) resync() bool {
	list := c.list(c.sc.Kind)
	if len(list) == 0 || c.sc.Kind == "Job" && list[0].result() != "" {
		return true
	}
	patch, stillWrong := map[string]any{"observedGeneration": 0}, func(o workloadObject) bool { return o.Status.ObservedGeneration == 0 }
	switch c.sc.Kind {
	case "Job":
		patch, stillWrong = map[string]any{"terminating": 99}, func(o workloadObject) bool { return o.Status.Terminating == 99 }
	case "CronJob":
		active, _ := list[0].Status.Active.([]any)
		if !strings.Contains(c.sc.Steps[c.step].Kubernetes, "started=0") {
			// A write now could conflict with the controller's record of its new Job, which it would then lose track of.
			return !slices.ContainsFunc(c.list("Job"), func(j workloadObject) bool {
				return j.result() == "" && !strings.Contains(fmt.Sprint(active), string(j.UID))
			})
		}
		patch = map[string]any{"active": append(active, corev1.ObjectReference{Namespace: c.namespace, Name: "ghost", UID: "ghost"})}
		stillWrong = func(o workloadObject) bool { return strings.Contains(fmt.Sprint(o.Status.Active), "ghost") }
	}
	err := c.patchStatus(c.sc.Kind, list[0].ObjectMeta, patch)
	if apierrors.IsConflict(err) || apierrors.IsNotFound(err) {
		return false
	}
	require.NoError(c, err)
	for slices.ContainsFunc(c.list(c.sc.Kind), stillWrong) {
		c.pause("a sync")
	}
	return true
}
