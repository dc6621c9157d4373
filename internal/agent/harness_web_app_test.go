package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/runtime/convert"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// webApp holds the manifests of the workload "web" and the objects that it references.
type webApp struct {
	corev1.PodTemplateSpec
	kind       string // of the workload, or Pod
	replicas   int32
	value      string // in the ConfigMap and the Secret settings
	priority   int32  // of the default PriorityClass
	overhead   string // CPU of the RuntimeClass vm
	sidecarSet string // spec of the SidecarSet logs, if any
}

// logSidecarSet returns a SidecarSet for pods with the label logs=v2. fields are added to its container.
func logSidecarSet(fields string) string {
	return "selector: {matchLabels: {logs: v2}}\ncontainers: [{name: log, image: 'log:1', " + fields + "}]"
}

const logReadsLabel = `env: [{name: TIER, valueFrom: {fieldRef: {fieldPath: "metadata.labels['tier']"}}}]`

// newWebApp has the native sidecar proxy, and the containers main and helper. An edit that names init adds that init container.
func newWebApp(kind string) *webApp {
	w := &webApp{kind: kind, replicas: 1, value: "a", overhead: "10m", sidecarSet: logSidecarSet("")}
	w.Labels, w.Annotations = map[string]string{"app": "web", "tier": "v1", "logs": "v1"}, map[string]string{}
	w.Spec.InitContainers = []corev1.Container{webContainer("proxy")}
	w.Spec.Containers = []corev1.Container{webContainer("main"), webContainer("helper")}
	w.container("proxy").RestartPolicy = new(corev1.ContainerRestartPolicyAlways)
	return w
}

func webContainer(name string) corev1.Container {
	return corev1.Container{Name: name, Image: name + ":1", Resources: corev1.ResourceRequirements{
		Requests: corev1.ResourceList{"cpu": resource.MustParse("10m"), "memory": resource.MustParse("16Mi")},
		Limits:   corev1.ResourceList{"cpu": resource.MustParse("200m"), "memory": resource.MustParse("128Mi")},
	}}
}

func withNetAdmin() *corev1.SecurityContext {
	return &corev1.SecurityContext{Capabilities: &corev1.Capabilities{Add: []corev1.Capability{"NET_ADMIN"}}}
}

func (w *webApp) clone() *webApp {
	out := *w
	out.PodTemplateSpec = *w.DeepCopy()
	return &out
}

func (w *webApp) container(name string) *corev1.Container {
	for _, list := range [][]corev1.Container{w.Spec.InitContainers, w.Spec.Containers} {
		if i := slices.IndexFunc(list, func(c corev1.Container) bool { return c.Name == name }); i >= 0 {
			return &list[i]
		}
	}
	return nil
}

// edit applies edits that are separated by commas, such as "label tier v2, image main 2". A failure of the property
// test prints this notation, so that it can become a row of a table test.
func (w *webApp) edit(edits string) *webApp {
	for edit := range strings.SplitSeq(edits, ",") {
		f := append(strings.Fields(edit), "", "", "")
		switch f[0] {
		case "":
		case "label":
			w.Labels[f[1]] = f[2]
		case "annotate":
			w.Annotations[f[1]] = f[2]
		case "value":
			w.value = f[1]
		case "sidecar":
			w.sidecarSet = logSidecarSet(map[string]string{
				"label":    logReadsLabel,
				"transfer": "transferEnv: [{sourceContainerName: main, envName: tier}]",
				"limit":    "env: [{name: LIMIT, valueFrom: {resourceFieldRef: {containerName: main, resource: limits.memory}}}]",
				"disk":     "volumeMounts: [{name: disk, mountPath: /disk}]",
			}[f[1]])
			if f[1] == "disk" {
				w.sidecarSet += "\nvolumes: [{name: disk, emptyDir: {}}]"
			}
		default:
			w.editContainer(f)
		}
	}
	return w
}

