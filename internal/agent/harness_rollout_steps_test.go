package agent

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/controller/tags"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// runCommand starts a command Job of the fixture's Deployment. The fixture's images ignore the command, and run until they are stopped.
func (r *rolloutFixture) runCommand(job string) error {
	_, err := r.a.RunCommand(r.Context(), apps.KeyOf(r.web), agentapi.CommandRequest{Job: job, Command: []string{"repair"}})
	r.advance(5 * time.Second)
	return err
}

// rarely is a schedule whose time no test reaches. The tests report the builds themselves.
const rarely = "0 0 1 7 *"

var newBuild = "app:1@sha256:" + strings.Repeat("2", 64)

// findBuild reports a new build of app:1, as a check does.
func (r *rolloutFixture) findBuild(key apps.Key) {
	r.cri.SetImage(fakecri.Image{Ref: newBuild, ID: "sha256:new", Present: true})
	checked := controller.TagsChecked{Key: key, Builds: map[string]tags.Build{"app:1": {ID: "sha256:new", Name: newBuild}}}
	require.NoError(r, r.a.loop.call(r.Context(), func() error { r.a.loop.handleTagsChecked(checked); return nil }))
	r.advance(time.Minute)
}

// withFollower runs web as a follower whose new build has a version.
func withFollower(t *testing.T, version string, test func(r *rolloutFixture)) {
	t.Helper()
	programs := map[string]fakecri.Program{}
	var fixture *rolloutFixture
	programs[newBuild] = func(ctx context.Context, p *fakecri.Process) int { return fixture.program(version)(ctx, p) }
	withRolloutsOf(t, 1, programs, func(r *rolloutFixture) {
		fixture = r
		metav1.SetMetaDataAnnotation(&r.web.ObjectMeta, pod.FollowTagsAnnotation, rarely)
		r.setConfig("env", "a")
		r.setEnvFrom("env")
		test(r)
	})
}

func (r *rolloutFixture) removeManifestFor(d time.Duration) {
	r.sendSet(objects.Set{Source: "file"})
	r.advance(15 * time.Second)
	require.Empty(r, r.running(), "its pods stop at once")
	r.advance(d)
}

// addBarePod adds a bare pod to the manifests.
func (r *rolloutFixture) addBarePod(name, cpu string) *corev1.Container {
	p := fromSource("file", newPod(name))
	p.Spec.Containers[0].Image = "other:1"
	requestCPU(&p.Spec.Containers[0], cpu)
	r.set.Pods = append(r.set.Pods, p)
	return &p.Spec.Containers[0]
}

// withCPUs restarts the agent with the given allocatable CPU.
func (r *rolloutFixture) withCPUs(cpu string) {
	r.allocatable = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse(cpu)}
	r.restart()
}

func (r *rolloutFixture) setEnvValue(value string) {
	r.mainContainer().Env = []corev1.EnvVar{{Name: "VALUE", Value: value}}
}

// usePriorityClass mounts a claim, which rules out a surge pod, and makes the template name the only declared class.
func (r *rolloutFixture) usePriorityClass(name string, globalDefault bool) {
	r.mountClaim("data")
	class := &schedulingv1.PriorityClass{ObjectMeta: metaOf(name), Value: 100, GlobalDefault: globalDefault}
	class.Namespace = ""
	r.set.Objects, r.web.Spec.Template.Spec.PriorityClassName = append(r.set.Objects, class), name
}

// mountClaim replaces the fixture's other objects with one PersistentVolumeClaim, and mounts it in the pod template.
func (r *rolloutFixture) mountClaim(name string) {
	set := podAndClaimManifests(name)
	r.set.Objects, r.web.Spec.Template.Spec.Volumes = set.Objects, set.Pods[0].Spec.Volumes
	r.mainContainer().VolumeMounts = []corev1.VolumeMount{{Name: "data", MountPath: "/data"}}
}

// startAndLoseTag starts the workload, and then leaves its image on the node only as app:2. The fake runtime
// chooses programs by name, so later starts report version 2.
func (r *rolloutFixture) startAndLoseTag(policy corev1.PullPolicy) {
	const id = "sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
	r.cri.SetImage(fakecri.Image{Ref: "app:1", ID: id, Present: true})
	r.mainContainer().ImagePullPolicy = policy
	r.setConfig("env", "a")
	r.set.Objects[1] = &corev1.Secret{ObjectMeta: metaOf("env"), Data: map[string][]byte{"TOKEN": []byte("x")}}
	r.setEnvFrom("env")
	r.apply()
	r.cri.SetImage(fakecri.Image{Ref: "app:2", ID: id, Present: true})
	r.cri.SetImage(fakecri.Image{Ref: "app:1", PullError: errors.New("not found")})
}

