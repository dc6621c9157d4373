package manifests

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/fsnotify/fsnotify"
	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host/atomicfile"
)

func TestDeleteDoesNotStartExportedDependents(t *testing.T) {
	const pod = `spec: {containers: [{name: main, image: app}]}`
	const spec = `spec: {selector: {matchLabels: {app: web}}, template: {metadata: {labels: {app: web}}, ` + pod + `}}`
	path := t.TempDir()
	require.NoError(t, planApply(t, path, map[string]string{"all.yaml": `apiVersion: v1
kind: List
items:
- {apiVersion: apps/v1, kind: Deployment, metadata: {name: web, uid: a}, ` + spec + `}
- {apiVersion: apps/v1, kind: ReplicaSet, ` + spec + `,
   metadata: {name: web-1, uid: b, ownerReferences: [{apiVersion: apps/v1, kind: Deployment, name: web, uid: a, controller: true}]}}
- {apiVersion: v1, kind: Pod, ` + pod + `,
   metadata: {name: web-1-x, ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: web-1, uid: b, controller: true}]}}
- {apiVersion: v1, kind: ConfigMap, metadata: {name: settings}}
`, "other.yaml": `{apiVersion: v1, kind: Pod, ` + pod + `,
  metadata: {name: web-1-y, ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: web-1, uid: b, controller: true}]}}`}).Commit(t.Context()))
	plan, err := open(t, path).Delete(Selection{Refs: []Ref{NewRef("Deployment", "", "web")}})
	require.NoError(t, err)
	require.NoError(t, plan.Commit(t.Context()))
	require.Equal(t, []string{"settings", "web-1-y"}, installed(t, path))
	require.Len(t, plan.Warnings, 1)
	require.Contains(t, plan.Warnings[0], "without their controller: pod/web-1-y")
}

// TestDeleteReportsUpgradeHooks checks that a Helm upgrade hook Job is reported as deleted, so that its stored result
// is cleared.
func TestDeleteReportsUpgradeHooks(t *testing.T) {
	path := t.TempDir()
	require.NoError(t, planApply(t, path, map[string]string{"a.yaml": `{apiVersion: batch/v1, kind: Job,
  metadata: {name: migrate, annotations: {helm.sh/hook: pre-upgrade}},
  spec: {template: {spec: {restartPolicy: Never, containers: [{name: main, image: app}]}}}}`}).Commit(t.Context()))
	plan, err := open(t, path).Delete(Selection{Refs: []Ref{NewRef("Job", "", "migrate")}})
	require.NoError(t, err)
	require.Len(t, plan.Deleted, 1)
}

func TestDeleteStoredJobResult(t *testing.T) {
	d, job, calls := open(t, t.TempDir()), NewRef("Job", "", "done"), 0
	forget := func(key apps.Key) (bool, error) {
		calls++
		return key.String() == "job/done", nil
	}
	_, err := d.Delete(Selection{Refs: []Ref{job, NewRef("Pod", "", "typo")}, ForgetWorkload: forget})
	require.ErrorContains(t, err, "pod/typo are in no manifest")
	require.Zero(t, calls)
	plan, err := d.Delete(Selection{Refs: []Ref{job}, ForgetWorkload: forget})
	require.NoError(t, err)
	require.Equal(t, []Change{{Object: job, Result: "deleted"}}, plan.Changes)
	_, err = d.Delete(Selection{Refs: []Ref{job, NewRef("Job", "", "typo")}, ForgetWorkload: forget})
	require.ErrorContains(t, err, "only the record of job/done was removed")
}

func TestResolveKind(t *testing.T) {
	path := t.TempDir()
	require.NoError(t, planApply(t, path, map[string]string{
		"a.yaml": "{apiVersion: serving.knative.dev/v1, kind: Service, metadata: {name: web}}",
		"b.yaml": "{apiVersion: gateway.networking.k8s.io/v1, kind: Gateway, metadata: {name: web}}",
	}).Commit(t.Context()))
	for name, want := range map[string]string{
		"service": "Service", "services.serving.knative.dev": "Service.serving.knative.dev", "services.example.com": "",
		"deployments.v1.apps": "Deployment", "Gateways": "Gateway", "networkpolicies": "NetworkPolicy", "all": "",
	} {
		require.Equal(t, want, open(t, path).ResolveKind(name), name)
	}
}

// The agent skips the removal delay for a missing file only if its watcher sees this event.
func TestDeleteIsRecognizedByAWatcher(t *testing.T) {
	path := t.TempDir()
	require.NoError(t, planApply(t, path, map[string]string{"a.yaml": configMap("settings")}).Commit(t.Context()))
	files, err := filepath.Glob(filepath.Join(path, "*.yaml"))
	require.NoError(t, err)
	watcher, err := fsnotify.NewWatcher()
	require.NoError(t, err)
	defer func() { require.NoError(t, watcher.Close()) }()
	require.NoError(t, watcher.Add(path))

	plan, err := open(t, path).Delete(Selection{Refs: []Ref{NewRef("ConfigMap", "", "settings")}})
	require.NoError(t, err)
	require.NoError(t, plan.Commit(t.Context()))
	for timeout := time.After(time.Minute); ; {
		select {
		case event := <-watcher.Events:
			if deleted, ok := atomicfile.TargetOf(event.Name); ok {
				require.Equal(t, files, []string{deleted})
				require.NoFileExists(t, event.Name)
				return
			}
		case <-timeout:
			t.Fatal("no event marks the file as deleted")
		}
	}
}

func TestClusterIssuerIsDeletedWithOrWithoutNamespace(t *testing.T) {
	dir := t.TempDir()
	in, err := Load("a.yaml", []byte("apiVersion: example.com/v1\nkind: ClusterIssuer\nmetadata: {name: ca}\n"), "shop")
	require.NoError(t, err)
	plan, err := open(t, dir).Apply([]*Manifest{in}, ApplyOptions{})
	require.NoError(t, err)
	require.NoError(t, plan.Commit(t.Context()))
	for _, namespace := range []string{"", "shop"} {
		plan, err := open(t, dir).Delete(Selection{Refs: []Ref{NewRef("ClusterIssuer", namespace, "ca")}})
		require.NoError(t, err)
		require.Equal(t, "clusterissuer/ca", plan.Changes[0].Object.String())
	}
}
