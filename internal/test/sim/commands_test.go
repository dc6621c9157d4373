package sim

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/agent/executor"
	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/controller/tags"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/test/needs"
)

const commandSeeds = defaultSeeds / 5

// TestCommands sends the events of the agent's API, evictor, shutdown handler and plug-ins, and checks their effect on
// the running containers. See TestSimulator.
func TestCommands(t *testing.T) {
	runSeeds(t, commandSeeds, withCommands)
	test := t.Name()
	t.Run("regressions", func(t *testing.T) {
		needs.Long(t)
		runSeed(t, test, 589465611, withCommands) // the pull for the debug container fails
		runSeed(t, test, 17916562, withCommands)  // a rollback replaces an evicted pod
	})
}

func withCommands(w *simulation, _ uint64) {
	w.commands = &commands{w: w, suspensions: newSuspensions(w)}
}

// permanentPods are the pods that TestCommands declares throughout.
var permanentPods = []string{"critical", "plain", "web-0", "web-1"}

// commands models the administrator who issues the commands of TestCommands.
type commands struct {
	w           *simulation
	suspensions *suspensions
	devices     podmanager.DevicesChanged

	jobDeclared, cronJobDeclared, claimBound, claimMounted, removed bool
	// debuggerFailed means that the agent has removed the debug container, and has told the user why.
	debuggerFailed bool
}

func (c *commands) runScenario() {
	w := c.w
	critical := plainPod("critical")
	critical.Spec.PriorityClassName = "system-node-critical"
	w.user.apply(critical)
	w.user.apply(plainPod("plain"))
	w.startAgent()
	w.converge(c.suspensions.mismatch)
	steps := []func(){
		c.suspensions.runRound, c.suspensions.runRound, c.suspensions.orderedShutdown,
		c.restartWorkload, c.restartSidecarSet, c.deletePod, c.debug, c.forgetWorkload, c.registerDevice, c.bindClaim, c.moveTag,
		c.shortenGrace, c.runCronJob,
	}
	for _, i := range w.rng.Perm(len(steps)) {
		steps[i]()
	}
	c.runCommand()
	c.removed = true
	w.removeAll()
}

// agentStarts repeats the events that a new agent gets from the host instead of the state file.
func (c *commands) agentStarts() {
	if c == nil {
		return
	}
	for _, in := range c.w.disk.all() {
		if s := in.Record.Suspension; s != nil && s.Reason == podmanager.ReasonEvicted {
			c.suspensions.evicted[in.Pod.Name] = true // a resume is persisted only with the pod's record, and the eviction manager repeats it
		}
	}
	if c.suspensions.shuttingDown {
		c.w.send(shutdownEvent())
	}
	if c.devices.Resources != nil {
		c.w.send(c.devices)
	}
}

// deliverManifests adds a Deployment, its SidecarSet and the Job to a set.
func (c *commands) deliverManifests(set *objects.Set) {
	if c == nil || c.removed {
		return
	}
	web := &appsv1.Deployment{ObjectMeta: fileMeta("web")}
	web.Annotations[pod.FollowTagsAnnotation] = "@daily"
	web.Spec.Replicas, web.Spec.Template.Spec = new(int32(2)), plainPod("web").Spec
	web.Spec.Template.Labels = map[string]string{"app": "web"}
	set.Workloads = []apps.Object{apis.DefaultWorkload[apps.Object](web)}
	if c.jobDeclared {
		job := &batchv1.Job{ObjectMeta: fileMeta("job"), Spec: batchv1.JobSpec{Template: plainTemplate("good-job", 1)}}
		job.Spec.Template.Spec.RestartPolicy, job.Spec.Template.Spec.Containers[0].Args = corev1.RestartPolicyOnFailure, []string{"5s:0"}
		set.Workloads = append(set.Workloads, apis.DefaultWorkload[apps.Object](job))
	}
	if c.cronJobDeclared {
		cron := &batchv1.CronJob{ObjectMeta: fileMeta("cron"), Spec: batchv1.CronJobSpec{Schedule: "* * * * *", Suspend: new(true)}}
		template := plainTemplate("good-cron", 1)
		template.Spec.RestartPolicy, template.Spec.Containers[0].Args = corev1.RestartPolicyOnFailure, []string{"5s:0"}
		cron.Spec.JobTemplate.Spec.Template = template
		set.Workloads = append(set.Workloads, apis.DefaultWorkload[apps.Object](cron))
	}
	mesh := &kruise.SidecarSet{ObjectMeta: fileMeta("mesh")}
	mesh.Namespace, mesh.Spec.Selector = "", &metav1.LabelSelector{MatchLabels: web.Spec.Template.Labels}
	mesh.Spec.Containers = []kruise.Container{{Name: "mesh", Image: "good-mesh", Args: []string{"forever~1s"}}}
	set.SidecarSets = []*kruise.SidecarSet{kruise.WithDefaults(mesh)}
	c.w.disk.sidecarSets = set.SidecarSets
}