// setNeighbour declares a second Deployment, db, with one pod and in the same file. edit may be nil.
func (r *rolloutFixture) setNeighbour(image string, edit func(*corev1.Container)) {
	db := deploymentOf(1, image).(*appsv1.Deployment)
	db.Name = "db"
	db.Spec.Strategy = appsv1.DeploymentStrategy{Type: appsv1.RecreateDeploymentStrategyType}
	if edit != nil {
		edit(&db.Spec.Template.Spec.Containers[0])
	}
	r.set.Workloads = []apps.Object{apis.DefaultWorkload(db)}
}

// status returns the status of web.
func (r *rolloutFixture) status() apps.Status {
	for _, w := range r.a.Status(r.Context()).Workloads {
		if w.Name == r.web.Name {
			return w.Status
		}
	}
	return apps.Status{}
}

func (r *rolloutFixture) rollbackState() string { return r.status().Rollback.State }

// forEachStrategyWith runs a test on a Deployment with one pod, for each way in which a release can reach that pod.
func forEachStrategyWith(t *testing.T, programs map[string]fakecri.Program, test func(r *rolloutFixture)) {
	t.Helper()
	for name, setStrategy := range map[string]func(r *rolloutFixture){
		"surge":    func(*rolloutFixture) {},
		"in place": func(r *rolloutFixture) { r.setMaxUnavailable(1) },
		"recreate": func(r *rolloutFixture) {
			r.web.Spec.Strategy = appsv1.DeploymentStrategy{Type: appsv1.RecreateDeploymentStrategyType}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withRolloutsOf(t, 1, programs, func(r *rolloutFixture) {
				r.web.Spec.Template.Labels = map[string]string{"app": "web"}
				r.web.Spec.Template.Spec.TerminationGracePeriodSeconds = new(int64(1))
				setStrategy(r)
				test(r)
			})
		})
	}
}

func (r *rolloutFixture) setOnlySecretKey(key, value string) {
	r.set.Objects = []objects.Object{&corev1.Secret{ObjectMeta: metaOf("login"), Data: map[string][]byte{key: []byte(value)}}}
}

func (r *rolloutFixture) readSecretKey(variable, key string) {
	ref := &corev1.SecretKeySelector{Name: "login", Key: key}
	r.mainContainer().Env = []corev1.EnvVar{{Name: variable, ValueFrom: &corev1.EnvVarSource{SecretKeyRef: ref}}}
}

const (
	injectExisting = "nodelet.dev/existing-pods: Inject"
	removeOnDelete = "nodelet.dev/on-delete: Remove"
)

// withRecreatedPod runs a test on a Deployment whose only pod is replaced by every release, and selected by coldUpgradeSpec.
func withRecreatedPod(t *testing.T, programs map[string]fakecri.Program, test func(r *rolloutFixture)) {
	t.Helper()
	withRolloutsOf(t, 1, programs, func(r *rolloutFixture) {
		r.web.Spec.Strategy = appsv1.DeploymentStrategy{Type: appsv1.RecreateDeploymentStrategyType}
		r.web.Spec.Template.Labels = map[string]string{"app": "web"}
		test(r)
	})
}

func (r *rolloutFixture) setSidecarSet(name, spec string, annotations ...string) {
	r.set.SidecarSets = []*kruise.SidecarSet{r.newSidecarSet(name, spec, annotations...)}
}

// expectPod requires that the pod is ready with the given containers, also after a reboot.
func (r *rolloutFixture) expectPod(reason, images string) {
	r.Helper()
	for _, disturb := range []func(){func() {}, r.reboot} {
		disturb()
		workloads := r.a.Status(r.Context()).Workloads
		status := workloads[len(workloads)-1].Status
		require.Equal(r, images, r.images("web-0"), status.Message)
		require.True(r, r.ready("web-0"), status.Message)
		require.Equal(r, reason, status.Reason, status.Message)
	}
}

// whileStopped stops all pods, makes an edit, and starts the pods again. It returns the processes that start afterwards.
func (r *rolloutFixture) whileStopped(edit func()) (started []string) {
	for _, p := range r.a.Pods(r.Context()).Items {
		require.NoError(r, r.a.StopPod(r.Context(), p.Namespace, p.Name, nil))
	}
	r.advance(15 * time.Second)
	edit()
	r.mu.Lock()
	r.processEvents = nil
	r.mu.Unlock()
	for _, p := range r.a.Pods(r.Context()).Items {
		require.NoError(r, r.a.StartPod(r.Context(), p.Namespace, p.Name))
	}
	r.advance(40 * time.Second)
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, event := range r.processEvents {
		if process, isStart := strings.CutPrefix(event, "+"); isStart {
			started = append(started, process)
		}
	}
	return started
}