// editContainer applies an edit whose second field names a container.
func (w *webApp) editContainer(f []string) {
	if f[1] == "init" && w.container("init") == nil {
		w.Spec.InitContainers = slices.Insert(w.Spec.InitContainers, 0, webContainer("init"))
	}
	switch c := w.container(f[1]); f[0] {
	case "image":
		c.Image = c.Name + ":" + f[2]
	case "limit":
		c.Resources.Limits[corev1.ResourceName(f[2])] = resource.MustParse(f[3])
	case "request":
		c.Resources.Requests[corev1.ResourceName(f[2])] = resource.MustParse(f[3])
	case "set":
		c.Env = append(c.Env, corev1.EnvVar{Name: f[2], Value: f[3]})
	case "env":
		c.Env = append(c.Env, corev1.EnvVar{Name: f[2], ValueFrom: variableSource(f[2], f[3])})
	case "mount":
		w.mount(c, f[2], f[3] == "ro")
	case "probe":
		c.ReadinessProbe = &corev1.Probe{Exec: &corev1.ExecAction{Command: []string{"true"}}}
	case "regular": // it turns a native sidecar into a regular container
		c.RestartPolicy = nil
		w.Spec.Containers = append(w.Spec.Containers, *c)
		w.Spec.InitContainers = slices.DeleteFunc(w.Spec.InitContainers, func(other corev1.Container) bool { return other.Name == f[1] })
	case "netadmin":
		c.SecurityContext = withNetAdmin()
	case "resizerestart":
		c.ResizePolicy = []corev1.ContainerResizePolicy{{ResourceName: corev1.ResourceName(f[2]), RestartPolicy: corev1.RestartContainer}}
	default:
		panic("unknown edit: " + f[0])
	}
}

func variableSource(name, container string) *corev1.EnvVarSource {
	settings := corev1.LocalObjectReference{Name: "settings"}
	switch {
	case name == "config":
		return &corev1.EnvVarSource{ConfigMapKeyRef: &corev1.ConfigMapKeySelector{LocalObjectReference: settings, Key: "value"}}
	case name == "secret":
		return &corev1.EnvVarSource{SecretKeyRef: &corev1.SecretKeySelector{LocalObjectReference: settings, Key: "value"}}
	case strings.Contains(name, "."):
		ref := &corev1.ResourceFieldSelector{ContainerName: container, Resource: name}
		if strings.HasSuffix(name, ".cpu") {
			ref.Divisor = resource.MustParse("1m")
		}
		return &corev1.EnvVarSource{ResourceFieldRef: ref}
	}
	return &corev1.EnvVarSource{FieldRef: &corev1.ObjectFieldSelector{FieldPath: "metadata.labels['" + name + "']"}}
}

// mount mounts VOLUME or VOLUME/SUBPATH. The name's prefix selects the volume type.
func (w *webApp) mount(c *corev1.Container, path string, readOnly bool) {
	name, sub, _ := strings.Cut(path, "/")
	v := corev1.Volume{Name: name}
	switch kind, _, _ := strings.Cut(name, "-"); kind {
	case "disk":
		v.EmptyDir = &corev1.EmptyDirVolumeSource{}
	case "memory":
		v.EmptyDir = &corev1.EmptyDirVolumeSource{Medium: corev1.StorageMediumMemory}
	case "config":
		v.ConfigMap = &corev1.ConfigMapVolumeSource{Name: "settings"}
	case "downward":
		v.DownwardAPI = &corev1.DownwardAPIVolumeSource{Items: []corev1.DownwardAPIVolumeFile{
			{Path: "tier", FieldRef: variableSource("tier", "").FieldRef},
			{Path: "limit", ResourceFieldRef: variableSource("limits.memory", "main").ResourceFieldRef},
		}}
	}
	if !slices.ContainsFunc(w.Spec.Volumes, func(other corev1.Volume) bool { return other.Name == name }) {
		w.Spec.Volumes = append(w.Spec.Volumes, v)
	}
	c.VolumeMounts = append(c.VolumeMounts, corev1.VolumeMount{
		Name: name, SubPath: sub, MountPath: "/" + strings.ReplaceAll(path, "/", "."), ReadOnly: readOnly,
	})
}

