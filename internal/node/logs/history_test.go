package logs

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/node/logs/kept"
)

func TestHistoryOfAnApplicationHasAllItsLogs(t *testing.T) {
	log := func(application, kind, workload, podName string) kept.Log {
		key := apps.Key{Kind: kind}
		key.Namespace, key.Name = "default", workload
		return kept.Log{Application: application, Workload: key, Pod: podName}
	}
	all := []kept.Log{
		log("store", "Deployment", "api", "api-0"), log("market", "Deployment", "api", "api-0"),
		log("wiki", "Pod", "wiki", "wiki"), log("wiki", "Deployment", "wiki", "wiki-0"),
	}
	renamed, err := selectLogs(all, agentapi.LogHistoryRequest{Kind: agentapi.KindApplication, Name: "market"})
	require.NoError(t, err)
	require.Equal(t, all[:2], renamed)

	deleted, err := selectLogs(all, agentapi.LogHistoryRequest{Name: "wiki"})
	require.NoError(t, err)
	require.Equal(t, all[2:], deleted)
}
