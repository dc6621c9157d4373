package podworkers_test

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/podworkers"
	"nodelet.dev/nodelet/runtime"
	"nodelet.dev/nodelet/runtime/convert"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// sharedFields lists, by type, the fields that the packages of the engine implement for the agent and the defaults alike. The agent's
// TestLibraryConfiguresContainersAsTheAgentDoes compares the results.
var sharedFields = map[string]string{
	"Pod":        "apiVersion kind metadata spec",
	"ObjectMeta": "name namespace uid labels",
	"PodSpec": `volumes initContainers containers ephemeralContainers restartPolicy terminationGracePeriodSeconds activeDeadlineSeconds
		dnsConfig hostNetwork hostPID hostIPC shareProcessNamespace securityContext hostname setHostnameAsFQDN hostnameOverride hostAliases
		affinity enableServiceLinks`, // there are no Services to link
	"PodSecurityContext": `runAsUser runAsGroup runAsNonRoot supplementalGroups supplementalGroupsPolicy seccompProfile seLinuxOptions
		sysctls appArmorProfile fsGroup fsGroupChangePolicy`,
	"Container":          sharedContainerFields,
	"EphemeralContainer": sharedContainerFields + " targetContainerName",
	"SecurityContext": `capabilities privileged runAsUser runAsGroup runAsNonRoot readOnlyRootFilesystem allowPrivilegeEscalation
		seccompProfile procMount seLinuxOptions appArmorProfile`,
	"Capabilities": "add drop", "SeccompProfile": "type", "AppArmorProfile": "type localhostProfile",
	"SELinuxOptions": "user role type level", "Sysctl": "name value",

	"Volume":                "name emptyDir hostPath configMap secret downwardAPI projected nfs",
	"VolumeMount":           "name readOnly mountPath subPath subPathExpr mountPropagation recursiveReadOnly",
	"EmptyDirVolumeSource":  "medium mode",
	"HostPathVolumeSource":  "path type",
	"NFSVolumeSource":       "server path readOnly",
	"ConfigMapVolumeSource": "name items defaultMode defaultUser optional", "ConfigMapProjection": "name items optional",
	"SecretVolumeSource": "secretName items defaultMode defaultUser optional", "SecretProjection": "name items optional",
	"DownwardAPIVolumeSource": "items defaultMode defaultUser", "DownwardAPIProjection": "items",
	"ProjectedVolumeSource": "sources defaultMode defaultUser", "VolumeProjection": "configMap secret downwardAPI",
	"KeyToPath": "key path mode user", "DownwardAPIVolumeFile": "path fieldRef resourceFieldRef mode user",

	"EnvVar": "name value valueFrom", "EnvVarSource": "fieldRef resourceFieldRef configMapKeyRef secretKeyRef",
	"EnvFromSource": "prefix configMapRef secretRef", "ConfigMapEnvSource": "name optional", "SecretEnvSource": "name optional",
	"ConfigMapKeySelector": "name key optional", "SecretKeySelector": "name key optional",
	"ObjectFieldSelector": "apiVersion fieldPath", "ResourceFieldSelector": "containerName resource divisor",

	"ContainerPort": "name hostPort containerPort protocol hostIP", "ContainerResizePolicy": "resourceName restartPolicy",
	"ContainerRestartRule": "action exitCodes", "ContainerRestartRuleOnExitCodes": "operator values",
	"Probe": `exec httpGet tcpSocket grpc initialDelaySeconds timeoutSeconds periodSeconds successThreshold failureThreshold
		terminationGracePeriodSeconds`,
	"Lifecycle": "postStart preStop stopSignal", "LifecycleHandler": "exec httpGet tcpSocket sleep",
	"ExecAction": "command", "SleepAction": "seconds", "TCPSocketAction": "port host", "GRPCAction": "port service",
	"HTTPGetAction": "path port host scheme httpHeaders", "HTTPHeader": "name value",
	"PodDNSConfig": "nameservers searches options", "PodDNSConfigOption": "name value", "HostAlias": "ip hostnames",
}

const sharedContainerFields = `name image command args workingDir ports env envFrom resources resizePolicy restartPolicy restartPolicyRules
	volumeMounts terminationMessagePath terminationMessagePolicy imagePullPolicy securityContext stdin stdinOnce tty
	livenessProbe readinessProbe startupProbe lifecycle`