// injectHarmlessFaults injects faults that justify no restart of a container.
func (c *commands) injectHarmlessFaults() { c.w.interleave(3, c.w.chaos.crashKeepingState, func() {}) }

// expectRestarts sends an event, and checks that the matching containers start once more and no others do.
func (c *commands) expectRestarts(e podmanager.Event, inPlace bool, matches func(*container) bool) {
	w, before := c.w, c.w.chaos.runningContainers()
	w.send(e)
	w.run(w.now + commitDelay) // these commands do not wait for the disk
	c.injectHarmlessFaults()
	w.converge(func() string {
		for _, old := range before {
			now := w.runningLocal(old.key.Name, old.Name)
			runs := w.oracle.pod(old.uid).runsOf(old.Name)
			switch {
			case !matches(old):
				if now != old {
					w.violate("INV-21", "%T stopped %s of %s", e, old.Name, old.key.Name)
				}
			case now == nil || now == old:
				return fmt.Sprintf("%T has not restarted %s of %s", e, old.Name, old.key.Name)
			case inPlace != (now.uid == old.uid):
				w.violate("restart", "%T turned pod %s into %s", e, old.uid, now.uid)
			case inPlace && runs[len(runs)-2] != old.run:
				w.violate("restart", "%T restarted %s of %s more than once", e, old.Name, old.key.Name)
			}
		}
		if w.runningLocal("web-surge", "main") != nil {
			return "the surge pod runs"
		}
		return ""
	})
}

func (c *commands) restartWorkload() {
	e := controller.RestartWorkload{Key: apps.Key{Kind: "Deployment", NamespacedName: defaultKey("web")}, Token: "workload"}
	c.expectRestarts(e, true, func(x *container) bool { return pod.FromWorkload(c.w.oracle.pod(x.uid).pod) })
}

// moveTag checks that a new build of a followed tag replaces its containers in place, and that finding it again does not.
func (c *commands) moveTag() {
	tag := plainPod("web").Spec.Containers[0].Image
	e := controller.TagsChecked{
		Key:    apps.Key{Kind: "Deployment", NamespacedName: defaultKey("web")},
		Builds: map[string]tags.Build{tag: {ID: "new", Name: tag + "@sha256:" + strings.Repeat("1", 64)}},
	}
	c.expectRestarts(e, true, func(x *container) bool { return x.Name == "main" && pod.FromWorkload(c.w.oracle.pod(x.uid).pod) })
	c.expectRestarts(e, true, func(*container) bool { return false })
}

func (c *commands) restartSidecarSet() {
	if found, err := c.w.agent.controllers.CheckSidecarSetRestart("mesh"); !found || err != nil {
		c.w.violate("command", "the SidecarSet cannot be restarted: %v", err)
	}
	c.expectRestarts(controller.RestartSidecarSet{Name: "mesh", Token: "set"}, true, func(x *container) bool { return x.Name == "mesh" })
}

func (c *commands) deletePod() {
	key := defaultKey(pick(c.w, []string{"web-0", "web-1"}))
	if owned, err := c.w.agent.controllers.CheckDelete(key); !owned || err != nil {
		c.w.violate("command", "%s cannot be deleted: %v", key, err)
	}
	c.expectRestarts(podmanager.DeletePod{Key: key}, false, func(x *container) bool { return x.key == key })
}

