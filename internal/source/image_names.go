package source

import (
	"fmt"
	"strings"

	"github.com/distribution/reference"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
)

// invalidImageNames finds the image names that the API server accepts, but the parser of every pull rejects.
func invalidImageNames(o objects.Object) (hazards []Hazard) {
	check := func(path *field.Path, name string) {
		_, err := reference.ParseNormalizedNamed(name)
		if err == nil {
			return
		}
		detail := fmt.Sprintf("%.200q is not a valid image name, so it can never be pulled: %.200s", name, err)
		if name == "" || strings.Trim(name, ":/@") != name {
			detail += "; is a variable empty?"
		}
		hazards = append(hazards, newHazard(o, path, name, detail))
	}
	for path, c := range containersOf(o) {
		check(path.Child("image"), c.Image)
	}
	var volumes []corev1.Volume
	spec := field.NewPath("spec")
	if set, ok := o.(*kruise.SidecarSet); ok {
		volumes = set.Spec.Volumes
		for path, c := range kruise.ContainerPaths(set) {
			if c.UpgradeStrategy.UpgradeType == kruise.HotUpgrade {
				check(path.Child("upgradeStrategy", "hotUpgradeEmptyImage"), c.UpgradeStrategy.HotUpgradeEmptyImage)
			}
		}
	} else if template := podGroupOf(o).template; template != nil {
		volumes, spec = template.Spec.Volumes, apis.PodSpecPath(o)
	}
	for i := range volumes {
		if image := volumes[i].Image; image != nil {
			check(spec.Child("volumes").Index(i).Child("image", "reference"), image.Reference)
		}
	}
	return hazards
}
