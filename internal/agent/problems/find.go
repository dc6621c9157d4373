// Package problems turns the agent's published state into the list of problems that need a person. The package has no clock,
// goroutine or I/O. [Find] has the rules that detect a condition, such as a workload without a ready pod. A [Tracker] measures
// how long each condition lasts, and so decides when the condition becomes a problem and when the problem ends.
package problems

import (
	"fmt"
	"math"
	"path"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/images"
	"nodelet.dev/nodelet/internal/network/policies"
	"nodelet.dev/nodelet/internal/node/eviction"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/values"
)

// How long a condition must last to be a problem. Every other condition is a problem at once.
const (
	runtimeGrace      = 30 * time.Second
	unavailableGrace  = 5 * time.Minute
	notListeningGrace = 5 * time.Minute
	outdatedGrace     = 5 * time.Minute
	waitingGrace      = 5 * time.Minute
	hookGrace         = 10 * time.Minute
	stuckJobGrace     = 10 * time.Minute
	unreadableGrace   = 15 * time.Minute
	unreachableGrace  = 15 * time.Minute
	// rulesGrace covers the reload of a firewall, and a sandbox whose end has not been observed yet.
	rulesGrace = 30 * time.Second
	// networkGrace is longer than the minute in which the Service proxy notices that a port is free again.
	networkGrace = 2 * time.Minute
	// scheduleGrace lets a machine without a hardware clock get the time after a boot.
	scheduleGrace = 15 * time.Minute
	// onlyIfListed is a grace period that never ends. A condition with this grace period keeps an existing problem listed, but never
	// begins a new problem.
	onlyIfListed time.Duration = math.MaxInt64
)

// refusalsMax is how many notifications in a row the receiver must answer with a 4xx status before nodelet reports a problem.
const refusalsMax = 3

// State is what the agent has published.
type State struct {
	controller.Status
	Now  time.Time
	Pods []corev1.Pod
	// MemoryKills says how long ago each container was killed for lack of memory, by pod UID and container name. The oldest kill
	// comes first.
	MemoryKills map[types.UID]map[string][]time.Duration
	// Outdated names the running containers of each pod that would get other variables or subPath files if they restarted.
	Outdated map[types.UID][]string
	// Objects has the ConfigMaps and Secrets.
	Objects values.Objects
	// Downloading means that some image is being downloaded. On a slow link, all other images may wait for that download.
	Downloading bool
	// Services returns the Services of the local manifests.
	Services func() []*corev1.Service
	// ClosedServices are the Services whose ready pods do not listen on a target port.
	ClosedServices []ClosedService
	// A node of a cluster measures neither Storage nor Network, except for the Services of its local manifests.
	Network Network
	Storage Storage
	// Policies are the NetworkPolicies of the local manifests, and PoliciesErr is why they are not enforced.
	Policies    []policies.Policy
	PoliciesErr error
	// KeptFile is the state of the file that has the kept objects.
	KeptFile KeptFile

	Sources []Source
	// AwaitsFirstFetch means that git is configured, and that no fetch has succeeded since the agent started.
	AwaitsFirstFetch bool
	// RemovedOrigins are the files that were in force and are gone.
	RemovedOrigins []string
	FollowedTags   []agentapi.FollowedTag
	RefusedPulls   []images.Refusal

	Pressures  []agentapi.PressureState
	LowDisks   []eviction.LowDisk
	Drained    bool
	RuntimeErr error
	// ConfigProblem is why the last reload of the configuration has failed.
	ConfigProblem string
	// Notifications is the state of the requests to notificationURL.
	Notifications Delivery
}

// Delivery is the state of the requests to a receiver. It is zero if the last request has succeeded.
type Delivery struct {
	// Failure is why the last request has failed.
	Failure string
	// Refusals counts the last requests in a row that the receiver has answered with a 4xx status.
	Refusals int
}

// Source is a source of manifests, with the errors and warnings that it currently reports.
type Source struct {
	Name, Origin string
	Problems     []objects.Problem
}

// Finding is a condition that is a problem once it has lasted for Grace.
type Finding struct {
	agentapi.Problem
	Grace time.Duration
	// IsTransient means that the condition is expected to change soon, as during a retry. A notification about the condition would
	// be outdated at once, so the notification waits longer.
	IsTransient bool
	// IsOrdinary means that a healthy start or update passes through the condition too. Such a condition must last for Grace without
	// a break, so it neither revives a problem that seems to be over nor adds up over several starts.
	IsOrdinary bool
}

type findings []Finding

func (f *findings) add(grace time.Duration, p agentapi.Problem) {
	*f = append(*f, Finding{Problem: p, Grace: grace})
}