// shortenGrace checks that ShortenGrace ends a long termination early, and affects no pod that is not being deleted.
func (c *commands) shortenGrace() {
	w, p := c.w, plainPod("slow")
	p.Spec.TerminationGracePeriodSeconds, p.Spec.Containers[0].Args = new(int64(3600)), []string{"forever~1h"}
	runs := func(want bool) func() string {
		return func() string {
			if (w.runningLocal(p.Name, "main") != nil) != want {
				return fmt.Sprintf("%s should be running: %t", p.Name, want)
			}
			return ""
		}
	}
	w.user.apply(p)
	w.converge(runs(true))
	e := podmanager.ShortenGrace{Pods: []types.UID{w.runningLocal(p.Name, "main").uid}, GraceSeconds: 1}
	c.expectRestarts(e, true, func(*container) bool { return false })
	w.user.remove(pod.KeyOf(p), nil)
	w.run(w.now + time.Minute)
	w.chaos.crashKeepingState()
	w.run(w.now + time.Minute)
	w.send(e)
	w.run(w.now + time.Minute)
	if runs(false)() != "" {
		w.violate("INV-5", "%s runs a minute after its grace period was shortened", p.Name)
	}
	w.converge(runs(false))
}

// runCronJob checks that a suspended CronJob runs exactly once on request, and then deletes that Job.
func (c *commands) runCronJob() {
	w, e := c.w, controller.RunCronJob{CronJob: defaultKey("cron"), Job: "manual"}
	c.cronJobDeclared = true
	w.user.notifyAgent()
	w.converge(func() string {
		if err := e.Check(w.agent.controllers); err != nil {
			return err.Error()
		}
		return ""
	})
	c.expectRestarts(e, true, func(*container) bool { return false })
	w.converge(func() string {
		if runs := c.completedRuns("good-cron"); runs != 1 {
			return fmt.Sprintf("the CronJob has run %d times", runs)
		}
		return ""
	})
	w.send(controller.DeleteJob{Job: defaultKey(e.Job)})
}

// runCommand checks that a one-off command starts at most once across crashes of the agent, and disturbs no pod of its workload.
// The command runs until the workload is removed, so this must be the last step.
func (c *commands) runCommand() {
	w, web := c.w, apps.Key{Kind: "Deployment", NamespacedName: defaultKey("web")}
	e := controller.RunCommand{From: web, Job: "repair", Command: []string{"repair"}}
	if _, err := e.Check(w.agent.controllers); err != nil {
		w.violate("command", "the one-off command is refused: %v", err)
	}
	c.expectRestarts(e, true, func(*container) bool { return false })
	c.injectHarmlessFaults()
	w.converge(func() string {
		starts, isSettled := 0, false
		for _, uid := range w.oracle.order {
			if p := w.oracle.pod(uid); p.pod.Annotations[pod.CommandOfAnnotation] != "" {
				starts += len(p.runs)
				isSettled = p.startFailed["main"] || w.runningLocal(p.pod.Name, "main") != nil
			}
		}
		if starts > 1 || !isSettled {
			return fmt.Sprintf("the one-off command has started %d times, and runs or has failed to start: %t", starts, isSettled)
		}
		return ""
	})
}

// completedRuns counts the containers of an image that have exited by themselves.
func (c *commands) completedRuns(image string) (runs int) {
	for _, uid := range c.w.oracle.order {
		for _, r := range c.w.oracle.pod(uid).runs {
			if r.c.Image == image && r.selfExited {
				runs++
			}
		}
	}
	return runs
}

func (c *commands) onEvent(e podmanager.RecordEvent) {
	if c == nil {
		return
	}
	if e.Reason == podmanager.ReasonDebugContainerFailed {
		c.debuggerFailed = true
	}
	c.suspensions.onEvent(e)
}

// debug checks that a debug container runs to completion once, although no manifest declares it. A fault may prevent its start,
// which the agent does not retry.
func (c *commands) debug() {
	w := c.w
	e := podmanager.AddDebugContainer{UID: w.runningLocal(pick(w, permanentPods), "main").uid}
	e.Container.Name, e.Container.Image, e.Container.Args = "debugger", "good-debugger", []string{"60s:0"}
	if err := e.Check(w.agent.manager); err != nil {
		w.violate("command", "the debug container is refused: %v", err)
	}
	requestedAt := w.now
	c.expectRestarts(e, true, func(*container) bool { return false })
	w.converge(func() string {
		p := w.oracle.pod(e.UID)
		runs := p.runsOf("debugger")
		completed := len(runs) == 1 && runs[0].selfExited
		prevented := p.startFailed["debugger"] || c.debuggerFailed && p.faultsUntil >= requestedAt
		if completed || len(runs) == 0 && prevented {
			return ""
		}
		return "the debug container has not completed exactly once"
	})
}

