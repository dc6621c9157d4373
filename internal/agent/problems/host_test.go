package problems

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/images"
	"nodelet.dev/nodelet/internal/network"
	"nodelet.dev/nodelet/internal/node/eviction"
)

// stateWithRuns has a CronJob whose pod "old" has succeeded, and whose pod "new" runs.
func stateWithRuns() *State {
	job := &batchv1.CronJob{Name: "a"}
	s := &State{}
	s.Initialized, s.Workloads = true, []workload.Progress{{Key: apps.KeyOf(job), Object: job}}
	for i, uid := range []types.UID{"old", "new"} {
		s.Pods = append(s.Pods, corev1.Pod{
			UID: uid, CreationTimestamp: metav1.Unix(int64(i), 0), Annotations: map[string]string{apps.Annotation: "CronJob/a"},
			Status: corev1.PodStatus{Phase: corev1.PodRunning, PodIP: "10.88.0.2"},
		})
	}
	s.Pods[0].Status.Phase = corev1.PodSucceeded
	return s
}

func TestFaultsOfTheHost(t *testing.T) {
	in := func(uid types.UID) map[types.UID][]Mount { return map[types.UID][]Mount{uid: {{HostPath: "TOKEN"}}} }
	lost := map[types.UID]network.RuleFault{"new": {LostHostPorts: true}}
	conflict := func(prefix string) func(*State) {
		return func(s *State) { s.Network.Conflicts = []netip.Prefix{netip.MustParsePrefix(prefix)} }
	}
	for name, tt := range map[string]struct {
		edit func(*State)
		want string
	}{
		"hidden volume":         {func(s *State) { s.Storage.Hiding = in("new") }, "HiddenVolume cronjob/a 0s"},
		"former disk":           {func(s *State) { s.Storage.OnFormerDisk = map[types.UID][]Mount{"new": {{}}} }, "HiddenVolume cronjob/a 0s"},
		"hidden in last run":    {func(s *State) { s.Storage.Hiding, s.Pods = in("old"), s.Pods[:1] }, "HiddenVolume cronjob/a 0s"},
		"hidden in earlier run": {func(s *State) { s.Storage.Hiding = in("old") }, ""},
		"read-only volume":      {func(s *State) { s.Storage.ReadOnly = in("new") }, "ReadOnlyDisk cronjob/a 0s"},
		"read-only after run":   {func(s *State) { s.Storage.ReadOnly, s.Pods = in("old"), s.Pods[:1] }, ""},
		"read-only node":        {func(s *State) { s.Storage = Storage{ReadOnly: in("new"), ReadOnlyDirs: []string{"/var"}} }, "ReadOnlyDisk node 0s"},
		"lost rules":            {func(s *State) { s.Network.Rules = lost }, "NetworkBroken cronjob/a 30s"},
		"terminating pod": {func(s *State) {
			s.Network.Rules, s.Pods[1].DeletionTimestamp = lost, &metav1.Time{Time: time.Unix(1, 0)}
		}, ""},
		"low disk": {func(s *State) { s.LowDisks = []eviction.LowDisk{{Path: "/var", FreeBytes: 2, EvictionBytes: 1}} }, "Pressure node 0s"},
		"refused pull": {func(s *State) {
			s.RefusedPulls = []images.Refusal{{Owner: s.Workloads[0].Key, Message: "TOKEN"}, {Owner: apps.Key{Kind: "Job"}}}
		}, "PullRefused cronjob/a 0s"},
		"no Service rules":     {func(s *State) { s.Network.ServicesError = "TOKEN" }, "NetworkBroken node 2m0s"},
		"agent's port":         {func(s *State) { s.Network.ListenErrors = []string{"TOKEN"} }, "NetworkBroken node 2m0s"},
		"pod network overlaps": {conflict("10.88.0.0/16"), "NetworkBroken node 2m0s"},
		"Docker overlaps":      {conflict("172.17.0.0/16"), ""},
		"clock is behind":      {func(s *State) { s.Workloads[0].Status.ScheduleBlocked = "no Job starts" }, "JobMissed cronjob/a 15m0s"},
	} {
		s := stateWithRuns()
		tt.edit(s)
		var got []string
		for _, f := range Find(s) {
			got = append(got, fmt.Sprint(f.Kind, " ", f.Object, " ", f.Grace))
			require.NotEmpty(t, f.Remedy, name)
			require.NotContains(t, f.Cause+f.Remedy, "TOKEN", name)
		}
		require.Equal(t, tt.want, strings.Join(got, ", "), name)
	}
}

func TestNoRemedyRestartsBeforeHiddenDataIsSaved(t *testing.T) {
	s := stateWithRuns()
	s.Network.Rules = map[types.UID]network.RuleFault{"new": {LostHostPorts: true}}
	require.Regexp(t, "^run nodelet stop", Find(s)[0].Remedy)
	s.Storage.Hiding = map[types.UID][]Mount{"new": {{}}}
	require.Regexp(t, "^first copy out .*; then run nodelet stop", Find(s)[0].Remedy)
}