func (w *webApp) manifests(s *testAgent) objects.Set {
	w = w.clone()
	set := objects.Set{Source: "file", Objects: []objects.Object{
		&corev1.ConfigMap{ObjectMeta: metaOf("settings"), Data: map[string]string{"value": w.value}},
		&corev1.Secret{ObjectMeta: metaOf("settings"), Data: map[string][]byte{"value": []byte(w.value)}},
		defaultClass("normal", w.priority),
	}}
	if w.sidecarSet != "" {
		set.SidecarSets = append(set.SidecarSets, s.newSidecarSet("logs", w.sidecarSet))
	}
	meta, template, selector := metaOf("web"), w.PodTemplateSpec, metav1.SetAsLabelSelector(map[string]string{"app": "web"})
	var o apps.Object
	switch w.kind {
	case "Deployment":
		o = &appsv1.Deployment{ObjectMeta: meta, Spec: appsv1.DeploymentSpec{Replicas: &w.replicas, Selector: selector, Template: template}}
	case "StatefulSet":
		o = &appsv1.StatefulSet{ObjectMeta: meta, Spec: appsv1.StatefulSetSpec{Replicas: &w.replicas, Selector: selector, Template: template}}
	case "DaemonSet":
		o = &appsv1.DaemonSet{ObjectMeta: meta, Spec: appsv1.DaemonSetSpec{Selector: selector, Template: template}}
	default:
		w.Namespace, w.Name = "shop", "web-0"
		set.Pods = []*corev1.Pod{{ObjectMeta: w.ObjectMeta, Spec: w.Spec}}
		return set
	}
	set.Workloads = []apps.Object{apis.DefaultWorkload(o)}
	return set
}

// webFixture runs a webApp on a whole agent.
type webFixture struct {
	*testAgent
	app *webApp
}

// withWebApp starts the app on a new agent. Memory emptyDirs and subPaths need unshare.Require.
func withWebApp(t *testing.T, app *webApp, test func(r *webFixture)) {
	t.Helper()
	withWebAppFrom(t, app, app.manifests, test)
}

// withWebAppFrom is withWebApp for a test that extends the app's first manifests.
func withWebAppFrom(t *testing.T, app *webApp, manifests func(*testAgent) objects.Set, test func(r *webFixture)) {
	t.Helper()
	r := &webFixture{app: app}
	programs := map[string]fakecri.Program{"init": r.program, "proxy": r.program, "main": r.program, "helper": r.program, "log": r.program}
	withAgent(t, fakecri.Options{Programs: programs}, fileSource, func(s *testAgent) {
		r.testAgent = s
		defer func() { s.send("file"); s.advance(20 * time.Second) }() // unmounts the volumes
		if app.Spec.RuntimeClassName != nil {
			r.configureRuntimeClass()
		}
		r.sendSet(manifests(s))
		r.advance(20 * time.Second)
		test(r)
	})
}

func (r *webFixture) configureRuntimeClass() {
	overhead := config.RuntimeOverhead{PodFixed: map[string]string{"cpu": r.app.overhead}}
	r.cfg.RuntimeClasses = []config.RuntimeClass{{Name: "vm", Handler: "other", Overhead: overhead}}
	r.restart()
}

// startRollout delivers edits without waiting for the rollout.
func (r *webFixture) startRollout(edits string) { r.sendSet(r.app.edit(edits).manifests(r.testAgent)) }

func (r *webFixture) apply(edits string) {
	r.startRollout(edits)
	r.advance(90 * time.Second)
}

