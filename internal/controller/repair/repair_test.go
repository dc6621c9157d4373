package repair

import (
	"testing"

	"github.com/stretchr/testify/assert"
	corev1 "k8s.io/api/core/v1"
)

func TestOnlyAWriterThatBecomesIdleBeginsARepair(t *testing.T) {
	spec := func(source corev1.VolumeSource, readOnly bool, command ...string) *corev1.PodSpec {
		mounts := []corev1.VolumeMount{{Name: "v", ReadOnly: readOnly}}
		return &corev1.PodSpec{
			Volumes:    []corev1.Volume{{Name: "v", VolumeSource: source}},
			Containers: []corev1.Container{{Name: "c", Command: command, VolumeMounts: mounts}},
		}
	}
	claim := corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{}}
	emptyDir := corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{}}
	server, repair := spec(claim, false, "server"), spec(claim, false, "sleep", "1")

	withToolbox := spec(claim, false, "server")
	withToolbox.Containers = append(withToolbox.Containers, repair.Containers[0])
	withToolbox.Containers[1].Name = "toolbox"
	onlyToolbox, blocked := withToolbox.DeepCopy(), server.DeepCopy()
	onlyToolbox.Containers, blocked.InitContainers = withToolbox.Containers[1:], withToolbox.Containers[1:]

	assert.Equal(t, Repair{Container: "c"}, Between(server, repair))
	assert.Equal(t, Repair{Container: "c", Ends: true}, Between(repair, server))
	assert.Equal(t, Repair{Container: "toolbox"}, Between(server, onlyToolbox))
	assert.Equal(t, Repair{Container: "toolbox"}, Between(server, blocked))
	assert.Equal(t, Repair{Container: "toolbox", Ends: true}, Between(blocked, server))
	assert.Equal(t, Repair{Container: "toolbox"}, Between(server, withToolbox))
	assert.Zero(t, Between(spec(claim, false, "other"), withToolbox))
	assert.Zero(t, Between(withToolbox, spec(claim, false, "other")))
	assert.Zero(t, Between(withToolbox, withToolbox))
	assert.Zero(t, Between(repair, spec(claim, false, "sleep", "2")))
	assert.Zero(t, Between(spec(emptyDir, false, "sleep", "1"), repair), "idle in both")
	assert.Zero(t, Between(server, spec(claim, false, "other")))
	assert.Zero(t, Between(server, spec(claim, true, "sleep", "1")))
	assert.Zero(t, Between(server, spec(emptyDir, false, "sleep", "1")))
}
