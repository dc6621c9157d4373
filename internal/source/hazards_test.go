package source

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/objects"
)

func TestHazardsAreProblemsOfObjectsInForce(t *testing.T) {
	const uses = "volumes: [{name: v, persistentVolumeClaim: {claimName: data}}], "
	const onePod = "accessModes: [ReadWriteOncePod], resources: {requests: {storage: 1Gi}}"
	replicated := func(kind, name, spec, podSpec string) string {
		return document("apps/v1", kind, name, fmt.Sprintf("%sselector: {matchLabels: {app: a}}, "+
			"template: {metadata: {labels: {app: a}}, spec: {%scontainers: [{name: c, image: i}]}}", spec, podSpec))
	}
	deployment := func(name, spec string) string { return replicated("Deployment", name, spec, uses) }
	const task = "template: {spec: {" + uses + "restartPolicy: Never, containers: [{name: c, image: i}]}}"
	job := func(name, spec string) string { return document("batch/v1", "Job", name, spec+task) }
	hook := func(events string) string { return job("h, annotations: {helm.sh/hook: '"+events+"'}", "") }
	cronJob := func(spec string) string {
		return document("batch/v1", "CronJob", "c", spec+"schedule: '@daily', jobTemplate: {spec: {"+task+"}}")
	}
	claim := document("v1", "PersistentVolumeClaim", "data", onePod)
	db := replicated("StatefulSet", "db", "replicas: 2, volumeClaimTemplates: [{metadata: {name: v}, spec: {"+onePod+"}}], ", uses)
	volume := func(name, spec string) string {
		return document("v1", "PersistentVolume", name, spec+", capacity: {storage: 1Gi}, accessModes: [ReadOnlyMany], "+
			"nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: a, operator: Exists}]}]}}")
	}
	mounts := func(list, path string) string {
		return fmt.Sprintf("volumes: [{name: v, emptyDir: {}}], %s: [{name: m, image: i, volumeMounts: [{name: v, mountPath: %q}]}]", list, path)
	}
	mounting := func(path string) string { return document("v1", "Pod", "p", mounts("containers", path)) }

	for name, c := range map[string]struct{ text, other, want string }{
		"one replica that rolls": {claim, deployment("a", ""), ""},
		"replicas":               {claim, deployment("a", "replicas: 2, "), "data: spec.accessModes: ReadWriteOncePod is for one pod, but 2"},
		"workloads":              {claim + deployment("a", ""), deployment("b", ""), "2 pods of deployment/a, deployment/b"},
		"scaled to zero":         {claim + deployment("a", ""), deployment("b", "replicas: 0, "), ""},
		"other namespace":        {claim + deployment("a", ""), deployment("b, namespace: b", ""), ""},
		"other access mode":      {strings.Replace(claim, "OncePod", "Once", 1), deployment("a", "replicas: 2, "), ""},
		"parallel Job":           {claim, job("j", "parallelism: 2, "), "job/j"},
		"one completion":         {claim, job("j", "parallelism: 2, completions: 1, "), ""},
		"suspended Job":          {claim + deployment("a", ""), job("j", "suspend: true, "), ""},
		"hook of the install":    {claim + deployment("a", ""), hook("pre-install"), ""},
		"hook of each release":   {claim + deployment("a", ""), hook("pre-install,pre-upgrade"), "deployment/a, job/h"},
		"overlapping runs":       {claim, cronJob(""), "cronjob/c"},
		"separate runs":          {claim, cronJob("concurrencyPolicy: Forbid, "), ""},
		"suspended CronJob":      {claim + deployment("a", ""), cronJob("suspend: true, "), ""},
		"claim of each replica":  {claim, db, ""},
		"replica's claim shared": {db, strings.Replace(job("j", ""), "claimName: data", "claimName: v-db-1", 1), "the claim v-db-1"},

		"ro":            {claim, volume("v", "local: {path: /d}, mountOptions: [noatime, ro]"), "spec.mountOptions: ro is not applied"},
		"ro in a list":  {claim, volume("v", "hostPath: {path: /d}, mountOptions: ['noatime,ro']"), "spec.mountOptions"},
		"ro, annotated": {claim, volume("v, annotations: {volume.beta.kubernetes.io/mount-options: ro}", "local: {path: /d}"), "mount-options]"},
		"ro on NFS":     {claim, volume("v", "nfs: {server: a, path: /d}, mountOptions: [ro]"), ""},
		"other option":  {claim, volume("v", "local: {path: /d}, mountOptions: [errors=remount-ro]"), ""},

		"option":         {claim, mounting("/data:Z"), `spec.containers[0].volumeMounts[0].mountPath: "/data:Z" is the name of a directory`},
		"options":        {claim, mounting("/a:b:ro,z"), `copy them out first; remove ":ro,z", and set readOnly: true`},
		"device address": {claim, mounting("/sys/bus/pci/devices/0000:00:1f.0"), ""},
		"option within":  {claim, mounting("/a:ro/b"), ""},
		"init container": {claim, replicated("DaemonSet", "d", "", mounts("initContainers", "/a:U")+", "), "spec.template.spec.initContainers[0]"},
		"sidecar": {
			claim, document("apps.kruise.io/v1alpha1", "SidecarSet", "s", "selector: {matchLabels: {a: b}}, "+mounts("containers", "/a:rshared")),
			"spec.containers[0].volumeMounts[0].mountPath",
		},
	} {
		t.Run(name, func(t *testing.T) {
			expect := func(s objects.Set, want string) {
				require.Empty(t, errorsOf(s))
				hazards := slices.DeleteFunc(s.Problems, func(p objects.Problem) bool { return p.Reason != objects.ReasonUnsafe })
				require.Len(t, hazards, min(len(want), 1), messages(hazards))
				require.Contains(t, messages(hazards), want)
			}
			h := newLastGoodStore(objects.FileSource, nil)
			expect(loadManifest(h, "/m", c.text), "")
			expect(loadManifest(h, "/other", c.other), c.want)
			expect(loadManifest(newLastGoodStore(objects.FileSource, nil), "/m", c.text+c.other), c.want)
			h.forget("/other")
			expect(h.buildSet(), "")
		})
	}
}
