package revision_test

import (
	"regexp"
	"slices"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/repair"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/pod"
)

// commands returns the commands of the transcripts. Each command that changes something ends with a call of Judge. A command that
// concerns a pod takes the option pod=b, and otherwise means pod a. The template vN has the image app:vN.
func (s *scenario) commands() map[string]func(*command) {
	return map[string]func(*command){
		// The user.
		"declare":    s.declare,      // declare [TEMPLATE] [conf=VERSION]: edit the manifests
		"release":    s.releaseToPod, // release TEMPLATE [build=ID]: declare, then start
		"on-failure": s.setOnFailure, // on-failure Hold|Rollback|default
		"deadline":   s.setDeadline,  // deadline DURATION: 5m at first, and 0 for none
		"hook":       s.runHook,      // hook declared|pre|post RELEASE: an upgrade hook is declared for a release, or starts
		"stop":       s.stopPods,     // stop: nodelet stop, for all pods; "start" ends it for one pod

		// A pod.
		"start":   s.startPod,                                   // start [TEMPLATE] [build=ID] [conf=VERSION]
		"serve":   func(c *command) { s.servePod(s.pod(c)) },    // serve: become ready, and stay ready for the 3s of minReadySeconds
		"unready": func(c *command) { s.turnUnready(s.pod(c)) }, // unready: fail the readiness probe
		"crash":   s.crashContainer,                             // crash [TIMES] [code=0] [sidecar=NAME]
		"block":   s.block,                                      // block: wait for an image that cannot be pulled
		"init":    s.addInitContainer,                           // init [volume]: add an init container with a new image
		"write":   s.write,                                      // write: change a file, which a check then finds
		"replace": s.replacePod,                                 // replace: start the same template in a new pod
		"set":     func(c *command) { s.setFacts(c, true) },     // set FACT...: see setFacts
		"unset":   func(c *command) { s.setFacts(c, false) },    // unset FACT...

		// The node.
		"wait":       func(c *command) { s.wait(c.duration(c.word(""))) }, // wait DURATION: one call of Judge at its end
		"await":      s.await,                                             // await: follow the timers until the state changes
		"reboot":     func(*command) { s.reboot() },                       // reboot: after an hour, only pod a starts again
		"neighbours": s.setNeighbours,                                     // neighbours [starting=NAME] [crashed=NAME]
		"stored":     s.showStored,                                        // stored KEY: print a value from the release state's JSON

		// SidecarSets.
		"inject":   s.inject,  // inject NAME [volume]
		"eject":    s.eject,   // eject NAME
		"edit-set": s.editSet, // edit-set NAME

		// The copy of the claim; see claim_commands_test.go.
		"prepare":       s.prepareClaim, // prepare [old-pod-runs] [started] [hook-writes] [content=empty|data]
		"finish":        s.finishTask,   // finish [ok|no-room|error|interrupted] [erased-spare]
		"abandon":       s.abandonCopy,  // abandon REASON
		"remove-copies": s.removeCopies, // remove-copies: run the tasks of Removals
		"protect-spare": s.protectSpare, // protect-spare
		"erase":         s.eraseCopy,    // erase: the user deletes the directory of the latest copy
	}
}

func (s *scenario) pod(c *command) *revision.Pod {
	return choose(c, c.option("pod", "a"), map[string]*revision.Pod{"a": s.a, "b": s.b})
}

func (s *scenario) declare(c *command) {
	s.Desired.Template = c.word(s.Desired.Template)
	if version := c.option("conf", ""); version != "" {
		s.Desired.Values = inputs("", version)
	}
	s.judge()
}

func (s *scenario) releaseToPod(c *command) {
	s.declare(c)
	s.startPod(c)
}

func (s *scenario) setOnFailure(c *command) {
	s.OnFailure = choose(c, c.word(""), map[string]string{"Hold": apps.OnFailureHold, "Rollback": apps.OnFailureRollback, "default": ""})
	s.judge()
}

func (s *scenario) setDeadline(c *command) {
	s.Deadline = c.duration(c.word(""))
	s.judge()
}

func (s *scenario) stopPods(*command) {
	for i := range s.Pods {
		p := &s.Pods[i]
		p.Suspended, p.StoppedByUser, p.ReadySince = true, true, pod.Timestamp{}
		p.Containers[0].Ready, p.Containers[0].RunningSince = false, time.Time{}
	}
	s.judge()
}

// startPod starts a new instance of the main container. The template and the values default to the desired template and values.
func (s *scenario) startPod(c *command) {
	p, template := s.pod(c), c.word(s.Desired.Template)
	p.Suspended, p.StoppedByUser = false, false
	if len(p.Containers) == 0 { // the pod has waited for a task on its claim
		p.Containers = []revision.Container{{HasData: s.hasVolume}}
	}
	s.start(p, template, inputs(c.option("build", template), c.option("conf", s.Desired.Values.ValuesHash)))
}

func (s *scenario) servePod(p *revision.Pod) {
	for i := range p.Sidecars {
		p.Sidecars[i].Ready = true
	}
	s.serve(p)
}

func (s *scenario) turnUnready(p *revision.Pod) {
	p.ReadySince, p.Containers[0].Ready = pod.Timestamp{}, false
	s.judge()
}

// crashContainer takes no time.
func (s *scenario) crashContainer(c *command) {
	p := s.pod(c)
	container := &p.Containers[0]
	if name := c.option("sidecar", ""); name != "" {
		container = &p.Sidecars[slices.Index(p.Sets, name)]
	}
	s.exit(p, container, c.number(c.word("1")), c.option("code", "1") == "0")
}

