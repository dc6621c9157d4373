package agent

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// newSidecarSet decodes a SidecarSet as a source would.
func (s *testAgent) newSidecarSet(name, spec string, annotations ...string) *kruise.SidecarSet {
	s.Helper()
	text := "apiVersion: apps.kruise.io/v1beta1\nkind: SidecarSet\nmetadata:\n  name: " + name + "\n"
	if len(annotations) > 0 {
		text += "  annotations:\n    " + strings.Join(annotations, "\n    ") + "\n"
	}
	set := decodeSet(s, text+"spec:\n"+indented(spec))
	require.Empty(s, apis.ValidateObject(set))
	if set.Annotations == nil {
		set.Annotations = map[string]string{}
	}
	set.Annotations[pod.SourceAnnotation], set.Annotations[pod.OriginAnnotation] = objects.FileSource, "/sets/"+name
	return set
}

// decodeSet decodes a single SidecarSet and applies its defaults.
func decodeSet(t require.TestingT, text string) *kruise.SidecarSet {
	var found *kruise.SidecarSet
	for d, err := range apis.Decode([]byte(text)) {
		require.Nil(t, err)
		set, ok := apis.DefaultObject(d.Object).(*kruise.SidecarSet)
		require.True(t, ok)
		found = set
	}
	return found
}

// selectedPod returns a pod that the test SidecarSets select.
func selectedPod(name string) *corev1.Pod {
	return editedPod(newPod(name), func(p *corev1.Pod) { p.Labels = map[string]string{"app": "web"} })
}

// sidecarSetState returns the reported state of a SidecarSet.
func (s *testAgent) sidecarSetState(name string) agentapi.SidecarSetState {
	s.Helper()
	for _, set := range s.a.SidecarSets() {
		if set.Name == name {
			return set
		}
	}
	require.Fail(s, "there is no set "+name)
	return agentapi.SidecarSetState{}
}

// podCounts formats a SidecarSet's pod counts as "matched/updated/ready/updatedReady".
func podCounts(st kruise.Status) string {
	return fmt.Sprintf("%d/%d/%d/%d", st.MatchedPods, st.UpdatedPods, st.ReadyPods, st.UpdatedReadyPods)
}

// sendWithSidecarSets sends the pods and sets of the file source.
func (s *testAgent) sendWithSidecarSets(sets []*kruise.SidecarSet, pods ...*corev1.Pod) {
	s.sendSet(objects.Set{Source: objects.FileSource, Pods: pods, SidecarSets: sets})
}

func coldUpgradeSpec(image string) string {
	return "selector: {matchLabels: {app: web}}\ncontainers: [{name: log, image: \"" + image + "\"}]"
}

func hotUpgradeSpec(image string) string {
	return "selector: {matchLabels: {app: web}}\ncontainers: [{name: mesh, image: \"" + image + "\", upgradeStrategy: {upgradeType: HotUpgrade, hotUpgradeEmptyImage: \"empty:1\"}}]"
}

func (s *testAgent) sidecarCondition(name string, kind corev1.PodConditionType) corev1.PodCondition {
	for _, c := range s.getPod(name).Status.Conditions {
		if c.Type == kind {
			return c
		}
	}
	return corev1.PodCondition{}
}

var (
	hotUpgradeVersion = regexp.MustCompile(`"version(alt)?\.sidecarset\.kruise\.io/[^"]*":"(\d{2,})"`)
	timestamps        = regexp.MustCompile(`\d{4}-\d\d-\d\dT[^"\\]*Z`)
)

// finalUpgradeState renders the final state, which must not depend on crashes.
func (s *testAgent) finalUpgradeState() string {
	s.Helper()
	var out strings.Builder
	for _, name := range []string{"a", "b"} {
		p := s.getPod(name)
		fmt.Fprintf(&out, "%s: %s\n  Ready=%s\n", name, s.images(name), s.sidecarCondition(name, corev1.PodReady).Status)
		for _, c := range p.Status.ContainerStatuses {
			key := fakecri.ContainerKey{UID: string(p.UID), Name: c.Name}
			fmt.Fprintf(&out, "  %s: started %d times, at most %d at once, restarts %d, ready %t\n",
				c.Name, s.cri.TotalStarts(key), s.cri.MaxRunning(key), c.RestartCount, c.Ready)
		}
		raw, err := json.Marshal(p.Annotations)
		require.NoError(s, err)
		text := timestamps.ReplaceAllString(string(raw), "TIME")
		var numbers []string
		for _, m := range hotUpgradeVersion.FindAllStringSubmatch(text, -1) {
			numbers = append(numbers, m[2])
		}
		slices.Sort(numbers)
		for i, n := range slices.Compact(numbers) {
			text = strings.ReplaceAll(text, `"`+n+`"`, fmt.Sprintf(`"N%d"`, i))
		}
		fmt.Fprintf(&out, "  %s\n", text)
	}
	for _, name := range []string{"logs", "mesh"} {
		set := s.sidecarSetState(name)
		fmt.Fprintf(&out, "%s: %s", name, podCounts(set.Status))
		for _, p := range set.Pods {
			fmt.Fprintf(&out, " %s=%s%v%s", p.Name, p.State, p.Slots, p.Error)
		}
		out.WriteString("\n")
	}
	return out.String()
}
