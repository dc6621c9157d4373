package sim

import (
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// appKind is how the application of TestReleases is deployed.
type appKind string

const (
	surgeDeployment    appKind = "surge"
	recreateDeployment appKind = "recreate"
	claimDeployment    appKind = "claim"
	statefulSet        appKind = "statefulset"
	daemonSet          appKind = "daemonset"
	coldSidecar        appKind = "sidecar" // a SidecarSet injects the released container into a Deployment
)

var appKinds = []appKind{surgeDeployment, recreateDeployment, claimDeployment, statefulSet, daemonSet, coldSidecar}

const (
	releasedContainer = "server" // gets the new builds
	otherContainer    = "proxy"  // its image never changes
	helperContainer   = "helper" // comes and goes with its SidecarSet
	proxyImage        = "good-proxy"
	backendName       = "backend"
	settingsName      = "settings" // the ConfigMap and its volume
	settingsKey       = "VALUE"
	dataVolume        = "data" // the claim and its volume
)

// application holds the properties that no release changes.
type application struct {
	kind     appKind
	replicas int
	// reader is the container that reads the value when it starts: from a mounted file, or else from a variable.
	reader                   string
	mounted, restartOnChange bool
	// forcesRollback overrides the rule that protects data.
	forcesRollback bool
	// holds forbids a rollback.
	holds bool
	// copiesData means that the workload asks for a copy of its claim before each release.
	copiesData bool
	// migratesInInit means that an init container with the released image mounts the claim too.
	migratesInInit bool
	// sidecarHasData means that the released container of a SidecarSet mounts a claim.
	sidecarHasData bool
	// changesSets means that releases also change [release.helper].
	changesSets bool
	// injectsProxy means that a SidecarSet has the other container, and that each release has its own value for it.
	injectsProxy bool
	// backendStartup is how long the backend takes to become ready, or 0 without one. Until then, the server exits.
	backendStartup time.Duration
}

func newApplication(w *simulation, kind appKind) application {
	a := application{
		kind: kind, replicas: 1 + w.rng.IntN(2), reader: pick(w, []string{releasedContainer, otherContainer}),
		mounted: w.chance(0.5), backendStartup: pick(w, []time.Duration{0, 0, 20 * time.Second, 90 * time.Second}),
	}
	a.restartOnChange = !a.mounted && w.chance(0.5)
	a.forcesRollback = a.hasData() && w.chance(0.3)
	if kind == daemonSet {
		a.replicas = 1
	}
	if kind == coldSidecar {
		a.reader = releasedContainer
	}
	return a
}

func (a application) hasData() bool {
	return a.kind == claimDeployment || a.kind == statefulSet || a.sidecarHasData
}

// isChecked reports whether a new build goes back only if it has changed no data.
func (a application) isChecked() bool { return a.hasData() || a.kind == recreateDeployment }

func (a application) protectsData() bool { return a.hasData() && !a.forcesRollback }

// rollsOut reports whether a release restarts containers. Otherwise it takes effect at their next start.
func (a application) rollsOut(from, to release) bool {
	return from.image != to.image || from.restartedAt != to.restartedAt || a.restartOnChange && from.value != to.value
}

func probedContainer(name, image string) corev1.Container {
	probe := &corev1.Probe{PeriodSeconds: 5}
	probe.TCPSocket = &corev1.TCPSocketAction{Port: intstr.FromInt32(80)}
	return corev1.Container{Name: name, Image: image, ImagePullPolicy: corev1.PullAlways, Args: []string{"forever~1s"}, ReadinessProbe: probe}
}

func (a application) container(name, image string) corev1.Container {
	c := probedContainer(name, image)
	if name == a.reader && a.mounted {
		c.VolumeMounts = []corev1.VolumeMount{{Name: settingsName, MountPath: "/etc/app"}}
	} else if name == a.reader {
		c.EnvFrom = []corev1.EnvFromSource{{ConfigMapRef: &corev1.ConfigMapEnvSource{}}}
		c.EnvFrom[0].ConfigMapRef.Name = settingsName
	}
	if name == releasedContainer && a.hasData() {
		c.VolumeMounts = append(c.VolumeMounts, corev1.VolumeMount{Name: dataVolume, MountPath: "/data"})
	}
	return c
}

func (a application) volumes() (list []corev1.Volume) {
	if a.mounted {
		source := &corev1.ConfigMapVolumeSource{Name: settingsName}
		list = append(list, corev1.Volume{Name: settingsName, ConfigMap: source})
	}
	if a.kind == claimDeployment || a.sidecarHasData {
		source := &corev1.PersistentVolumeClaimVolumeSource{ClaimName: dataVolume}
		list = append(list, corev1.Volume{Name: dataVolume, PersistentVolumeClaim: source})
	}
	return list
}

func (a application) template(v release) (t corev1.PodTemplateSpec) {
	t.Labels, t.Annotations = map[string]string{"app": "yes"}, map[string]string{}
	if !a.injectsProxy {
		t.Spec.Containers = []corev1.Container{a.container(otherContainer, proxyImage)}
	}
	if a.restartOnChange {
		t.Annotations[pod.RestartOnChangeAnnotation] = "true"
	}
	if a.kind != coldSidecar {
		t.Annotations["kubectl.kubernetes.io/restartedAt"] = v.restartedAt
		t.Spec.Containers = append(t.Spec.Containers, a.container(releasedContainer, v.image))
		t.Spec.Volumes = a.volumes()
	}
	if a.migratesInInit {
		mounts := []corev1.VolumeMount{{Name: dataVolume, MountPath: "/data"}}
		t.Spec.InitContainers = []corev1.Container{{Name: "migrate", Image: v.image, Args: []string{"3s:0"}, VolumeMounts: mounts}}
	}
	return t
}

func (a application) workload(v release) apps.Object {
	meta, t, replicas := fileMeta("app"), a.template(v), new(int32(a.replicas))
	if a.forcesRollback {
		meta.Annotations[kruise.AnnotationOnFailure] = kruise.FailRollback
	}
	if a.holds {
		meta.Annotations[kruise.AnnotationOnFailure] = apps.OnFailureHold
	}
	if a.copiesData {
		meta.Annotations[pod.RollbackVolumeAnnotation] = dataVolume
	}
	switch a.kind {
	case statefulSet:
		return &appsv1.StatefulSet{ObjectMeta: meta, Spec: appsv1.StatefulSetSpec{
			Replicas: replicas, Template: t, Selector: &metav1.LabelSelector{},
			VolumeClaimTemplates: []corev1.PersistentVolumeClaim{{Name: dataVolume}},
		}}
	case daemonSet:
		return &appsv1.DaemonSet{ObjectMeta: meta, Spec: appsv1.DaemonSetSpec{Template: t}}
	case recreateDeployment:
		strategy := appsv1.DeploymentStrategy{Type: appsv1.RecreateDeploymentStrategyType}
		return &appsv1.Deployment{ObjectMeta: meta, Spec: appsv1.DeploymentSpec{Replicas: replicas, Template: t, Strategy: strategy}}
	default:
		return &appsv1.Deployment{ObjectMeta: meta, Spec: appsv1.DeploymentSpec{Replicas: replicas, Template: t}}
	}
}

func (a application) sidecarSet(name, image string) *kruise.SidecarSet {
	desired := desiredSet{
		name: name, label: "app", annotations: map[string]string{},
		containers: []desiredSidecar{{Container: a.container(name, image)}},
	}
	set := desired.manifest()
	set.Spec.Volumes = a.volumes()
	return kruise.WithDefaults(set)
}

// deliverManifests adds the manifests to a set, and returns the objects that changed.
func (r *releases) deliverManifests(set *objects.Set) []objects.Ref {
	if r == nil || r.removed {
		return nil
	}
	if !r.declared.sameManifests(r.trials.delivered) {
		r.trials.delivered, r.trials.deliveredAt = r.declared, r.w.now
	}
	r.w.claim.onManifests(r.declared, r.app.holds)
	set.Workloads = []apps.Object{apis.DefaultWorkload(r.app.workload(r.declared))}
	set.Objects = []objects.Object{&corev1.ConfigMap{ObjectMeta: fileMeta(settingsName), Data: map[string]string{settingsKey: r.declared.value}}}
	if r.app.kind == claimDeployment || r.app.sidecarHasData {
		set.Objects = append(set.Objects, &corev1.PersistentVolumeClaim{ObjectMeta: fileMeta(dataVolume)})
	}
	if r.app.kind == coldSidecar {
		set.SidecarSets = []*kruise.SidecarSet{r.app.sidecarSet(releasedContainer, r.declared.image)}
	}
	if r.app.injectsProxy {
		set.SidecarSets = []*kruise.SidecarSet{r.app.sidecarSet(otherContainer, proxyImage)}
	}
	if name := r.declared.helper; name != "" {
		helper := desiredSet{
			name: name, label: "app", annotations: map[string]string{},
			containers: []desiredSidecar{{Container: probedContainer(helperContainer, name)}},
		}
		set.SidecarSets = []*kruise.SidecarSet{kruise.WithDefaults(helper.manifest())}
	}
	r.w.disk.sidecarSets = set.SidecarSets
	if r.app.backendStartup > 0 {
		backend := &appsv1.Deployment{ObjectMeta: fileMeta(backendName)}
		backend.Spec.Strategy.Type = appsv1.RecreateDeploymentStrategyType
		backend.Spec.Template.Spec.Containers = []corev1.Container{probedContainer(backendName, r.backendImage)}
		set.Workloads = append(set.Workloads, apis.DefaultWorkload[apps.Object](backend))
	}
	return r.w.objectNode.storeObjects(set)
}