// Find returns the conditions that hold in a state.
func Find(s *State) []Finding {
	var f findings
	f.addNode(s)
	f.addNodeNetwork(s)
	f.addReadOnlyDirs(s.Storage.ReadOnlyDirs)
	f.addKeptFile(s.KeptFile)
	f.addNotifications(s.Notifications)
	for _, source := range s.Sources {
		for _, p := range source.Problems {
			f.addSource(s, source, p)
		}
	}
	for _, p := range s.Problems { // a SidecarSet that conflicts with another, for example
		if p.Kind != "" {
			f.addInvalid(p)
		}
	}
	f.addTags(s.FollowedTags)
	if s.Initialized && !s.Drained {
		f.addWorkloads(newInventory(s))
		f.addClosedServices(s.ClosedServices)
		f.addServiceOutages(s.Network.Services)
		f.addUnenforcedPolicies(s)
	}
	if len(f) == 0 {
		return nil
	}
	ignored := ignoredKinds(s)
	f = slices.DeleteFunc(f, func(found Finding) bool { return slices.Contains(ignored[found.Object], found.Kind) })
	f.putHiddenDataFirst()
	return f
}

// ignoredKinds returns the kinds of problems that [pod.IgnoreProblemsAnnotation] turns off, by object.
func ignoredKinds(s *State) map[string][]string {
	out := map[string][]string{}
	add := func(o objects.Object) {
		if kinds, _ := apps.IgnoredProblems(o.GetAnnotations()); len(kinds) > 0 {
			out[objects.RefOf(o).String()] = kinds
		}
	}
	for i := range s.Workloads {
		add(s.Workloads[i].Object)
	}
	for i := range s.Pods {
		add(&s.Pods[i])
	}
	for _, closed := range s.ClosedServices {
		add(closed.Service)
	}
	for _, service := range s.Network.Services {
		add(service.Service)
	}
	return out
}

func (f *findings) addNotifications(d Delivery) {
	p := agentapi.Problem{
		Kind: apps.ProblemNotificationsFailing, Object: "notificationURL", Detail: d.Failure,
		Remedy: "check the receiver, the URL and its headers; nodelet status shows the error",
	}
	switch {
	case d.Refusals >= refusalsMax:
		p.Cause = "its receiver refuses every request, so no notification arrives"
		f.add(0, p)
	case d.Failure != "":
		p.Cause = "its receiver is unreachable or fails, so no notification arrives"
		f.add(unreachableGrace, p)
	}
}

func (f *findings) addNode(s *State) {
	if s.RuntimeErr != nil {
		f.add(runtimeGrace, agentapi.Problem{
			Kind: apps.ProblemRuntimeDown, Object: "node", Cause: "the container runtime does not answer",
			Remedy: "see systemctl status containerd", Detail: s.RuntimeErr.Error(),
		})
	}
	if s.Drained {
		f.add(0, agentapi.Problem{
			Kind: apps.ProblemDrained, Object: "node", Cause: "it is drained, so no pod runs", Remedy: "run nodelet undrain",
		})
	}
	if s.ConfigProblem != "" {
		f.add(0, agentapi.Problem{
			Kind: apps.ProblemInvalidConfig, Object: "node", Cause: "its configuration has an error, so no pod would start after a reboot",
			Remedy: "correct it, and run systemctl reload nodelet", Detail: s.ConfigProblem,
		})
	}
	f.addPressure(s)
}