// program writes its image name and its startup environment and files to each writable emptyDir, unless already
// written. It crashes if its tag is "bad" or its memory limit at startup is below 32Mi, and takes 2 s to stop.
func (r *webFixture) program(ctx context.Context, p *fakecri.Process) int {
	created := r.created(p.UID, p.Name, p.Attempt)
	image := created.GetAnnotations()[convert.AnnotationContainerImage]
	input := fmt.Append(nil, image, " ", p.Env)
	for _, m := range created.GetMounts() {
		path := m.GetContainerPath()
		if (strings.HasPrefix(path, "/config") || strings.HasPrefix(path, "/downward")) && (p.Name == "init" || strings.Contains(path, ".")) {
			input = fmt.Append(input, " ", contentOf(m.GetHostPath()))
		}
	}
	for _, m := range created.GetMounts() {
		if path := m.GetContainerPath(); !m.GetReadonly() && (strings.HasPrefix(path, "/disk") || strings.HasPrefix(path, "/memory")) {
			if _, err := os.Stat(filepath.Join(m.GetHostPath(), p.Name)); err != nil {
				assert.NoError(r, os.WriteFile(filepath.Join(m.GetHostPath(), p.Name), input, 0o600))
			}
		}
	}
	if limit := created.GetLinux().GetResources().GetMemoryLimitInBytes(); strings.HasSuffix(image, ":bad") || limit > 0 && limit < 32<<20 {
		p.Sleep(500 * time.Millisecond)
		return 1
	}
	if p.Name == "init" {
		p.Sleep(37 * time.Millisecond) // otherwise the exit has the same virtual time as the inspection after the start
		return 0
	}
	select {
	case <-ctx.Done():
	case <-p.Terminated():
		p.Sleep(2 * time.Second)
	}
	return 0
}

// contentOf renders a file or directory tree, skipping the atomic writer's ".." entries.
func contentOf(path string) string {
	if text, err := os.ReadFile(path); err == nil {
		return string(text)
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return err.Error()
	}
	var files []string
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), "..") {
			files = append(files, e.Name()+"="+contentOf(filepath.Join(path, e.Name())))
		}
	}
	return "{" + strings.Join(files, ", ") + "}"
}

// observedState returns the state of all pods in the runtime and the file system, keyed by "POD CONTAINER ASPECT".
func (r *webFixture) observedState() map[string]string {
	state := map[string]string{}
	for _, p := range r.a.Pods(r.Context()).Items {
		state[p.Name] = fmt.Sprint(p.Labels, p.Status.Phase, p.Status.QOSClass, *p.Spec.Priority, p.Spec.Overhead.Cpu())
	}
	for _, c := range r.cri.Snapshot().Containers {
		if c.State == runtimeapi.ContainerState_CONTAINER_EXITED && c.Name != "init" {
			continue
		}
		keyPrefix, created := c.Labels[convert.LabelPodName]+" "+c.Name+" ", proto.CloneOf(r.created(c.UID, c.Name, c.Attempt))
		state[keyPrefix+"state"] += c.State.String()
		for _, e := range created.GetEnvs() {
			state[keyPrefix+"$"+e.GetKey()] = string(e.GetValue())
		}
		for _, m := range created.GetMounts() {
			r.addMountState(state, keyPrefix, m)
			m.HostPath = ""
		}
		if c.Name != "init" {
			status, err := r.cri.ContainerStatus(r.Context(), &runtimeapi.ContainerStatusRequest{ContainerId: c.ID})
			require.NoError(r, err)
			effective := proto.CloneOf(status.GetStatus().GetResources().GetLinux())
			effective.OomScoreAdj = 0 // follows the memory request, but CRI cannot change it in a running container
			// containerd reads a missing swap limit as the memory limit.
			effective.MemorySwapLimitInBytes = cmp.Or(effective.GetMemorySwapLimitInBytes(), effective.GetMemoryLimitInBytes())
			state[keyPrefix+"resources"] = effective.String()
		}
		created.Envs, created.Linux.Resources, created.Metadata.Attempt, created.LogPath = nil, nil, 0, ""
		delete(created.Labels, convert.LabelPodUID)
		// Exclude the agent's internal annotations from the comparison.
		for _, name := range []string{convert.AnnotationRestartCount, convert.AnnotationResources, convert.AnnotationConfigDataHash, "nodelet.dev/inputs", convert.AnnotationHash} {
			delete(created.Annotations, name)
		}
		state[keyPrefix+"config"] = created.String()
	}
	return state
}

