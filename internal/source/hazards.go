package source

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
)

// A Hazard is a value that promises to protect or keep data, and does not do so here, or an image name that can never be pulled.
// nodelet apply refuses a new hazard. The agent only reports it, so that a restored machine starts.
type Hazard struct {
	Object objects.Ref
	// Message names the origin, the object, the field, the harm and the way forward.
	Message string

	origin, field, value string
}

// SameValue reports whether two hazards are about the same value of the same object, wherever the object has it.
func (h Hazard) SameValue(other Hazard) bool {
	return h.Object == other.Object && h.value == other.value
}

// Tolerated returns the warning about a hazard that is not refused.
func (h Hazard) Tolerated() string { return h.Message + toleratedSuffix }

func (h Hazard) problem() objects.Problem {
	return objects.Problem{
		Origin: h.origin, Object: h.Object.NamespacedName, Kind: h.Object.Kind, Field: h.field, Reason: objects.ReasonUnsafe, Message: h.Message,
	}
}

// Hazards returns the hazards of objects that are installed together.
func Hazards(all []objects.Object) (hazards []Hazard) {
	users := sync.OnceValue(func() usersByClaim { return claimUsersOf(podGroups(all)) })
	for _, o := range all {
		hazards = append(hazards, hazardsOf(o, users)...)
		hazards = append(hazards, invalidImageNames(o)...) // the agent reports these in the status of the pods
	}
	return hazards
}

// hazardsOf returns one object's hazards to data. It calls users only if the result depends on other objects' pods.
func hazardsOf(o objects.Object, users func() usersByClaim) []Hazard {
	switch o := o.(type) {
	case *corev1.PersistentVolume:
		return ignoredReadOnlyOption(o)
	case *corev1.PersistentVolumeClaim:
		return sharedSinglePodClaims(o, field.NewPath("spec", "accessModes"), []*corev1.PersistentVolumeClaim{o}, users)
	case *appsv1.StatefulSet:
		return append(optionsInMountPaths(o), sharedSinglePodClaims(o, field.NewPath("spec", "volumeClaimTemplates"), apps.Claims(o), users)...)
	}
	return optionsInMountPaths(o)
}

func newHazard(o objects.Object, path *field.Path, value, detail string) Hazard {
	ref, origin := objects.RefOf(o), pod.Origin(o)
	message := printable.Line(fmt.Sprintf("%s: %s: %s: %s", origin, id(ref), path, detail))
	return Hazard{Object: ref, Message: message, origin: origin, field: path.String(), value: value}
}

// ignoredReadOnlyOption finds the mount option ro on a directory of the machine, which nodelet uses as it is mounted.
func ignoredReadOnlyOption(v *corev1.PersistentVolume) []Hazard {
	lists, path := claims.MountOptions(v)
	options := strings.Split(strings.Join(lists, ","), ",")
	isReadOnly := slices.ContainsFunc(options, func(option string) bool { return strings.TrimSpace(option) == "ro" })
	if !isReadOnly || v.Spec.Local == nil && v.Spec.HostPath == nil {
		return nil
	}
	return []Hazard{newHazard(v, path, "ro", "ro is not applied to a directory of the machine, so pods can change its files; "+
		"remove the option, and mount the file system read-only on the machine, or set readOnly: true where the pods mount the claim")}
}

// sharedSinglePodClaims finds the ReadWriteOncePod claims that several pods may use. owner declares the claims at path.
func sharedSinglePodClaims(
	owner objects.Object, path *field.Path, declared []*corev1.PersistentVolumeClaim, byClaim func() usersByClaim,
) (hazards []Hazard) {
	const usersListedMax = 5
	for _, claim := range declared {
		if !slices.Contains(claim.Spec.AccessModes, corev1.ReadWriteOncePod) {
			continue
		}
		if users := byClaim()[pod.KeyOf(claim)]; users.pods > 1 {
			hazards = append(hazards, newHazard(owner, path, claim.Name, fmt.Sprintf(
				"ReadWriteOncePod is for one pod, but %d pods of %s use the claim %s; a second writer would wait, "+
					"or write at the same time if it is a hook or a CronJob; "+
					"let only one pod use it, or use ReadWriteOnce if they may share it",
				users.pods, printable.List(slices.Sorted(slices.Values(users.owners)), ", ", usersListedMax), claim.Name)))
		}
	}
	return hazards
}

const podmanOption = `(z|Z|U|O|ro|rw|r?(shared|slave|private|unbindable|bind)|(no)?(copy|dev|exec|suid)|cached|delegated|consistent|` +
	`idmap(=[^,]*)?|(upperdir|workdir)=[^,]*)`

// podmanOptions matches the end of a path that has the mount options of podman or Docker, as in /data:ro,Z.
var podmanOptions = regexp.MustCompile(`:` + podmanOption + `([,:]` + podmanOption + `)*$`)

// optionsInMountPaths finds mount paths that end in an option. Kubernetes takes the option for a part of the directory's name too.
func optionsInMountPaths(o objects.Object) (hazards []Hazard) {
	for container, c := range containersOf(o) {
		for i, m := range c.VolumeMounts {
			if at := podmanOptions.FindStringIndex(m.MountPath); at != nil {
				path := container.Child("volumeMounts").Index(i).Child("mountPath")
				hazards = append(hazards, newHazard(o, path, m.MountPath, describeOptions(m.MountPath[:at[0]], m.MountPath[at[0]:])))
			}
		}
	}
	return hazards
}

func describeOptions(dir, options string) string {
	text := fmt.Sprintf("%.200q is the name of a directory, so the files in %.200s do not reach the volume, and are lost when the container "+
		"restarts; if the container runs, copy them out first; remove %.200q", dir+options, dir, options)
	if strings.Contains(strings.ReplaceAll(options, ",", ":")+":", ":ro:") {
		text += ", and set readOnly: true"
	}
	return text
}