// agentFields lists the other fields, each with a pod that sets it, and with what the program is told.
var agentFields = []struct{ field, pod, want string }{
	{"PodSpec.nodeSelector", "spec: {nodeSelector: {disk: ssd}}", "Warning spec.nodeSelector is ignored"},
	{
		"Affinity.nodeAffinity",
		"spec: {affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: a, operator: Exists}]}]}}}}",
		"Warning spec.affinity.nodeAffinity is ignored",
	},
	{"PodSpec.priority", "spec: {priority: 5}", "Warning spec.priority is ignored"},
	{"PodSpec.priorityClassName", "spec: {priorityClassName: high}", "Warning spec.priorityClassName is ignored"},
	{"PodSpec.preemptionPolicy", "spec: {preemptionPolicy: PreemptLowerPriority}", "Warning spec.preemptionPolicy is ignored"},
	{"PodSpec.resources", "spec: {resources: {limits: {memory: 1Gi}}}", "Warning spec.resources is ignored"},
	{"PodSpec.serviceAccountName", "spec: {serviceAccountName: robot}", "Warning spec.serviceAccountName is ignored"},
	{"PodSpec.serviceAccount", "spec: {serviceAccount: robot}", "Warning spec.serviceAccountName is ignored"},
	{"PodSpec.automountServiceAccountToken", "spec: {automountServiceAccountToken: true}", "Warning spec.automountServiceAccountToken is ignored"},
	{"PodSpec.subdomain", "spec: {subdomain: db}", "Warning spec.subdomain is ignored"},
	{"PodSpec.imagePullSecrets", "spec: {imagePullSecrets: [{name: login}]}", "Warning spec.imagePullSecrets is ignored"},
	{"PodSpec.readinessGates", "spec: {readinessGates: [{conditionType: example.com/open}]}", "Warning spec.readinessGates[0] is ignored"},
	{"PodSpec.dnsPolicy", "spec: {dnsPolicy: Default}", "Warning spec.dnsPolicy is ignored"},
	{"ObjectMeta.annotations", `metadata: {annotations: {nodelet.dev/stopped: "true"}}`, "Warning metadata.annotations[nodelet.dev/stopped] is ignored"},
	{"ObjectMeta.annotations", "metadata: {annotations: {nodelet.dev/pull-fallback: local}}", "Warning metadata.annotations[nodelet.dev/pull-fallback] is ignored"},
	{"ObjectMeta.annotations", "metadata: {annotations: {nodelet.dev/restart-on-change: main}}", "Warning metadata.annotations[nodelet.dev/restart-on-change] is ignored"},
	{"ObjectMeta.annotations", "metadata: {annotations: {nodelet.dev/follow-tags: '@daily'}}", "Warning metadata.annotations[nodelet.dev/follow-tags] has no effect"},
	{"ObjectMeta.annotations", "metadata: {annotations: {nodelet.dev/on-failure: Hold}}", "Warning metadata.annotations[nodelet.dev/on-failure] has no effect without the nodelet agent"},
	{"ObjectMeta.annotations", "metadata: {annotations: {nodelet.dev/pull-falback: local}}", "Warning metadata.annotations[nodelet.dev/pull-falback] has no effect; did you mean"},
	{"EmptyDirVolumeSource.sizeLimit", "spec: {volumes: [{name: data, emptyDir: {sizeLimit: 1Mi}}]}", "Warning spec.volumes[0].emptyDir.sizeLimit is ignored"},
	{"Volume.persistentVolumeClaim", "spec: {volumes: [{name: data, persistentVolumeClaim: {claimName: a}}]}", "Warning spec.volumes[0].persistentVolumeClaim is ignored"},
	{"ResourceRequirements.requests", "spec: {containers: [{resources: {requests: {ephemeral-storage: 1Gi}}}]}", "Warning container main: resources.requests[ephemeral-storage] is ignored"},
	{"ResourceRequirements.limits", "spec: {containers: [{resources: {limits: {ephemeral-storage: 1Gi}}}]}", "Warning container main: resources.limits[ephemeral-storage] is ignored"},

	{"ResourceRequirements.limits", "spec: {containers: [{resources: {limits: {example.com/gpu: 1}}}]}", "resources.limits[example.com/gpu]: not supported"},
	{"Volume.image", "spec: {volumes: [{name: data, image: {reference: a}}]}", "spec.volumes[0].image: not supported"},
	{
		"EnvVarSource.fileKeyRef", "spec: {containers: [{env: [{name: A, valueFrom: {fileKeyRef: {volumeName: data, path: a, key: a, optional: true}}}]}]}",
		"env[0].valueFrom.fileKeyRef: not supported",
	},

	{"PodSpec.runtimeClassName", "spec: {runtimeClassName: gvisor}", `spec.runtimeClassName is "gvisor", and Options.RuntimeHandler is not set`},
	{"PodSpec.hostUsers", "spec: {hostUsers: false}", "spec.hostUsers is false"},
	{"SeccompProfile.localhostProfile", "spec: {securityContext: {seccompProfile: {type: Localhost, localhostProfile: a.json}}}", "seccomp profile a.json does not exist"},
}

