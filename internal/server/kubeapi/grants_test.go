package kubeapi

import (
	"context"
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/objects"
)

// endlessLogs serves logs that end only with their request.
type endlessLogs struct{ *fakeAgent }

func (endlessLogs) Logs(agentapi.LogRequest) (agentapi.LogStream, error) {
	return func(ctx context.Context, _ io.Writer, _ func() error) error {
		<-ctx.Done()
		return ctx.Err()
	}, nil
}

func TestPodLogStreamEndsWithItsGrant(t *testing.T) {
	const rule = "{verbs: [get], apiGroups: [''], resources: [pods/log]}"
	granted := parseStoredOnly(t, grant("a", rule))
	for name, left := range map[string][]objects.Object{
		"role": granted[1:], "binding": granted[:1], "rule": parseStoredOnly(t, grant("a", "{verbs: [get], apiGroups: [''], resources: [pods]}")),
	} {
		synctest.Test(t, func(t *testing.T) {
			a, web := &fakeAgent{}, []objects.Object{newPod("web", "web", "main")}
			a.api = New(t.Context(), Options{Version: "v1.37.2", Kubelet: endlessLogs{a}, Snapshot: a.snapshot})
			a.set(append(web, granted...)...)
			ended := make(chan int, 1)
			go func() { ended <- a.do(podUser("a"), http.MethodGet, podsPath+"/web/log?follow=1", "", nil).Code }()
			time.Sleep(time.Minute)
			a.set(granted...)
			time.Sleep(time.Minute)
			require.Empty(t, ended, name)
			a.set(append(web, left...)...)
			time.Sleep(time.Second)
			require.Len(t, ended, 1, name)
			require.Equal(t, http.StatusOK, <-ended)
		})
	}
}

func TestKubeletPodListNeedsAGrantOnTheNode(t *testing.T) {
	node := &corev1.Node{Kind: "Node", Name: "edge"}
	for rule, want := range map[string]int{
		"apiGroups: [''], resources: [nodes/proxy]":                        http.StatusOK,
		"apiGroups: [''], resources: [nodes/pods]":                         http.StatusOK,
		"apiGroups: [''], resources: [nodes/pods], resourceNames: [other]": http.StatusForbidden,
		"apiGroups: [''], resources: [nodes, nodes/stats]":                 http.StatusForbidden,
		"nonResourceURLs: ['*']":                                           http.StatusForbidden,
	} {
		a := newFakeAgent(t.Context(), append(parseStoredOnly(t, grant("a", "{verbs: [get], "+rule+"}")), node, newPod("web", "web", "main"))...)
		for _, path := range []string{"/pods", "/pods/"} {
			w := a.do(podUser("a"), http.MethodGet, path, "", nil)
			require.Equal(t, want, w.Code, rule)
			if want == http.StatusOK {
				require.Equal(t, "web", decode[corev1.PodList](t, w).Items[0].Name)
			}
		}
	}
}
