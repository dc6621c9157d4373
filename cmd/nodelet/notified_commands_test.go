package main

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/agent/notify"
	"nodelet.dev/nodelet/internal/agent/problems"
	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/images"
	"nodelet.dev/nodelet/internal/network"
	"nodelet.dev/nodelet/internal/network/policies"
	"nodelet.dev/nodelet/internal/source"
)

// brokenNode returns a state that has every kind of problem.
func brokenNode() *problems.State {
	s := &problems.State{
		Now: time.Now(), Objects: objects.NewCache(), Services: func() []*corev1.Service { return nil },
		RuntimeErr: errors.New("refused"), ConfigProblem: "unknown field", Notifications: problems.Delivery{Refusals: 3},
		Pressures: []agentapi.PressureState{{Condition: "DiskPressure"}}, KeptFile: problems.KeptFile{Unused: []string{"/var/kept.old"}},
		FollowedTags:   []agentapi.FollowedTag{{Kind: "Deployment", Namespace: "shop", Name: "web", Problem: "403", ProblemPersists: true}},
		ClosedServices: []problems.ClosedService{{Service: &corev1.Service{Name: "web"}}},
		RemovedOrigins: []string{"/my apps/db.yaml"},
		Sources: []problems.Source{{Name: "file", Origin: "/my apps", Problems: []objects.Problem{
			{Origin: "/my apps/a.yaml", Reason: "Invalid"},
			{Origin: "/my apps", Reason: objects.ReasonUnreadable},
			{Origin: "/my apps/old/db.yaml", Reason: objects.ReasonInSubdirectory},
			{Origin: "/my apps/b.yaml", Reason: objects.ReasonSecretsExposed},
			{Origin: "/my apps/c.yaml", Reason: objects.ReasonUnsafe},
		}}},
	}
	s.Initialized, s.PoliciesErr = true, errors.New("no nft")
	s.Policies = policies.Of(source.Parse("a.yaml", []byte("{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: a}}")).StoredOnly)
	add := func(o apps.Object, name string, edit func(w *workload.Progress, p *corev1.Pod)) {
		o.SetNamespace("shop")
		o.SetName(name)
		w := workload.Progress{Key: apps.KeyOf(o), Object: o, Status: apps.Status{Replicas: 1}}
		p := corev1.Pod{
			Namespace: "shop", Name: name + "-0", UID: types.UID(name), Annotations: map[string]string{apps.Annotation: w.Key.Kind + "/" + name},
		}
		p.Spec = corev1.PodSpec{RestartPolicy: corev1.RestartPolicyAlways, Containers: []corev1.Container{{Name: "main", Image: "app:1"}}}
		p.Status.Phase = corev1.PodRunning
		edit(&w, &p)
		s.Workloads, s.Pods = append(s.Workloads, w), append(s.Pods, p)
	}
	add(&appsv1.Deployment{}, "web", func(w *workload.Progress, p *corev1.Pod) {
		history := &w.State.Rollout.ReleaseState
		history.State, history.Failure = revision.Restored, revision.NewFailure(p.Name, revision.Container{}, "did not listen")
		history.Failure.Overdue, history.Failure.DidNotListen, history.Release.Retries = true, true, 2
		w.Status.Failure = history.Published()
		p.Spec.Containers[0].EnvFrom = []corev1.EnvFromSource{{SecretRef: &corev1.SecretEnvSource{}}}
		p.Spec.Containers[0].EnvFrom[0].SecretRef.Name = "db"
		s.MemoryKills = map[types.UID]map[string][]time.Duration{p.UID: {"main": {0, 0, 0}}}
		s.RefusedPulls = []images.Refusal{{Owner: w.Key, Image: "app:1"}}
		s.Network.Rules = map[types.UID]network.RuleFault{p.UID: {LostHostPorts: true, ShadowedBy: []string{"CNI-DN-1", "CNI-DN-2"}}}
		s.Storage.ReadOnly = map[types.UID][]problems.Mount{p.UID: {{}}}
	})
	onDelete := &appsv1.StatefulSet{}
	onDelete.Spec.UpdateStrategy.Type = appsv1.OnDeleteStatefulSetStrategyType
	add(onDelete, "db", func(w *workload.Progress, p *corev1.Pod) {
		w.Status.Reason, s.Outdated = apps.ReasonAvailable, map[types.UID][]string{p.UID: {"main"}}
	})
	add(&appsv1.Deployment{}, "api", func(w *workload.Progress, p *corev1.Pod) {
		w.Status.Reason = apps.ReasonWaitingForHook
		s.Storage.Hiding = map[types.UID][]problems.Mount{p.UID: {{Path: "/var/lib/data", SubPath: "data"}}}
	})
	add(&batchv1.CronJob{}, "backup", func(w *workload.Progress, p *corev1.Pod) {
		w.State.LastFailure, w.State.Missed.Dropped, w.Status.ScheduleBlocked = "BackoffLimitExceeded", s.Now, "the clock is behind"
		s.Storage.OnFormerDisk = map[types.UID][]problems.Mount{p.UID: {{}}}
	})
	add(&batchv1.Job{}, "migrate", func(w *workload.Progress, p *corev1.Pod) {
		w.Object.SetAnnotations(map[string]string{"helm.sh/hook": "pre-upgrade"})
		w.Status.Reason, apis.TemplateOf(w.Object).Spec = "BackoffLimitExceeded", p.Spec
	})
	return s
}

