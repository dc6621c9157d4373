package agent

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/source"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/podworkers"
	"nodelet.dev/nodelet/podworkers/sidecars"
	"nodelet.dev/nodelet/runtime"
	"nodelet.dev/nodelet/runtime/fakecri"
)

const widePod = `
metadata: {namespace: shop, name: web, labels: {app: web}}
spec:
  hostname: front
  hostAliases: [{ip: 192.0.2.9, hostnames: [db]}]
  dnsPolicy: None
  dnsConfig: {nameservers: [192.0.2.2], searches: [example.com], options: [{name: ndots, value: "2"}]}
  shareProcessNamespace: true
  enableServiceLinks: false
  securityContext:
    {runAsUser: 7, runAsGroup: 8, supplementalGroups: [9], fsGroup: 10, seccompProfile: {type: RuntimeDefault}, sysctls: [{name: kernel.shm_rmid_forced, value: "1"}]}
  volumes: [{name: scratch}, {name: host, hostPath: {path: /etc, type: Directory}}]
  initContainers: [{name: native, image: "a:1", restartPolicy: Always}]
  containers:
  - name: main
    image: a:1
    command: [sh, -c, "sleep 3600"]
    args: [$(MODE)]
    workingDir: /srv
    stdin: true
    tty: true
    ports: [{containerPort: 80, hostPort: 8080}]
    resources: {requests: {cpu: 10m, memory: 16Mi}, limits: {cpu: 100m, memory: 32Mi}}
    securityContext: {capabilities: {add: [NET_ADMIN], drop: [ALL]}, readOnlyRootFilesystem: true, allowPrivilegeEscalation: false}
    lifecycle: {preStop: {sleep: {seconds: 1}}, stopSignal: SIGINT}
    volumeMounts: [{name: scratch, mountPath: /scratch}, {name: host, mountPath: /host, readOnly: true, mountPropagation: HostToContainer}]
    envFrom: [{prefix: APP_, configMapRef: {name: settings}}]
    env:
    - {name: MODE, valueFrom: {configMapKeyRef: {name: settings, key: mode}}}
    - {name: PASSWORD, valueFrom: {secretKeyRef: {name: login, key: password}}}
    - {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
    - {name: HOST, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
    - {name: MEMORY, valueFrom: {resourceFieldRef: {resource: limits.memory}}}
  os: {name: linux}
`

const wideSidecars = `
selector: {matchLabels: {app: web}}
patchPodMetadata: [{annotations: {example.com/mesh: "on"}}]
volumes: [{name: spool, emptyDir: {}}]
containers:
- name: log
  image: log:1
  podInjectPolicy: AfterAppContainer
  shareVolumePolicy: {type: enabled}
  transferEnv: [{sourceContainerName: main, envName: MODE}]
  volumeMounts: [{name: spool, mountPath: /spool}]
  resourcesPolicy: {targetContainersMode: sum, targetContainersNameRegex: ^main$, resourcesExpr: {limits: {memory: memory*50%}}}
- {name: mesh, image: "mesh:1", upgradeStrategy: {upgradeType: HotUpgrade, hotUpgradeEmptyImage: "empty:1"}}
`

// A program on the engine's defaults runs beside the agent, on the same runtime, and both get the same manifests.
func TestLibraryConfiguresContainersAsTheAgentDoes(t *testing.T) {
	needs.Root(t)
	dir := t.TempDir()
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		web := &corev1.Pod{}
		require.NoError(s, yaml.UnmarshalStrict([]byte(widePod), web))
		values := source.Parse("/values", []byte(`{apiVersion: v1, kind: ConfigMap, metadata: {namespace: shop, name: settings}, data: {mode: fast}}
---
{apiVersion: v1, kind: Secret, metadata: {namespace: shop, name: login}, stringData: {password: swordfish}}`))
		set := s.newSidecarSet("all", wideSidecars)
		s.sendSet(objects.Set{Source: objects.FileSource, Pods: []*corev1.Pod{web}, Objects: values.Objects, SidecarSets: []*kruise.SidecarSet{set}})
		s.advance(5 * time.Second)

		ctx, cancel := context.WithCancel(s.Context())
		defer cancel()
		options := runtime.Options{RuntimeEndpoint: "memory", Dialer: s.cri.Bufconn(), Objects: s.a.components.Objects}
		options.Node.Name, options.Node.PodLogsDir = s.cfg.NodeName, filepath.Join(dir, "logs")
		client := runtime.New(options)
		go func() { _ = client.Run(ctx) }()
		workers, err := podworkers.Open(ctx, podworkers.Config{Runtime: client, RootDir: filepath.Join(dir, "root")})
		require.NoError(s, err)
		defer workers.Stop(ctx)
		manifest := "apiVersion: apps.kruise.io/v1beta1\nkind: SidecarSet\nmetadata: {name: all}\nspec:\n" + indented(wideSidecars)
		injected, _, err := sidecars.Inject(web, []byte(manifest))
		require.NoError(s, err)
		injected.UID = "library"
		require.NoError(s, workers.UpdatePod(injected))
		s.advance(3 * time.Minute)

		want := s.configsOf(string(s.uid("web")), filepath.Dir(s.cfg.RootDirectory))
		require.Len(s, want, 6)
		require.Equal(s, want, s.configsOf("library", dir))
		require.Empty(s, s.calls("StopContainer", "web"), "neither touches the other's pod")
	})
}