// supportedPodFields returns the fields that a local pod may use, each as TYPE.FIELD. It descends only into the fields in enter.
func supportedPodFields(t *testing.T, enter map[string]bool) []string {
	t.Helper()
	rows, err := apis.Explain("Pod") // a field precedes its descendants
	require.NoError(t, err)
	entered := map[string]reflect.Type{"": reflect.TypeFor[corev1.Pod]()} // by path, with a trailing dot
	found := map[string]bool{}
	for _, row := range rows {
		split := strings.LastIndex(row.Field, ".") + 1
		parent, name := entered[row.Field[:split]], strings.TrimSuffix(row.Field[split:], "[]")
		if parent == nil || row.Support != apis.SupportHonoured {
			continue
		}
		field := parent.Name() + "." + name
		found[field] = true
		if enter[field] {
			entered[row.Field+"."] = elementType(parent, name)
		}
	}
	return slices.Collect(maps.Keys(found))
}

// elementType returns the type of the field with a JSON name, without pointers and slices.
func elementType(parent reflect.Type, jsonName string) reflect.Type {
	fields := reflect.VisibleFields(parent)
	i := slices.IndexFunc(fields, func(f reflect.StructField) bool { return strings.HasPrefix(f.Tag.Get("json")+",", jsonName+",") })
	typ := fields[i].Type
	for typ.Kind() == reflect.Pointer || typ.Kind() == reflect.Slice {
		typ = typ.Elem()
	}
	return typ
}

func TestEveryFieldWorksOrIsNamed(t *testing.T) {
	listed := map[string]bool{}
	for typ, names := range sharedFields {
		for name := range strings.FieldsSeq(names) {
			listed[typ+"."+name] = true
		}
	}
	isShared := maps.Clone(listed)
	for _, f := range agentFields {
		listed[f.field] = true
	}
	supported := supportedPodFields(t, isShared)
	require.ElementsMatch(t, supported, slices.Collect(maps.Keys(listed)), "make a new field work with the defaults, or add it to ignored.go")
}

// eventSink collects events as text.
type eventSink struct {
	mu     sync.Mutex
	events []string
}

func (*eventSink) Publish(podworkers.Report) {}
func (*eventSink) Finished(*corev1.Pod)      {}

func (s *eventSink) Event(_ *corev1.Pod, e podworkers.Event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.events = append(s.events, e.Type+" "+e.Message)
}

func (s *eventSink) take() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	text := strings.Join(s.events, "\n")
	s.events = nil
	return text
}

// patched returns a pod that runs, with more fields.
func patched(t *testing.T, patch string) *corev1.Pod {
	t.Helper()
	p := sleeper(func(*corev1.PodSpec) {})
	require.NoError(t, yaml.UnmarshalStrict([]byte(patch), p))
	return p
}

