package agent

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"nodelet.dev/nodelet/internal/agent/restarts"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/unshare"
)

// previewCase is an edit of a webApp. setup and edit have the notation of webApp.edit, and the edits of previewApp.edit.
type previewCase struct {
	kind, setup, edit string
	// replaced is a part of the reason in the note, or "" if the pod keeps its UID.
	replaced string
}

// previewCases has the rules of updateRules.plan that manifests can trigger, each with an edit that the rule spares.
func previewCases() map[string]previewCase {
	const (
		deployment, set = "Deployment", "StatefulSet"
		image, label    = "image main 2", "label tier v2"
		onChange        = "env main config, annotate nodelet.dev/restart-on-change true"
		request         = "request-restart"
		claim           = "claim main, probe main, probe helper, probe proxy"
		copied          = claim + ", rollback-volume data"
	)
	return map[string]previewCase{
		"image":                 {set, "", image, ""},
		"resize":                {set, "", "limit main cpu 300m", ""},
		"field":                 {set, "", "set main A b", "a field changes"},
		"bare Pod":              {"Pod", "image init 1", image + ", annotate checksum x", ""},
		"bare Pod, field":       {"Pod", "", "set main A b", "a field changes"},
		"annotation":            {set, "", "annotate checksum x", "an annotation"},
		"own annotation":        {set, "", "annotate nodelet.dev/swap-order serial", ""},
		"files of an init":      {set, onChange + ", mount init config", "value b", "must read their ConfigMaps"},
		"Recreate":              {deployment, "recreate", image, "Recreate"},
		"Recreate, label":       {deployment, "recreate", label, ""},
		"Recreate, read label":  {deployment, "recreate, env main tier", label, "Recreate"},
		"Recreate, value":       {deployment, "recreate, " + onChange, "value b", "Recreate"},
		"value":                 {set, onChange, "value b", ""},
		"value, init container": {set, onChange + ", image init 1", "value b", "runs only in a new pod"},

		"copy":                       {set, copied, image, "claim data-web-0 is copied"},
		"copy, Deployment":           {deployment, copied, image, "claim data is copied"},
		"copy, new annotation":       {set, claim, image + ", rollback-volume data", "is copied"},
		"copy, keep-empty-dirs":      {set, copied + ", annotate nodelet.dev/keep-empty-dirs true", image, "is copied"},
		"copy, second writer":        {set, copied + ", claim helper", "image helper 2", "is copied"},
		"copy, native sidecar":       {set, copied + ", claim proxy", "image proxy 2", "is copied"},
		"copy, image of another":     {set, copied, "reuse main helper", "is copied"},
		"no copy, no annotation":     {set, claim, image, ""},
		"no copy, only annotation":   {set, claim, "rollback-volume data", ""},
		"no copy, annotation leaves": {set, copied, image + ", rollback-volume", ""},
		"no copy, wrong annotation":  {set, claim + ", rollback-volume other", image, ""},
		"no copy, no mount":          {set, copied, "image helper 2", ""},
		"no copy, reader":            {set, copied + ", claim helper ro", "image helper 2", ""},
		"no copy, value":             {set, copied + ", " + onChange, "value b", ""},
		"no copy, lower limit":       {set, copied, "limit main memory 64Mi", ""},

		"request":                      {set, "env init config", request, ""},
		"request, outdated init":       {set, "env init config", request + ", value b", ""},
		"request, filled emptyDir":     {set, "mount init disk", request, "an init container must run again"},
		"request, other sidecars":      {set, "label logs v2", request + ", sidecar-image NotUpdate", "another revision"},
		"SidecarSet selects":           {set, "", "label logs v2", "is injected now"},
		"SidecarSet deselects":         {set, "label logs v2", "label logs v1", "no longer injected"},
		"SidecarSet rolls out":         {set, "label logs v2", image + ", sidecar-image RollingUpdate", ""},
		"SidecarSet does not roll out": {set, "label logs v2", image + ", sidecar-image NotUpdate", "another revision"},
		"sidecar shares an emptyDir":   {set, "mount main disk, sidecar disk, label logs v2", image, "can write emptyDir disk"},
		"sidecar reads a label":        {set, "sidecar label, label logs v2", label, "container log reads"},
		"sidecar reads a limit":        {set, "sidecar limit, label logs v2", "limit main memory 256Mi", "container log reads"},
		"sidecar copies a variable":    {set, "env main tier, sidecar transfer, label logs v2", label, "container log reads"},
		"priority":                     {set, "", image + ", priority", "PriorityClass"},
		"only priority":                {set, "", "priority", ""},
		"shared emptyDir":              {set, "mount main disk, mount helper disk", image, "can write emptyDir disk"},
		"smaller emptyDir":             {set, "mount main memory", "limit main memory 64Mi", "gets smaller"},
		"lower limit of an init":       {set, "image init 1", "limit init memory 64Mi", "lower memory limit"},
		"outdated values":              {set, "env helper config", image + ", value b", "helper has outdated values"},
		"mounted values":               {set, "mount helper config", image + ", value b", ""},
		"only mounted values":          {set, "mount helper config", "value b", ""},
		"mounted values, probe":        {set, "mount helper config, probe main", image + ", value b", "must pass again"},
		"init container":               {set, "image init 1", image, "runs only in a new pod"},
		"probe":                        {set, "probe helper", image, "must pass again"},
		"network":                      {set, "netadmin main", image, "the pod's network"},
		"native sidecar":               {set, "", image + ", image proxy 2", "must stop after"},
	}
}

