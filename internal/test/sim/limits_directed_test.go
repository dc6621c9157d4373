package sim

import (
	"cmp"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// These scenarios of TestLimits each script one row of the table of limits in internal/INVARIANTS.md.

// A pod is deleted during a batch whose inspection times out. Meanwhile a readiness probe fails and passes again.
func (d *scriptedScenario) recoveryBeforeStop() {
	d.manifest.Spec.Containers[0].ReadinessProbe = &corev1.Probe{
		TCPSocket:     &corev1.TCPSocketAction{Port: intstr.FromInt32(80)},
		PeriodSeconds: 1, FailureThreshold: 1,
	}
	c := d.start("first")
	d.sleep(time.Minute)
	d.node.exit(d.awaitRunning("second"), 1, "")
	d.await("INV-22", "a batch starts", 5*time.Second, func() bool { return d.worker().operationsInFlight > 0 })
	d.node.stallCalls("inspect", 2*inspectTimeout)
	d.user.remove(pod.KeyOf(d.manifest), nil)
	d.await("INV-5", "the pod is deleted", 5*time.Second, func() bool { return d.oracle.pod(c.uid).stop != nil })
	c.unhealthyUntil = d.now + 2*commitDelay
	d.sleep(time.Minute)
	d.checkNoLeaks()
}

// The worker removes an old instance while the state file has a withdrawn decision to stop the running instance.
func (d *scriptedScenario) removalAfterWithdrawnStop() {
	c := d.start("first")
	d.node.stallCalls("remove container", time.Hour) // keeps the removal of the oldest instance pending
	for range 2 {
		d.node.exit(c, 1, "")
		c = d.awaitRunning("first")
	}
	d.sleep(5 * time.Second)
	d.disk.full = true
	d.manifest.Spec.Containers[0].Image = "good-b"
	d.apply()
	d.sleep(3 * callTimeout)
	d.node.stall = stall{}
	d.disk.full = false
	if d.disk.commit() != nil || d.disk.durableRecord(c.uid).Containers[c.Name].Replacing != c.ID {
		d.violate("INV-42", "the decision to replace %s is not on disk", c.ID)
	}
	d.manifest.Spec.Containers[0].Image = c.Image
	d.apply()
	d.sleep(time.Minute)
	if !c.alive {
		d.violate("INV-21", "%s is replaced although its update was reverted", c.ID)
	}
}

// A pod whose application keeps exiting is the only pod with a new revision, which cannot be undone in place.
func (d *scriptedScenario) blamedSidecar() {
	s := d.startWithHotSidecars("mesh")
	s.containers[0].Args = []string{"forever~2s=0"} // an immutable field, so the first pod keeps its revision
	d.rollouts.apply(s)
	d.manifest.Spec.Containers[0].Args = []string{"1s:1"}
	d.addSelectedPod("beta")
	d.sleep(quietPeriod)
	d.checkRolloutConverges()
}

// A hot upgrade fails under NotUpdate, and takes its pod back to a revision that never became good.
func (d *scriptedScenario) rollbackUnderNotUpdate() {
	s := d.startWithHotSidecars("mesh")
	s.strategy.Type = kruise.NotUpdate
	d.setImages(s, "good-2")
	d.addSelectedPod("beta")
	d.await("INV-22", "the second pod starts its sidecar", time.Minute, func() bool { return d.runningLocal("beta", "mesh-1") != nil })
	beta := d.rollouts.pods[d.worker().uid]
	s.strategy = kruise.UpdateStrategy{}
	d.setImages(s, "unready-7")
	d.await("SidecarSets", "the second pod is upgraded", time.Minute, func() bool { return d.rollouts.hotUpgrading(beta.storedPod, s) })
	s.strategy.Type = kruise.NotUpdate
	d.rollouts.apply(s)
	d.sleep(quietPeriod)
	d.checkRolloutConverges()
}

// A pod that keeps restarting all its containers is the only pod with a new revision.
func (d *scriptedScenario) endlessReturn() {
	s := d.startWithHotSidecars("mesh")
	s.strategy.Partition = new(intstr.FromInt32(1))
	s.annotations[kruise.AnnotationMinReady] = "330" // longer than the longest back-off between two restarts
	d.setImages(s, "good-2")
	first := &d.manifest.Spec.Containers[0]
	first.Args, first.RestartPolicy = []string{"1s:42"}, new(corev1.ContainerRestartPolicyAlways)
	first.RestartPolicyRules = []corev1.ContainerRestartRule{{
		Action:    corev1.ContainerRestartRuleActionRestartAllContainers,
		ExitCodes: &corev1.ContainerRestartRuleOnExitCodes{Operator: corev1.ContainerRestartRuleOnExitCodesOpIn, Values: []int32{42}},
	}}
	d.addSelectedPod("beta")
	d.sleep(quietPeriod)
	d.checkRolloutConverges()
}

// An update begins in two pods that have never been ready. Both become ready while they wait for the image, and both stop.
func (d *scriptedScenario) recoveryDuringPull() {
	u := newWorkloads(d.simulation, firstSeed)
	d.workloads = u
	u.web.Spec.Replicas, u.web.Spec.Strategy.RollingUpdate.MaxUnavailable = new(int32(2)), new(intstr.FromInt32(1))
	u.web.Spec.Template.Spec.HostNetwork = true // no surge pod
	u.web.Spec.Template.Spec.Containers[0].Args = []string{"forever~3s"}
	u.apply()
	readyAt := d.now + availableAfter + 20*time.Second
	d.await("INV-22", "both pods run", time.Minute, func() bool {
		list := slices.DeleteFunc(d.chaos.runningContainers(), func(c *container) bool { return c.Image != "good-1" })
		for _, c := range list {
			c.healthyAt = readyAt
		}
		return len(list) == 2
	})
	d.sleep(availableAfter)
	u.web = u.web.DeepCopy()
	u.web.Spec.Template.Spec.Containers[0].Image = "good-2"
	u.apply()
	d.await("INV-22", "both updates begin", 10*time.Second, func() bool { return len(u.updatedWhileUnready) == 2 })
	d.node.stallCalls("pull image good-2", 40*time.Second)
	d.sleep(convergenceBound)
	u.checkConverged()
}

// installSettled installs an application with one pod, and waits until no trial or fault is left.
func (r *releases) installSettled(app application) {
	r.app = app
	r.app.replicas, r.app.reader = 1, cmp.Or(app.reader, releasedContainer)
	r.install()
	r.w.run(r.w.now + trialPeriod)
}

// awaitBuild runs until the released container runs with a build.
func (r *releases) awaitBuild(build string) (c *container) {
	r.w.await("INV-44", build+" starts", time.Minute, func() bool {
		c = r.w.runningLocal(dataPod, releasedContainer)
		return c != nil && c.build() == build
	})
	return c
}

// A release that crashes late arrives with a new backend, and crashes six times while that backend starts.
func (r *releases) longBackoff() {
	r.installSettled(application{kind: recreateDeployment, backendStartup: 4 * time.Minute})
	r.backendImage = "good-backend-1"
	r.publishWithoutFaults(r.newBuild(qualityLate))
	r.w.run(r.w.now + time.Minute)
	r.expectServing("bad release")
}

// A release crashes once after it was available, and the pull for its restart hangs for the rest of the trial.
func (r *releases) stalledTrial() {
	r.installSettled(application{kind: recreateDeployment})
	next := r.newBuild(qualityLate)
	r.publishWithoutFaults(next)
	r.awaitBuild(next.build)
	r.w.node.stallCalls("pull image "+next.build, lateCrashDelay+trialPeriod+time.Second)
	r.disturbedUntil = r.w.node.stall.until
	r.expectServing("bad release")
}

// A release gives its sidecar a new value, and the pull for the start of its own build hangs until the sidecar has passed its trial.
func (r *releases) lateRelease() {
	w := r.w
	r.installSettled(application{kind: statefulSet, reader: otherContainer, injectsProxy: true, restartOnChange: true})
	next := r.edit(qualityCrash)
	r.publishWithoutFaults(next)
	w.await("INV-44", "the image is pulled for the update", time.Minute, func() bool { return w.node.presentImages[next.build] })
	w.node.stallCalls("pull image "+next.build, trialPeriod+time.Minute)
	w.run(w.node.stall.until)
	r.expectServing("bad release")
}

// A bad edit of a mounted file restarts nothing. The next release fails during an outage, in which the good revision fails too.
func (r *releases) unstartedFile() {
	w := r.w
	r.installSettled(application{kind: daemonSet, mounted: true})
	edited := r.served
	edited.value = qualityCrash + "-file"
	r.publishWithoutFaults(edited)
	w.run(w.now + time.Minute)
	r.outage = dependencyOutage{until: w.now + 2*time.Minute, exits: true}
	r.publishWithoutFaults(r.newBuild(qualityCrash))
	w.run(r.outage.until)
	r.expectServing("bad release")
}

// A container restarts with an edited value, while the other container of its pod cannot start.
func (r *releases) postponedStart() {
	w := r.w
	r.installSettled(application{kind: recreateDeployment})
	r.served.value = "good-1"
	r.publishWithoutFaults(r.served)
	w.run(w.now + time.Minute)
	r.loseImage(proxyImage, time.Minute)
	w.chaos.reboot()
	r.expectServing("good release after a reboot")
}

// loseImage removes an image from the node, and makes the registry unreachable for a while.
func (r *releases) loseImage(image string, duration time.Duration) {
	delete(r.w.node.presentImages, image)
	r.w.node.registryDownUntil = r.w.now + duration
}

// A correct release crashes three times after it was available, and a bad release arrives while its retry serves.
func (r *releases) interruptedRetry() {
	w := r.w
	r.installSettled(application{kind: daemonSet})
	r.served = r.newBuild(qualityGood)
	r.publishWithoutFaults(r.served)
	for range exitsToFail {
		c := r.awaitBuild(r.served.build)
		w.exitAfter(c, lateCrashDelay)
		w.run(w.now + lateCrashDelay + time.Second)
	}
	r.expectServing("good release")
	r.awaitEndOfRetry()
	r.publishWithoutFaults(r.newBuild(qualityCrash))
	w.run(w.now + time.Minute)
	r.expectServing("bad release")
}

// A release without a readiness probe arrives during a reboot, on a node whose sockets cannot be read.
func (u *updates) releaseWhileDown() {
	w := u.w
	w.sockets, u.app.probed, u.app.writesToVolume, u.app.maxUnavailable = hiddenSockets, false, false, 0
	w.startAgent()
	w.run(3 * time.Minute)
	w.chaos.reboot()
	w.node.stallCalls("create sandbox", time.Minute)
	u.app.declared.image = u.unique("good")
	w.run(w.now + recoveryBound)
}