func (r *webFixture) addMountState(state map[string]string, keyPrefix string, m *runtimeapi.Mount) {
	path := m.GetContainerPath()
	if path == "/etc/hosts" { // contains the IP address
		return
	}
	info, err := os.Stat(m.GetHostPath())
	require.NoError(r, err)
	state[keyPrefix+path] = info.Mode().String() + " " + contentOf(m.GetHostPath())
	if strings.HasPrefix(path, "/memory") {
		var stat unix.Statfs_t
		require.NoError(r, unix.Statfs(m.GetHostPath(), &stat))
		state[keyPrefix+path+" size"] = fmt.Sprintf("%d blocks", stat.Blocks)
	}
}

// requireEqualToNew compares the observed state with that of a fresh agent that runs only this version of the app.
func requireEqualToNew(t *testing.T, app *webApp, got map[string]string, editLog string) {
	t.Helper()
	var want map[string]string
	withWebApp(t, app, func(r *webFixture) { want = r.observedState() })
	require.Equal(t, "CONTAINER_RUNNING", want["web-0 main state"], editLog)
	all := maps.Clone(want)
	maps.Copy(all, got)
	var differences []string
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if got[name] != want[name] {
			differences = append(differences, fmt.Sprintf("%s\n  updated: %s\n  new:     %s", name, got[name], want[name]))
		}
	}
	if len(differences) > 0 {
		t.Fatalf("%s\n%d differences:\n%s", editLog, len(differences), strings.Join(differences[:min(len(differences), 8)], "\n"))
	}
}

// actions applies edits, and returns for each affected pod "replace", or the containers that were started or resized.
func (r *webFixture) actions(edits string) map[string]string {
	return r.actionsOf(func() { r.apply(edits) })
}

func (r *webFixture) actionsOf(change func()) map[string]string {
	before := len(r.cri.Calls())
	change()
	verbs := map[string]string{"RunPodSandbox": "replace", "StartContainer": "start ", "UpdateContainerResources": "resize "}
	done, out := map[string][]string{}, map[string]string{}
	for _, c := range r.cri.Calls()[before:] {
		if verb, found := verbs[c.RPC]; found {
			done[c.Pod] = append(done[c.Pod], verb+c.Container)
		}
	}
	for name, list := range done {
		slices.Sort(list)
		if list[0] == "replace" {
			list = list[:1]
		}
		out[name] = strings.Join(list, ", ")
	}
	return out
}

func requireAction(t *testing.T, app *webApp, prepare func(r *webFixture), edit, action, reason string) {
	t.Helper()
	var state map[string]string
	withWebApp(t, app, func(r *webFixture) {
		prepare(r)
		require.Equal(r, action, r.actions(edit)["web-0"])
		if action == "replace" {
			require.Contains(r, strings.Join(r.eventsWithReason("web-0", "Replacing"), "\n"), reason)
		}
		state = r.observedState()
	})
	requireEqualToNew(t, app, state, edit)
}

// restartFromEarlierRelease removes the parts of container hashes and revision IDs that earlier nodelet versions did not write.
func (r *webFixture) restartFromEarlierRelease() {
	require.NoError(r, r.a.stop())
	for _, c := range r.cri.Snapshot().Containers { // the snapshot shares its maps with the runtime
		c.Annotations[convert.AnnotationHash], _, _ = strings.Cut(c.Annotations[convert.AnnotationHash], "+")
	}
	entries, err := r.a.store.LoadEntries("WorkloadState")
	require.NoError(r, err)
	require.Len(r, entries, 1)
	ids := regexp.MustCompile(`("declared":"\w+|"unproven":\["\w+)\.\w+`)
	for name, entry := range entries {
		require.Regexp(r, ids, string(entry))
		require.NoError(r, r.a.store.PutEntry("WorkloadState", name, json.RawMessage(ids.ReplaceAll(entry, []byte("$1")))))
	}
	require.NoError(r, r.a.store.Close())
	r.start()
}

func (r *webFixture) restartWorkload() {
	_, err := r.a.RestartWorkload(r.Context(), r.app.kind, "shop", "web")
	require.NoError(r, err)
	r.advance(90 * time.Second)
}
