package debugging

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

func TestDebugUserSatisfiesRunAsNonRoot(t *testing.T) {
	p := &corev1.Pod{Spec: corev1.PodSpec{Containers: []corev1.Container{
		{Name: "app", SecurityContext: &corev1.SecurityContext{RunAsUser: new(int64(1000))}}, {Name: "other"},
	}}}
	user := func(profile, target string) *int64 {
		return (&debugFlags{profile: profile, target: target}).securityContext(p).RunAsUser
	}
	require.Nil(t, user("general", "app"))
	require.EqualValues(t, nobodyUID, *user("restricted", "other"))
	p.Spec.SecurityContext = &corev1.PodSecurityContext{RunAsNonRoot: new(true)}
	require.EqualValues(t, 1000, *user("baseline", ""))
	p.Spec.SecurityContext.RunAsUser = new(int64(7))
	require.Nil(t, user("general", "other"), "the pod's user applies")
}
