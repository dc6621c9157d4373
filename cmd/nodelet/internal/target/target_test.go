package target

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
)

// newPod returns a pod with the label app. Its owner, if any, is KIND/NAME.
func newPod(namespace, name, app, owner string) corev1.Pod {
	p := corev1.Pod{
		Namespace: namespace, Name: name, UID: types.UID(name), Labels: map[string]string{"app": app},
	}
	if owner != "" {
		p.Annotations = map[string]string{apps.Annotation: owner}
	}
	return p
}

func testObjects() Objects {
	run := newPod("default", "backup-29-0", "backup", "CronJob/backup")
	run.OwnerReferences = []metav1.OwnerReference{{Kind: "Job", Name: "backup-29"}}
	clustered := newPod("default", "dns-5d4-x7k", "dns", "")
	clustered.Labels["pod-template-hash"] = "5d4"
	clustered.OwnerReferences = []metav1.OwnerReference{{Kind: "ReplicaSet", Name: "dns-5d4"}}
	return Objects{
		Pods: []corev1.Pod{
			newPod("default", "web-0", "web", "Deployment/web"), newPod("default", "web-1", "web", "Deployment/web"),
			newPod("default", "web-7", "other", ""), newPod("shop", "db-0", "web", "StatefulSet/db"), run, clustered,
			newPod("svc", "x", "", ""), newPod("job", "x", "", ""), newPod("pod", "x", "", ""), newPod("secrets", "x", "", ""),
		},
		Workloads: []agentapi.WorkloadState{{Kind: "Job", Namespace: "default", Name: "x"}},
	}
}

func resolve(t *testing.T, arg string, o Options) (Target, error) {
	t.Helper()
	q, err := Parse(strings.Fields(arg), o)
	require.NoError(t, err, arg)
	in := testObjects()
	if q.Name == "web" {
		in.Service = &corev1.Service{Spec: corev1.ServiceSpec{Selector: map[string]string{"app": "web"}}}
	}
	return q.Resolve(in)
}

func TestResolve(t *testing.T) {
	const web = "default/web-0 default/web-1"
	for _, c := range []struct {
		arg  string
		o    Options
		want string
	}{
		{arg: "web-0", want: "default/web-0"},
		{arg: "po/web-0", want: "default/web-0"},
		{arg: "shop/db-0", want: "shop/db-0"},
		{arg: "shop/pods/db-0", want: "shop/db-0"},
		{arg: "db-0", o: Options{Namespace: "shop"}, want: "shop/db-0"},
		{arg: "deploy/web", want: web},
		{arg: "Deployment.apps/web", want: web},
		{arg: "sts/db", o: Options{Namespace: "shop"}, want: "shop/db-0"},
		{arg: "svc/web", want: web},
		{arg: "cj/backup", want: "default/backup-29-0"},
		{arg: "job/backup-29", want: "default/backup-29-0"},
		{arg: "deploy/dns", want: "default/dns-5d4-x7k"},
		{o: Options{Selector: "app=web"}, want: web + " shop/db-0"},
		{o: Options{Selector: "app=web", Namespace: "default"}, want: web},
		// A namespace that is named like a kind.
		{arg: "svc/x", want: "svc/x"},
		{arg: "pod/x", want: "pod/x"},
		{arg: "secrets/x", want: "secrets/x"},
		{arg: "job/x", want: "job/x"},
		{arg: "job/x", o: Options{Namespace: "job"}, want: "job/x"},
		{arg: "job/x", o: Options{Namespace: "default"}},
		{arg: "default/job/x"},
	} {
		got, err := resolve(t, c.arg, c.o)
		require.NoError(t, err, c)
		var names []string
		for _, p := range got.Pods {
			names = append(names, p.Namespace+"/"+p.Name)
		}
		require.Equal(t, c.want, strings.Join(names, " "), c)
	}
}

func TestPreferWorkloadAppliesOnlyToWorkloadsThatExist(t *testing.T) {
	for arg, kind := range map[string]string{"job/x": "Job", "svc/x": "Pod"} {
		q, err := Parse([]string{arg}, Options{})
		require.NoError(t, err)
		q.PreferWorkload = true
		in := testObjects()
		in.Service = &corev1.Service{}
		got, err := q.Resolve(in)
		require.NoError(t, err)
		require.Equal(t, kind, got.Kind)
		got, err = q.Resolve(Objects{Pods: in.Pods})
		require.NoError(t, err)
		require.True(t, got.IsPod())
	}
}

func TestParseRejectsInvalidNames(t *testing.T) {
	for _, arg := range []string{"", "/", "pod/", "/web", "a/b/c", "a/pod/c/d", "blog/web", "blog/pod/web"} {
		_, err := Parse([]string{arg}, Options{Namespace: "shop"})
		require.Error(t, err, arg)
	}
	_, err := Parse(nil, Options{Selector: " "})
	require.Error(t, err, "it would select every pod")
	_, err = ParseObjects([]string{"deployment"}, Options{})
	require.ErrorContains(t, err, "is a kind")
}

func TestMatchesEventsOfDeletedPods(t *testing.T) {
	for arg, byPod := range map[string]map[string]bool{
		"deploy/web": {
			"default/web-0": true, "default/web-5": true, "default/web-surge": true,
			"default/web-7": false, "default/web-1-0": false, "default/web-api-0": false, "shop/web-5": false,
		},
		"cronjob/backup": {"default/backup-28-0": true, "default/backup-0": false},
		"gone":           {"default/gone": true, "shop/gone": true, "default/web-0": false},
		"job/gone":       {"job/gone": true, "default/gone-0": true, "default/gone": false},
	} {
		got, _ := resolve(t, arg, Options{})
		for name, want := range byPod {
			namespace, name, _ := strings.Cut(name, "/")
			require.Equal(t, want, got.MatchesEventObject(corev1.ObjectReference{Kind: "Pod", Namespace: namespace, Name: name}), "%s %s", arg, name)
		}
	}
}

func TestBestPodIsReadyAndNotTerminating(t *testing.T) {
	ready := corev1.PodStatus{Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}}
	worstFirst := []*corev1.Pod{
		{Status: corev1.PodStatus{Phase: corev1.PodSucceeded}},
		{DeletionTimestamp: &metav1.Time{}, Status: ready},
		{Status: corev1.PodStatus{Phase: corev1.PodPending}},
		{Status: corev1.PodStatus{Phase: corev1.PodRunning}},
		{Status: corev1.PodStatus{ContainerStatuses: []corev1.ContainerStatus{{State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}}}}},
		{Status: ready},
	}
	for i, want := range worstFirst {
		require.Same(t, want, BestPod(worstFirst[:i+1]), i)
	}
}

func TestDefaultContainerIsNotAnInjectedOne(t *testing.T) {
	injected := corev1.Container{Name: "proxy", Env: []corev1.EnvVar{{Name: "IS_INJECTED", Value: "true"}}}
	p := newPod("default", "web", "", "")
	p.Spec.Containers = []corev1.Container{injected, {Name: "app"}, {Name: "cache"}}
	name, note, err := Container(&p, "")
	require.NoError(t, err)
	require.Equal(t, "app", name)
	require.Equal(t, "container app of pod web; -c selects another one of: proxy, app, cache", note)
	p.Spec.Containers = []corev1.Container{injected, injected}
	name, _, err = Container(&p, "")
	require.NoError(t, err)
	require.Equal(t, "proxy", name)
}
