package sidecarset

import (
	"strings"

	"nodelet.dev/nodelet/internal/pod"
)

// What is written to pods, under OpenKruise's names.
const (
	// AnnotationHash has a record of the version of each set, and
	// AnnotationHashWithoutImage the same without the images, as of the injection.
	AnnotationHash             = "kruise.io/sidecarset-hash"
	AnnotationHashWithoutImage = "kruise.io/sidecarset-hash-without-image"
	// AnnotationInjected lists the sets, by name, with commas.
	AnnotationInjected = "kruise.io/sidecarset-injected-list"
	// AnnotationInPlace has the images that containers had before the newest change.
	AnnotationInPlace = "kruise.io/sidecarset-inplace-update-state"
	// AnnotationWorking says which slot serves of each container of hot upgrades.
	AnnotationWorking = "kruise.io/sidecarset-working-hotupgrade-container"
	// versionPrefix and versionAltPrefix, with the name of a slot, are the keys of its
	// version and of the other slot's.
	versionPrefix    = "version.sidecarset.kruise.io/"
	versionAltPrefix = "versionalt.sidecarset.kruise.io/"
)

// The variables of injected containers.
const (
	EnvInjected   = pod.InjectedEnv
	EnvVersion    = "SIDECARSET_VERSION"
	EnvVersionAlt = "SIDECARSET_VERSION_ALT"
	// EnvAgain tells a container from one that was made of the same image before, and is
	// there only where that matters.
	EnvAgain = "NODELET_SLOT_AGAIN"
	// EnvRestart holds the token of the set's latest restart.
	EnvRestart = "NODELET_RESTART"
)

// AllowReplaceAnnotation of a pod names, with commas, its own containers that a sidecar
// of the same name may take the place of; * is all of them.
const AllowReplaceAnnotation = "nodelet.dev/allow-replace"

// allows reports whether a list of names with commas has a name, or all.
func allows(list, name string) bool {
	for entry := range strings.SplitSeq(list, ",") {
		if entry = strings.TrimSpace(entry); entry == "*" || entry == name {
			return true
		}
	}
	return false
}