func TestPreviewPredictsWhetherThePodKeepsItsUID(t *testing.T) {
	needs.Long(t)
	unshare.Require(t)
	for name, c := range previewCases() {
		t.Run(name, func(t *testing.T) {
			app := (&previewApp{webApp: newWebApp(c.kind)}).edit(c.setup)
			withWebAppFrom(t, app.webApp, app.manifests, func(r *webFixture) {
				uid, installed := r.uid("web-0"), app.manifests(r.testAgent)
				declared := app.edit(c.edit).manifests(r.testAgent)
				note := strings.Join(restarts.Notes(allObjects(installed), allObjects(declared), nil), "\n")

				earlierStarts := len(r.calls("StartContainer", "web-0"))
				r.sendSet(declared)
				r.advance(90 * time.Second)
				started := map[string]bool{}
				for _, call := range r.calls("StartContainer", "web-0")[earlierStarts:] {
					started[call.Container] = true
				}
				isReplaced := uid != r.uid("web-0")
				require.Equal(r, c.replaced != "", isReplaced, "the agent")
				require.Equal(r, isReplaced, strings.Contains(note, "would restart in a new pod"), note)
				require.Contains(r, note, c.replaced)
				for _, container := range []string{"main", "helper", "proxy", "log"} {
					require.Equal(r, started[container] && !isReplaced, !isReplaced && strings.Contains(note, "container "+container), note)
				}
			})
		})
	}
}

func allObjects(set objects.Set) []objects.Object {
	return objects.Append(objects.Append(objects.Append(slices.Clone(set.Objects), set.Pods...), set.Workloads...), set.SidecarSets...)
}

// previewApp is a webApp with a claim, and with fields of its workload.
type previewApp struct {
	*webApp
	hasClaim, recreates bool
	rollbackVolume      string
}

func (a *previewApp) edit(edits string) *previewApp {
	for edit := range strings.SplitSeq(edits, ",") {
		switch f := append(strings.Fields(edit), "", "", ""); f[0] {
		case "claim":
			c := a.container(f[1])
			a.hasClaim, c.VolumeMounts = true, append(c.VolumeMounts, corev1.VolumeMount{Name: "data", MountPath: "/data", ReadOnly: f[2] == "ro"})
		case "rollback-volume":
			a.rollbackVolume = f[1]
		case "recreate":
			a.recreates = true
		case "priority":
			a.priority++
		case "reuse":
			a.container(f[1]).Image = a.container(f[2]).Image
		case "request-restart":
			a.Annotations[pod.RestartAnnotation] = "1 *"
		case "sidecar-image":
			a.sidecarSet = strings.Replace(a.sidecarSet, "log:1", "log:2", 1) + "\nupdateStrategy: {type: " + f[1] + "}"
		default:
			a.webApp.edit(edit)
		}
	}
	return a
}

func (a *previewApp) manifests(s *testAgent) objects.Set {
	set := a.webApp.manifests(s)
	claim := corev1.PersistentVolumeClaim{ObjectMeta: metaOf("data"), Spec: corev1.PersistentVolumeClaimSpec{
		AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
		Resources:   corev1.VolumeResourceRequirements{Requests: corev1.ResourceList{"storage": resource.MustParse("1Mi")}},
	}}
	for _, o := range set.Workloads {
		if a.rollbackVolume != "" {
			o.GetAnnotations()[pod.RollbackVolumeAnnotation] = a.rollbackVolume
		}
		if o, is := o.(*appsv1.StatefulSet); is && a.hasClaim {
			o.Spec.VolumeClaimTemplates = []corev1.PersistentVolumeClaim{{Name: "data", Spec: claim.Spec}}
		}
		if o, is := o.(*appsv1.Deployment); is && a.hasClaim {
			source := corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "data"}}
			o.Spec.Template.Spec.Volumes = append(o.Spec.Template.Spec.Volumes, corev1.Volume{Name: "data", VolumeSource: source})
			set.Objects = append(set.Objects, &claim)
		}
		if o, is := o.(*appsv1.Deployment); is && a.recreates {
			o.Spec.Strategy = appsv1.DeploymentStrategy{Type: appsv1.RecreateDeploymentStrategyType}
		}
	}
	return set
}