// notified returns the message that a receiver gets about one problem.
func notified(t *testing.T, p agentapi.Problem) notify.Message {
	t.Helper()
	messages := make(chan notify.Message, 1)
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var m notify.Message
		assert.NoError(t, json.NewDecoder(r.Body).Decode(&m))
		messages <- m
	}))
	t.Cleanup(receiver.Close)
	sender := &notify.Sender{
		Node: "edge", Changed: make(chan struct{}, 1), Receiver: func() notify.Receiver { return notify.Receiver{URL: receiver.URL} },
		Problems: func() []problems.Notice { return []problems.Notice{{Confirmed: p, Latest: p}} },
	}
	sender.Changed <- struct{}{}
	done := make(chan error)
	go func() { done <- sender.Run(t.Context()) }()
	t.Cleanup(func() { require.NoError(t, <-done) })
	return <-messages
}

// pastedCommand matches a command up to the end of its line or clause, or up to the word that continues the sentence.
var pastedCommand = regexp.MustCompile("\\b((?:nodelet|systemctl|journalctl|chmod|iptables) .*?)(?:$|[;,`]| (?:and|or|for|shows|names) )")

// programsRunBy returns the arguments of each program that a shell starts for a command line. It runs none of them.
func programsRunBy(t *testing.T, line string) (programs [][]string) {
	t.Helper()
	var script strings.Builder
	for _, name := range []string{"nodelet", "systemctl", "journalctl", "chmod", "iptables"} {
		script.WriteString(name + `() { printf '%s\t' ` + name + ` "$@"; echo; }` + "\n")
	}
	out, err := exec.CommandContext(t.Context(), "sh", "-c", script.String()+line).CombinedOutput()
	require.NoError(t, err, "%s: %s", line, out)
	for printed := range strings.Lines(string(out)) {
		programs = append(programs, strings.Split(strings.TrimSuffix(printed, "\t\n"), "\t"))
	}
	return programs
}

// requireAccepted requires that nodelet accepts some arguments, and that they name only objects of a state.
func requireAccepted(t *testing.T, s *problems.State, args []string) {
	t.Helper()
	top := root()
	top.InitDefaultHelpCmd()
	cmd, rest, err := top.Find(args)
	require.NoError(t, err, args)
	require.NoError(t, cmd.ParseFlags(rest), args)
	require.NoError(t, cmd.ValidateArgs(cmd.Flags().Args()), args)
	name := args[len(args)-1]
	if !strings.Contains(name, "/") {
		return
	}
	q, err := target.Parse([]string{name}, target.Options{})
	require.NoError(t, err, args)
	for i := range s.Workloads {
		if w := &s.Workloads[i]; w.Key == (apps.Key{Kind: q.Kind, NamespacedName: q.Key()}) {
			require.True(t, cmd.Name() != "restart" || workload.CannotRestart(w.Object) == "" || w.CanRunAgain(), args)
			return
		}
	}
	require.Fail(t, "no such workload", args)
}

func TestEveryNotifiedCommandWorksWhenPasted(t *testing.T) {
	s := brokenNode()
	node := &problems.State{Drained: true}
	node.Storage.ReadOnlyDirs, node.Network.ServicesError = []string{"/var"}, "nft has failed"
	kinds, programs := sets.New[string](), sets.New[string]()
	for _, found := range append(problems.Find(s), problems.Find(node)...) {
		kinds.Insert(found.Kind)
		m := notified(t, found.Problem)
		require.Equal(t, [2]string{found.Cause, found.Remedy}, [2]string{m.Problems[0].Cause, m.Problems[0].Remedy})
		for _, match := range pastedCommand.FindAllStringSubmatch(m.Text, -1) {
			if strings.HasPrefix(match[1], "nodelet asks ") { // a sentence about the agent
				continue
			}
			for _, args := range programsRunBy(t, match[1]) {
				programs.Insert(strings.Join(args, "|"))
				if args[0] == "nodelet" {
					requireAccepted(t, s, args[1:])
				}
			}
		}
	}
	require.ElementsMatch(t, apps.ProblemKinds(), kinds.UnsortedList())
	require.Subset(t, programs.UnsortedList(), []string{
		"nodelet|stop|shop/deployment/web", "nodelet|start|shop/deployment/web", "nodelet|undrain", "iptables|-t|nat|-F|CNI-DN-2",
		"chmod|o-rwx|/my apps", "systemctl|reload|nodelet",
	})
}