func (s *scenario) block(c *command) {
	p := s.pod(c)
	p.Containers[0].Blocked, p.Containers[0].RunningSince = "no such image", time.Time{}
	s.turnUnready(p)
}

func (s *scenario) addInitContainer(c *command) {
	p := s.pod(c)
	p.Containers = append(p.Containers, revision.Container{
		Name: "init", NameInPod: "init", Image: "new", Init: true, HasData: c.flag("volume"),
	})
	s.judge()
}

func (s *scenario) write(c *command) {
	s.changes[s.pod(c).Key.Name] = pod.DataChange{Kind: pod.ChangeInFile, Name: "data"}
	s.judge()
}

func (s *scenario) replacePod(c *command) {
	p := s.pod(c)
	p.UID += "+"
	delete(s.changes, p.Key.Name)
	s.start(p, p.Template, p.Containers[0].Inputs)
}

func (s *scenario) runHook(c *command) {
	kind := c.word("")
	s.Hooks.Release = c.number(c.word(""))
	if kind != "declared" {
		s.Hooks.Started, s.Hooks.StartedFor = "job/"+kind, s.Hooks.Release
	}
	if kind == "post" {
		s.Hooks.PostStartedFor = s.Hooks.Release
	}
	s.judge()
}

// setFacts sets or clears the inputs of Judge that need no command of their own.
func (s *scenario) setFacts(c *command, on bool) {
	p := s.pod(c)
	main := &p.Containers[0]
	var readySince pod.Timestamp
	if on {
		readySince = s.Now
	}
	facts := map[string]func(){
		"surge":            func() { p.Surge = on },
		"suspended":        func() { p.Suspended = on },
		"unobserved":       func() { p.Unobserved = on },
		"others-at-fault":  func() { p.OthersMayBeAtFault = on },
		"container-ready":  func() { main.Ready = on },
		"pulling":          func() { main.Pulling = on },
		"create-error":     func() { main.CreateError = when(on, "no such user") },
		"sibling-starting": func() { main.StartingSibling = when(on, "proxy") },
		"runtime-down":     func() { s.runtimeDown = on },
		"search-hangs":     func() { s.checkHangs = on },
		"build-unknown":    func() { main.ImageID = when(!on, p.Template) },
		"missing-key":      func() { s.Desired.Values.Incomplete = on },
		"awaits-hook":      func() { s.AwaitsHook = on },
		"withdrawn":        func() { s.Withdrawn = on },
		"idle-unknown":     func() { s.idleIsUnknown = on },
		"pod-ready":        func() { p.ReadySince = readySince },
	}
	for len(c.args) > 0 {
		choose(c, c.word(""), facts)()
	}
	s.judge()
}

// repairSince treats the template "idle" as a template whose main container only waits.
func (s *scenario) repairSince(good string) repair.Repair {
	if s.idleIsUnknown || (good == "idle") == (s.Desired.Template == "idle") {
		return repair.Repair{}
	}
	return repair.Repair{Container: "main", Ends: good == "idle"}
}

// await advances the clock to each time that Judge requests. It also calls Judge a second earlier, to check that the timer is exact.
func (s *scenario) await(c *command) {
	before := s.state.State
	for s.state.State == before {
		if s.requeue.WakeAt.IsZero() {
			s.answers = append(s.answers, "no timer is left")
			return
		}
		if early := s.requeue.WakeAt.Until(s.Now) - time.Second; early > 0 {
			s.wait(early)
			require.Equal(s.t, before, s.state.State, "%s: the state changes before the timer", c.where)
		}
		require.Equal(s.t, time.Second, s.requeue.WakeAt.Until(s.Now), c.where)
		s.wait(time.Second)
	}
}

func (s *scenario) setNeighbours(c *command) {
	s.starting, s.crashed = c.option("starting", ""), nil
	if name := c.option("crashed", ""); name != "" {
		s.crashed = []string{name}
	}
	s.judge()
}

func (s *scenario) showStored(c *command) {
	entry := regexp.MustCompile(`"` + regexp.QuoteMeta(c.word("")) + `":[^,}]*`)
	s.answers = append(s.answers, "stored "+entry.FindString(s.encode(s.state)))
}

// addSidecar keeps p.Sets and p.Sidecars in the same order.
func (s *scenario) addSidecar(p *revision.Pod, set string, hasVolume bool) {
	p.Sets = append(p.Sets, set)
	p.Sidecars = append(p.Sidecars, revision.Container{
		Name: set, NameInPod: set, Set: set, ID: set, Image: set, Deadline: sidecarDeadline,
		Started: true, RunningSince: s.Now.Wall, HasData: hasVolume,
	})
}

const sidecarDeadline = 2 * time.Minute

func (s *scenario) inject(c *command) {
	p := s.pod(c)
	s.addSidecar(p, c.word(""), c.flag("volume"))
	p.ReadySince = pod.Timestamp{}
	s.judge()
}

func (s *scenario) eject(c *command) {
	p := s.pod(c)
	i := slices.Index(p.Sets, c.word(""))
	p.Sets, p.Sidecars, p.ReadySince = slices.Delete(p.Sets, i, i+1), slices.Delete(p.Sidecars, i, i+1), pod.Timestamp{}
	s.judge()
}

func (s *scenario) editSet(c *command) {
	s.setEdits[c.word("")]++
	s.judge()
}
