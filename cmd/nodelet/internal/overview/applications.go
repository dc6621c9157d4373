// Package overview joins the files of the manifest directory with the agent's state, for nodelet applications. It does no I/O.
package overview

import (
	"cmp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// Agent is the state of the running agent.
type Agent struct {
	Histories []apps.History
	Status    agentapi.Status
	Pods      []corev1.Pod
	Usage     statsapi.Summary
}

// Application is a file or the agent's URL, with its state. Only Images is known without the agent.
type Application struct {
	manifests.Application `json:",inline"`

	// Images are the images of the manifest's regular containers.
	Images []string `json:"images,omitempty"`
	// Provenance is that of the latest release.
	apps.Provenance `json:",inline"`
	// Release is the number of the latest release, and Outcome its result.
	Release int    `json:"release,omitempty"`
	Outcome string `json:"outcome,omitempty"`
	// ReadyPods and DesiredPods do not count the pods that run to completion.
	ReadyPods   int `json:"readyPods"`
	DesiredPods int `json:"desiredPods"`
	// MemoryBytes is the working set of all containers.
	MemoryBytes    uint64             `json:"memoryBytes,omitempty"`
	ActiveProblems []agentapi.Problem `json:"activeProblems,omitempty"`
}

// Applications returns the applications of the files and those that only the agent knows, sorted by name. agent may be nil.
func Applications(files []manifests.Application, agent *Agent) []Application {
	all := []Application{}
	for _, file := range files {
		all = append(all, Application{Application: file, Images: file.Images})
	}
	if agent != nil {
		all = agent.addState(all)
	}
	slices.SortStableFunc(all, func(a, b Application) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

// contents is what the agent runs of one application.
type contents struct {
	workloads []agentapi.WorkloadState
	pods      []corev1.Pod
}

func (a *Agent) addState(all []Application) []Application {
	byOrigin := map[string]contents{}
	for _, w := range a.Status.Workloads {
		byOrigin[w.Origin] = contents{append(byOrigin[w.Origin].workloads, w), byOrigin[w.Origin].pods}
	}
	for i := range a.Pods {
		origin := pod.Origin(&a.Pods[i])
		byOrigin[origin] = contents{byOrigin[origin].workloads, append(byOrigin[origin].pods, a.Pods[i])}
	}
	memory := map[string]uint64{} // by pod UID
	for i := range a.Usage.Pods {
		if used := &a.Usage.Pods[i]; used.Memory != nil {
			memory[used.PodRef.UID] = ptr.Deref(used.Memory.WorkingSetBytes, 0)
		}
	}
	// indexOf finds an application by the name that a problem gives to the application or to one of its objects.
	indexOf := map[string]int{}
	for i := range all {
		indexOf[all[i].Path] = i
		for _, ref := range all[i].Refs {
			indexOf[ref.String()] = i
		}
	}
	for _, h := range a.Histories {
		i, isFile := indexOf[h.Origin]
		switch {
		case !h.RemovedAt.IsZero():
			continue
		case strings.Contains(h.Origin, "://"):
			i, all = len(all), append(all, ofURL(&h, byOrigin[h.Origin]))
			for _, name := range append(objectNames(&h, all[i].Refs), h.Name) {
				if _, isInFile := indexOf[name]; !isInFile {
					indexOf[name] = i
				}
			}
		case !isFile: // the command has read another directory than the agent
			continue
		}
		latest := h.Releases[len(h.Releases)-1]
		all[i].Release, all[i].Outcome, all[i].Provenance, all[i].Updated = latest.Number, latest.Result, latest.Provenance, latest.Time
		all[i].countPods(byOrigin[h.Origin], memory)
	}
	for _, p := range a.Status.ActiveProblems {
		if i, found := indexOf[p.Object]; found {
			all[i].ActiveProblems = append(all[i].ActiveProblems, p)
		}
	}
	return all
}

// ofURL describes the application of the agent's URL by its workloads and pods, because the command cannot read its manifest.
func ofURL(h *apps.History, c contents) Application {
	app := Application{Name: h.Name, Path: h.Origin}
	namespaces, images := sets.New[string](), sets.New[string]()
	for _, w := range c.workloads {
		app.Refs = append(app.Refs, manifests.NewRef(w.Kind, w.Namespace, w.Name))
		namespaces.Insert(w.Namespace)
		images.Insert(w.Images...)
	}
	for i := range c.pods {
		if p := &c.pods[i]; !pod.FromWorkload(p) {
			app.Refs = append(app.Refs, manifests.NewRef(apis.KindPod, p.Namespace, p.Name))
			namespaces.Insert(p.Namespace)
			images.Insert(pod.Images(&p.Spec)...)
		}
	}
	app.Namespaces, app.Images = sets.List(namespaces), sets.List(images)
	return app
}

// objectNames returns the names of some objects, and of those that the recorded releases have added or changed, such as Services.
func objectNames(h *apps.History, refs []manifests.Ref) []string {
	names := printable.Strings(refs)
	for i := range h.Releases {
		names = slices.Concat(names, h.Releases[i].Added, h.Releases[i].Changed)
	}
	return names
}

func (app *Application) countPods(c contents, memory map[string]uint64) {
	for _, w := range c.workloads {
		app.ReadyPods, app.DesiredPods = app.ReadyPods+w.Status.Ready, app.DesiredPods+w.Status.Replicas
	}
	for i := range c.pods {
		app.MemoryBytes += memory[string(c.pods[i].UID)]
		if p := &c.pods[i]; !pod.FromWorkload(p) && !pod.RunsToCompletion(&p.Spec) && p.DeletionTimestamp == nil {
			app.DesiredPods++
			if podutil.IsPodReady(p) {
				app.ReadyPods++
			}
		}
	}
}
