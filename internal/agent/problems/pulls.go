package problems

import (
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/images"
	"nodelet.dev/nodelet/internal/pod"
)

// addRefusedPulls adds the condition of pods that start only because their last image is still on the node.
func (f *findings) addRefusedPulls(s subject) {
	for _, r := range s.refusalsOf[s.name] {
		f.add(0, refusalProblem(*r))
	}
}

func refusalProblem(r images.Refusal) agentapi.Problem {
	answer, remedy := "denies access to", "renew the credentials for the registry"
	if r.Class == pod.ClassNotFound {
		answer, remedy = "no longer has", "push the image again, or name another tag"
	}
	if r.Class == pod.ClassInvalid {
		answer, remedy = "names a plain HTTP address or another network, which containerd refuses, for", "correct the registry's external URL"
	}
	return agentapi.Problem{
		Kind: apps.ProblemPullRefused, Object: r.Owner.String(), Detail: r.Message,
		Cause: "the registry " + answer + " image " + printable.Image(r.Image) + ", so container " + r.Container +
			" starts from the image that it last ran",
		Remedy: remedy + "; nodelet asks the registry again every five minutes",
	}
}
