package claims

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"nodelet.dev/nodelet/internal/apis/kubeclient"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/controlplane"
	"nodelet.dev/nodelet/internal/test/needs"
)

// randomStorage returns claims with three volumes each. Classes keep the groups apart and capacities differ, so the result
// does not depend on the order in which a controller sees the objects.
func randomStorage(t *testing.T, groups int) (m Manifests) {
	t.Helper()
	rng := rand.New(rand.NewPCG(26, 1))
	pick := func(list ...string) string { return list[rng.IntN(len(list))] }
	for g := range groups {
		inGroup := strings.NewReplacer("#", fmt.Sprintf("g%d", g)).Replace
		for i, size := range rng.Perm(4)[:3] {
			spec := fmt.Sprintf("capacity: {storage: %dGi}, storageClassName: %s, accessModes: [%s]", size+1, pick("#", "#", "#", "#-other"),
				pick("ReadWriteOnce", "ReadWriteOnce", "ReadWriteOnce, ReadWriteMany", "ReadWriteMany"))
			if i == 0 {
				spec += pick("", ", claimRef: {namespace: default, name: #}", ", claimRef: {namespace: default, name: #}", ", claimRef: {namespace: default, name: other}")
			}
			m.Volumes = append(m.Volumes, volume(t, inGroup(fmt.Sprintf("#-%d", i)), inGroup(spec)))
		}
		m.Claims = append(m.Claims, claim(t, inGroup("#"), inGroup("storageClassName: #"+pick("", "", "", ", volumeName: #-0", ", volumeName: #-1")+
			pick("", "", "", ", selector: {matchLabels: {disk: #-2}}"))))
	}
	return m
}

// TestRealControllerBindsAlike compares Bind with the PersistentVolume controller of kube-controller-manager.
func TestRealControllerBindsAlike(t *testing.T) {
	needs.Isolation(t)
	tools := controlplane.FindForTest(t, "../../..")
	plane := controlplane.ForTest(t, controlplane.Options{Tools: tools, Dir: t.TempDir(), Address: "127.0.0.1"})
	config, err := kubeclient.Load(plane.Admin())
	require.NoError(t, err)
	client, err := kubeclient.New(config, "test")
	require.NoError(t, err)
	await := func(resource string, into runtime.Object, done func() bool) {
		require.Eventually(t, func() bool {
			return client.Core.Get().Resource(resource).Do(t.Context()).Into(into) == nil && done()
		}, 3*time.Minute, 200*time.Millisecond, resource)
	}

	m := randomStorage(t, 50)
	// The controller has one claim worker, so all claims are processed once the last one is bound.
	m.Volumes, m.Claims = append(m.Volumes, volume(t, "last", "")), append(m.Claims, claim(t, "last", ""))
	for _, v := range m.Volumes {
		require.NoError(t, client.Core.Post().Resource("persistentvolumes").Body(v).Do(t.Context()).Error())
	}
	var volumes corev1.PersistentVolumeList
	await("persistentvolumes", &volumes, func() bool {
		return !slices.ContainsFunc(volumes.Items, func(v corev1.PersistentVolume) bool { return v.Status.Phase != corev1.VolumeAvailable })
	})
	for _, c := range m.Claims {
		require.NoError(t, client.Core.Post().Namespace(c.Namespace).Resource("persistentvolumeclaims").Body(c).Do(t.Context()).Error())
	}
	got, want := map[string]string{}, map[string]string{}
	for key, b := range Bind(Input{Manifests: m}) {
		if b.Volume.Name != "" {
			got[key.String()] = b.Volume.Name
		}
	}
	var list corev1.PersistentVolumeClaimList
	await("persistentvolumeclaims", &list, func() bool {
		for i := range list.Items {
			if c := &list.Items[i]; c.Status.Phase == corev1.ClaimBound {
				want[pod.KeyOf(c).String()] = c.Spec.VolumeName
			}
		}
		return want["default/last"] != "" && len(want) >= len(got) // it retries a binding after a conflict
	})
	require.Equal(t, want, got)
	require.Greater(t, len(got), 20)
	require.Less(t, len(got), 45, "some claims stay pending")
}