// forgetWorkload checks that a finished Job whose manifest returns runs again only after ForgetWorkload.
func (c *commands) forgetWorkload() {
	c.applyAndRemoveJob(1)
	c.applyAndRemoveJob(1)
	key := apps.Key{Kind: "Job", NamespacedName: defaultKey("job")}
	if c.w.disk.SaveEntries(executor.WorkloadCollection, nil, []string{key.String()}) == nil {
		c.w.send(controller.ForgetWorkload{Key: key})
	}
	c.applyAndRemoveJob(2)
}

func (c *commands) applyAndRemoveJob(totalRuns int) {
	w := c.w
	for _, c.jobDeclared = range []bool{true, false} {
		w.logf("the Job is declared: %t", c.jobDeclared)
		w.user.notifyAgent()
		c.injectHarmlessFaults()
		w.converge(func() string {
			if runs := c.completedRuns("good-job"); runs != totalRuns {
				return fmt.Sprintf("the Job has run %d times instead of %d", runs, totalRuns)
			}
			// A Job that is removed before its pod has terminated is not recorded as finished.
			for _, k := range w.agent.workers {
				if c.jobDeclared && strings.HasPrefix(k.desired.Name, "job-") && !k.finished && k.record.Phase < pod.PhaseTerminated {
					return "the Job's pod has not terminated"
				}
			}
			return ""
		})
	}
}

func (c *commands) registerDevice() {
	const name = "example.com/device"
	p, one := plainPod("device"), resource.MustParse("1")
	p.Spec.Containers[0].Resources.Limits = corev1.ResourceList{name: one}
	c.expectUnblocked(p, func() {
		c.devices.Resources = map[corev1.ResourceName]pod.DeviceResource{name: {Capacity: 1, Healthy: 1, Ready: true}}
		c.w.send(c.devices)
	})
}

func (c *commands) bindClaim() {
	p := plainPod("claimant")
	p.Spec.Volumes[0].VolumeSource = corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "data"}}
	c.expectUnblocked(p, func() {
		c.claimBound = true
		c.w.send(podmanager.ObjectsChanged{Changed: []objects.Ref{{Kind: objects.Claim, NamespacedName: defaultKey("data")}}})
		c.w.run(c.w.now + 100*time.Millisecond)
		if !c.claimMounted {
			c.w.violate("INV-22", "the claim is bound, and its pod waits for the next retry")
		}
	})
}

// setUp fails for a pod whose claim is not bound.
func (c *commands) setUp(p *corev1.Pod) error {
	if c == nil || !slices.ContainsFunc(p.Spec.Volumes, func(v corev1.Volume) bool { return v.PersistentVolumeClaim != nil }) {
		return nil
	}
	if !c.claimBound {
		return errors.New("the claim is not bound")
	}
	c.claimMounted = true
	return nil
}

// expectUnblocked checks that a new pod waits for an event, and then starts without a back-off.
func (c *commands) expectUnblocked(p *corev1.Pod, unblock func()) {
	const startBound = 6 * time.Second // a pull, a sandbox and a container
	w := c.w
	absent := func() string {
		if w.runningLocal(p.Name, "main") != nil {
			return p.Name + " runs"
		}
		return ""
	}
	w.node.presentImages[imageOf(&p.Spec)] = true
	w.user.apply(p)
	w.run(w.now + w.between(0, 2*time.Minute))
	w.chaos.crashKeepingState()
	w.converge(absent)
	unblock()
	w.run(w.now + startBound)
	if w.runningLocal(p.Name, "main") == nil {
		w.violate("INV-22", "%s does not run %v after it was unblocked", p.Name, startBound)
	}
	w.user.remove(pod.KeyOf(p), nil)
	c.injectHarmlessFaults()
	w.converge(absent)
}
