package applycheck

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/pod"
)

const (
	protectedContainer = `containers: [{name: c, image: "app:1", volumeMounts: [{name: data, mountPath: /d}], ` +
		`readinessProbe: {tcpSocket: {port: 80}}}]`
	claimSpec = "accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}"
)

// protectedWeb returns a Deployment whose annotation names a claim.
func protectedWeb(claim string) string {
	return "{apiVersion: apps/v1, kind: Deployment, metadata: {name: web, annotations: {nodelet.dev/rollback-volume: data}}, spec: {" +
		"selector: {matchLabels: {app: web}}, template: {metadata: {labels: {app: web}}, spec: {" +
		"volumes: [{name: data, persistentVolumeClaim: {claimName: " + claim + "}}], " + protectedContainer + "}}}}"
}

func statefulDB(metadata, spec, claim string) string {
	return "{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db, " + metadata + "}, spec: {selector: {matchLabels: {app: db}}, " +
		"volumeClaimTemplates: [{metadata: {name: data}, spec: {" + claimSpec + ", " + claim + "}}], " +
		"template: {metadata: {labels: {app: db}}, spec: {" + protectedContainer + "}}, " + spec + "}}"
}

func claimWith(metadata, spec string) string {
	return "{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data, " + metadata + "}, spec: {" + claimSpec + ", " + spec + "}}"
}

func volumeWith(spec string) string {
	return "{apiVersion: v1, kind: PersistentVolume, metadata: {name: disk, labels: {tier: ssd}}, spec: {accessModes: [ReadWriteOnce], " +
		"capacity: {storage: 1Gi}, hostPath: {path: /mnt/disk}, " + spec + "}}"
}

func onNode(name string) string {
	return "nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: " +
		"[{key: kubernetes.io/hostname, operator: In, values: [" + name + "]}]}]}}"
}

func TestRollbackVolumeWarnsOfEveryBindingToAVolume(t *testing.T) {
	const ssd, warning = "storageClassName: ssd", "cannot be copied while it uses a PersistentVolume"
	web, plain := protectedWeb("data"), claimWith("", "")
	withBetaClass := claimWith("annotations: {volume.beta.kubernetes.io/storage-class: ssd}", "")
	withPath := claimWith("annotations: {"+pod.VolumePathAnnotation+": /mnt/disk}", "")
	protectedDB := statefulDB("annotations: {nodelet.dev/rollback-volume: data}", "", ssd)
	diskBoundTo := func(claim string) machine {
		return machine{claimFiles: map[string]string{".bindings.json": `{"default/` + claim + `": {"name": "disk", "path": "/mnt/disk"}}`}}
	}
	withData := machine{claimFiles: map[string]string{"default/data/rows": "1"}}
	for name, c := range map[string]struct {
		machine
		input []string
		warns bool
	}{
		"volumeName":          {machine{}, []string{web, claimWith("", "volumeName: disk"), volumeWith("")}, true},
		"storage class":       {machine{}, []string{web, claimWith("", ssd), volumeWith(ssd)}, true},
		"beta storage class":  {machine{}, []string{web, withBetaClass, volumeWith(ssd)}, true},
		"no class":            {machine{}, []string{web, plain, volumeWith("")}, true},
		"claimRef":            {machine{}, []string{web, plain, volumeWith(ssd + ", claimRef: {namespace: default, name: data}")}, true},
		"selector":            {machine{}, []string{web, claimWith("", "selector: {matchLabels: {tier: ssd}}"), volumeWith("")}, true},
		"claim template":      {machine{}, []string{protectedDB, volumeWith(ssd)}, true},
		"path annotation":     {machine{installed: []string{withPath}}, []string{web}, true},
		"installed volume":    {machine{installed: []string{volumeWith("")}}, []string{web, plain}, true},
		"volume of this node": {machine{}, []string{web, plain, volumeWith(onNode("edge"))}, true},
		"awaited volume":      {machine{}, []string{web, claimWith("", "volumeName: disk")}, true},
		"earlier binding":     {diskBoundTo("data"), []string{web, plain}, true},
		"no volume":           {machine{}, []string{web, claimWith("", ssd)}, false},
		"other class":         {machine{}, []string{web, plain, volumeWith(ssd)}, false},
		"other node":          {machine{}, []string{web, plain, volumeWith(onNode("other"))}, false},
		"volume is taken":     {diskBoundTo("other"), []string{web, plain, volumeWith("")}, false},
		"own data":            {withData, []string{web, claimWith("", ssd), volumeWith(ssd)}, false},
	} {
		t.Run(name, func(t *testing.T) {
			warnings := c.warnings(t, c.input...)
			require.Equal(t, c.warns, strings.Contains(warnings, warning), warnings)
		})
	}
}

func TestRollbackVolumeWarnsOfMountsThatNoTemplateShows(t *testing.T) {
	require.Contains(t, machine{}.warnings(t, protectedWeb("data-db-1"), statefulDB("", "replicas: 2", "")), "statefulset/db mounts it too")
	require.NotContains(t, machine{}.warnings(t, protectedWeb("data-db-1"), statefulDB("", "replicas: 1", "")), "mounts it too")

	const other = `{apiVersion: v1, kind: Pod, metadata: {name: other, labels: {app: other}}, spec: {containers: [{name: c, image: "app:1"}]}}`
	reader := func(app string) string {
		return "{apiVersion: apps.kruise.io/v1alpha1, kind: SidecarSet, metadata: {name: reader}, " +
			"spec: {selector: {matchLabels: {app: " + app + "}}, " +
			"volumes: [{name: shared, persistentVolumeClaim: {claimName: data}}], " +
			`containers: [{name: reader, image: "app:1", volumeMounts: [{name: shared, mountPath: /s}]}]}}`
	}
	require.Contains(t, machine{}.warnings(t, protectedWeb("data"), claimWith("", ""), other, reader("other")), "pod/other mounts it too")
	require.NotContains(t, machine{}.warnings(t, protectedWeb("data"), claimWith("", ""), other, reader("web")), "mounts it too")
}

func TestExternalNameServiceReachesNoUnreadyPod(t *testing.T) {
	for serviceType, reaches := range map[string]bool{"ClusterIP": true, "ExternalName, externalName: db.example": false} {
		plan, err := machine{}.plan(t, protectedWeb("data"), claimWith("", ""), "{apiVersion: v1, kind: Service, metadata: {name: web}, "+
			"spec: {selector: {app: web}, ports: [{port: 80}], publishNotReadyAddresses: true, type: "+serviceType+"}}")
		require.NoError(t, err)
		require.Equal(t, reaches, strings.Contains(strings.Join(plan.Notes, "\n"), "publishNotReadyAddresses"), serviceType)
	}
}
