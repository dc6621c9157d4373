package agent

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// chartFixture adds Jobs to the manifest of web. Their image task:1 runs for a minute, records "ARGUMENT$VALUE" as a process
// event, and fails if that contains "bad".
type chartFixture struct{ *rolloutFixture }

func withChart(t *testing.T, test func(c chartFixture)) {
	t.Helper()
	var c chartFixture
	task := func(_ context.Context, p *fakecri.Process) int {
		p.Sleep(time.Minute)
		event := p.Env["TASK"] + p.Env["VALUE"]
		c.mu.Lock()
		defer c.mu.Unlock()
		c.processEvents = append(c.processEvents, event)
		return strings.Count(event, "bad")
	}
	build := func(ctx context.Context, p *fakecri.Process) int { return c.program("new")(ctx, p) }
	withRolloutsOf(t, 1, map[string]fakecri.Program{"task:1": task, newBuild: build}, func(r *rolloutFixture) {
		c.rolloutFixture = r
		r.setMaxUnavailable(1)
		test(c)
	})
}

func (c chartFixture) taskSpec(task string) batchv1.JobSpec {
	main := corev1.Container{Name: "main", Image: "task:1", Env: []corev1.EnvVar{{Name: "TASK", Value: task}}, EnvFrom: c.mainContainer().EnvFrom}
	return batchv1.JobSpec{BackoffLimit: new(int32(0)), Template: corev1.PodTemplateSpec{Spec: corev1.PodSpec{
		RestartPolicy: corev1.RestartPolicyNever, Containers: []corev1.Container{main},
	}}}
}

func (c chartFixture) put(o apps.Object) {
	o.GetAnnotations()[pod.OriginAnnotation] = c.web.Annotations[pod.OriginAnnotation]
	c.remove(o.GetName())
	if apis.IsUpgradeHook(o.GetAnnotations()) { // as a source does
		c.set.UpgradeHooks = append(c.set.UpgradeHooks, apis.DefaultWorkload(o))
	} else {
		c.set.Workloads = append(c.set.Workloads, apis.DefaultWorkload(o))
	}
}

func (c chartFixture) remove(name string) {
	isNamed := func(o apps.Object) bool { return o.GetName() == name }
	c.set.Workloads = slices.DeleteFunc(slices.Clone(c.set.Workloads), isNamed)
	c.set.UpgradeHooks = slices.DeleteFunc(slices.Clone(c.set.UpgradeHooks), func(o objects.Object) bool { return isNamed(o) })
}

// setValue puts a ConfigMap into the manifest of web, which reads it.
func (c chartFixture) setValue(value string) {
	c.setConfig("env", value)
	c.setEnvFrom("env")
	for _, o := range c.set.Objects {
		o.GetAnnotations()[pod.OriginAnnotation] = pod.Origin(c.web)
	}
}

func (c chartFixture) setHook(name, events string, weight int, task string) {
	job := &batchv1.Job{ObjectMeta: metaOf(name), Spec: c.taskSpec(task)}
	job.Annotations["helm.sh/hook"], job.Annotations["helm.sh/hook-weight"] = events, strconv.Itoa(weight)
	c.put(job)
}

// release applies an image with its migration, and returns the process events.
func (c chartFixture) release(tag, migration string) string {
	c.setHook("migrate", "pre-install,pre-upgrade", 0, migration)
	c.mainContainer().Image = "app:" + tag
	return c.applyFor(2 * time.Minute)
}

// setVersion declares a version of web with a backup, a migration and a post-upgrade hook. Only the backup's template never changes.
func (c chartFixture) setVersion(tag string) {
	task := strings.ReplaceAll(tag, "bad", "X") // only web crashes
	c.setHook("backup", "pre-upgrade", -1, "backup")
	c.setHook("migrate", "pre-install,pre-upgrade", 0, "migrate"+task)
	c.setHook("post", "post-upgrade", 0, "post"+task)
	c.mainContainer().Image = "app:" + tag
}

// deliver applies a version of setVersion, and returns the process events of the next five minutes.
func (c chartFixture) deliver(tag string) string {
	c.setVersion(tag)
	return c.applyFor(5 * time.Minute)
}

func (c chartFixture) latestRelease() apps.Release {
	list, err := c.a.Releases(c.Context())
	require.NoError(c, err)
	releases := list.Items[0].Releases
	return releases[len(releases)-1]
}