func (f *findings) addSource(s *State, source Source, p objects.Problem) {
	object := objects.Ref{Kind: p.Kind, NamespacedName: p.Object}
	switch {
	case p.Reason == objects.ReasonSecretsExposed:
		f.add(0, agentapi.Problem{
			Kind: apps.ProblemSecretsExposed, Object: source.Origin, Cause: "every user of the machine can read Secrets in its manifests",
			Remedy: "run chmod o-rwx " + printable.ShellWord(source.Origin), Detail: p.Message,
		})
	case p.Reason == objects.ReasonUnsafe:
		f.addUnsafe(p, fmt.Sprintf("%s of %s puts data at risk", p.Field, object))
	case p.Reason == objects.ReasonInvalidPolicy:
		f.addUnsafe(p, fmt.Sprintf("%s is invalid, and is not enforced", object))
	case p.Reason == objects.ReasonUnpublished:
		f.addUnsafe(p, fmt.Sprintf("%s is not published, because it has %s; use hostPort with hostIP for one address", object, p.Field))
	case p.Reason == objects.ReasonUnknownCustomField:
		f.addUnsafe(p, fmt.Sprintf("%s has an unknown field, which its controller ignores", object))
	case p.Reason == objects.ReasonKustomization:
		f.add(0, agentapi.Problem{
			Kind: apps.ProblemInvalidManifest, Object: p.Origin, Cause: "nodelet does not run Kustomize, so the manifests are in force without it",
			Remedy: "deliver the output of kubectl kustomize instead; see nodelet help delivery", Detail: p.Message,
		})
	case p.Reason == objects.ReasonInSubdirectory:
		if slices.ContainsFunc(s.RemovedOrigins, func(origin string) bool { return mayHaveMoved(origin, p.Origin) }) {
			f.add(0, agentapi.Problem{
				Kind: apps.ProblemManifestMoved, Object: p.Origin, Cause: "it was in force, and has moved into a subdirectory, which is not read",
				Remedy: "move it back; if its pods should stay stopped, delete it or begin the directory's name with a dot",
			})
		}
	case p.Reason == objects.ReasonFetchFailed:
		f.add(unreadableGrace, agentapi.Problem{
			Kind: apps.ProblemSourceUnreadable, Object: p.Origin, Cause: "the repository cannot be fetched, so no release arrives",
			Remedy: "check the server, the ref and root's credentials; nodelet status shows the error", Detail: p.Message,
		})
	case p.Reason == objects.ReasonUnusableCommit:
		f.add(0, agentapi.Problem{
			Kind: apps.ProblemInvalidManifest, Object: p.Origin, Cause: "the newest commit cannot be used, so nothing of it is applied",
			Remedy: "correct the commit or the machine; nodelet status shows the error", Detail: p.Message,
		})
	case p.IsInformational(), p.Reason == objects.ReasonMissing, p.Reason == objects.ReasonNoEvents:
	case source.Name == pod.ClusterSource, p.Reason == objects.ReasonUnreachable,
		p.Reason == objects.ReasonUnreadable && p.Origin == source.Origin:
		f.add(unreadableGrace, agentapi.Problem{
			Kind: apps.ProblemSourceUnreadable, Object: nameOfOrigin(source), Cause: "it cannot be read, so no release arrives",
			Remedy: "see nodelet status", Detail: p.Message,
		})
	case p.HoldsOrigin || !source.rejectsWhole(p.Origin): // the other problems of a rejected file would understate the result
		f.addInvalid(p)
	}
}

func (s Source) rejectsWhole(origin string) bool {
	return slices.ContainsFunc(s.Problems, func(p objects.Problem) bool { return p.Origin == origin && p.HoldsOrigin })
}

// mayHaveMoved reports whether a file in a subdirectory may be a removed manifest that the user has moved there. That is assumed
// if the file or its directory has the name of the removed application. nodelet does not read files in subdirectories, so it can
// only compare the names.
func mayHaveMoved(removed, file string) bool {
	name := apps.ApplicationOf(removed)
	return name == apps.ApplicationOf(file) || name == path.Base(path.Dir(file))
}

// nameOfOrigin returns the name by which a problem refers to a source. For a URL it returns the name of the application instead,
// because the path of the URL may contain a token.
func nameOfOrigin(source Source) string {
	if source.Name == pod.ClusterSource {
		return source.Name
	}
	if strings.Contains(source.Origin, "://") {
		return apps.ApplicationOf(source.Origin)
	}
	return source.Origin
}

func (f *findings) addUnsafe(p objects.Problem, harm string) {
	f.add(0, agentapi.Problem{
		Kind: apps.ProblemUnsafeManifest, Object: nameOfOrigin(Source{Origin: p.Origin}), Cause: "it is in force, but " + harm,
		Remedy: "correct the file; nodelet status shows the correction", Detail: p.Message,
	})
}

func (f *findings) addInvalid(p objects.Problem) {
	cause := fmt.Sprintf("it has an error (%s), so some of it is not applied", p.Reason)
	if p.KeptLastGood {
		cause = fmt.Sprintf("it is rejected for an error (%s), and its last good version stays in force", p.Reason)
	} else if p.HoldsOrigin {
		cause = fmt.Sprintf("it is rejected for an error (%s), so none of it is applied", p.Reason)
	}
	f.add(0, agentapi.Problem{
		Kind: apps.ProblemInvalidManifest, Object: nameOfOrigin(Source{Origin: p.Origin}), Cause: cause,
		Remedy: "correct or remove the file; nodelet status shows the error", Detail: p.Message,
	})
}

func (f *findings) addTags(followed []agentapi.FollowedTag) {
	for _, t := range followed {
		if t.Problem == "" || !t.ProblemPersists {
			continue
		}
		key := apps.Key{Kind: t.Kind}
		key.Namespace, key.Name = t.Namespace, t.Name
		f.add(0, agentapi.Problem{
			Kind: apps.ProblemTagCheckFailed, Object: key.String(), Cause: "its image tag cannot be checked, so no new build arrives",
			Remedy: "check the registry and its credentials; nodelet status " + key.String() + " shows its answer",
			Detail: t.Problem,
		})
	}
}