func TestFieldsOfTheAgentAreNamed(t *testing.T) {
	withRuntime(t, func(t *testing.T, fake *fakecri.Server) {
		t.Helper()
		sink := &eventSink{}
		p := newProgram(t, fake, runtime.Options{}).open(podworkers.Config{RootDir: t.TempDir(), Sink: sink})
		for _, f := range agentFields {
			web := patched(t, f.pod)
			err := p.UpdatePod(web)
			p.run(2 * time.Second)
			reports, _ := p.TakeReports()
			told := []string{fmt.Sprint(err), sink.take()}
			for _, r := range reports {
				told = append(told, fmt.Sprint(r.Waits))
			}
			require.Contains(t, strings.Join(told, "\n"), f.want)
			if strings.HasPrefix(f.want, "Warning") && f.field != "Volume.persistentVolumeClaim" {
				require.Len(t, runningContainers(fake, web.UID), 1, "%s is no reason to refuse a pod", f.field)
			}
		}
	})
}

func TestWarningsAreRecordedOnce(t *testing.T) {
	withRuntime(t, func(t *testing.T, fake *fakecri.Server) {
		t.Helper()
		sink, resolvConf := &eventSink{}, filepath.Join(t.TempDir(), "resolv.conf")
		require.NoError(t, os.WriteFile(resolvConf, []byte("nameserver 192.0.2.1\n"), 0o600))
		p := newProgram(t, fake, runtime.Options{ResolvConf: resolvConf})
		p.open(podworkers.Config{RootDir: t.TempDir(), Sink: sink, Runtime: struct{ *runtime.Client }{p.client}})
		web := p.start()
		require.NotContains(t, sink.take(), "Warning")

		web.Annotations = map[string]string{"nodelet.dev/stopped": "true"}
		for _, version := range []string{"1", "2"} {
			web.Labels = map[string]string{"version": version}
			require.NoError(t, p.UpdatePod(web))
			p.run(time.Second)
		}
		require.Equal(t, 1, strings.Count(sink.take(), "is ignored"))

		require.NoError(t, p.UpdatePod(patched(t, "spec: {tolerations: [{operator: Exists}], containers: [{resources: {limits: {example.com/gpu: 1}}}]}")))
		p.run(time.Second)
		require.Regexp(t, `gpu\] is ignored unless Config.Runtime implements it\nNormal spec.tolerations has no effect`, sink.take())
	})
}

// oneValue has every ConfigMap and Secret, each with the key MODE.
type oneValue struct{ mode *atomic.Value }

func (o oneValue) data() map[string]string { return map[string]string{"MODE": o.mode.Load().(string)} }

func (o oneValue) ConfigMap(convert.ObjectKey) (*corev1.ConfigMap, bool) {
	return &corev1.ConfigMap{Data: o.data()}, true
}

func (o oneValue) Secret(convert.ObjectKey) (*corev1.Secret, bool) {
	return &corev1.Secret{StringData: o.data()}, true
}

// It needs no containerd, but the mount namespace of the real tests.
func TestRealVolumesUseTheObjectsOfTheClient(t *testing.T) {
	needs.Isolation(t)
	withRuntime(t, func(t *testing.T, fake *fakecri.Server) {
		t.Helper()
		dir, objects := t.TempDir(), oneValue{&atomic.Value{}}
		objects.mode.Store("strict")
		p := newProgram(t, fake, runtime.Options{Objects: objects}).open(podworkers.Config{RootDir: dir})
		web := patched(t, `spec: {volumes: [{name: data}, {name: a, configMap: {name: a, optional: true}}, {name: b, secret: {secretName: b}},
  {name: c, projected: {sources: [{secret: {name: c, optional: true}}]}}]}`)
		for _, name := range []string{"a", "b", "c"} {
			web.Spec.Containers[0].VolumeMounts = append(web.Spec.Containers[0].VolumeMounts, corev1.VolumeMount{Name: name, MountPath: "/" + name})
		}
		require.NoError(t, p.UpdatePod(web))
		defer p.run(time.Minute) // which unmounts the volumes
		defer p.Dispatch(web.UID, podworkers.Update{Stop: &podworkers.StopRequest{Delete: true}})
		for _, want := range []string{"strict", "lax"} {
			objects.mode.Store(want)
			p.Resync()
			p.run(time.Second)
			files, err := filepath.Glob(filepath.Join(dir, "pods/*/volumes/*/*/MODE"))
			require.NoError(t, err)
			require.Len(t, files, 3)
			for _, file := range files {
				text, err := os.ReadFile(file)
				require.NoError(t, err)
				require.Equal(t, want, string(text), file)
			}
		}
		require.Equal(t, 1, countCalls(fake, "StartContainer"))
	})
}
