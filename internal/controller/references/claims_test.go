package references

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/source/checkpoint"
)

// directories describes a machine on which a claim has files if its name ends in "full", and a volume if its name ends in "bound".
func directories(all []objects.Object) claims.Directories {
	dirs := claims.Directories{}
	for _, c := range checkpoint.StorageAmong(all).Claims {
		if !strings.HasSuffix(c.Name, "bound") {
			dirs[pod.KeyOf(c)] = claims.Directory{Path: "/claims/" + c.Name, IsEmpty: !strings.HasSuffix(c.Name, "full")}
		}
	}
	return dirs
}

const (
	claimSpec = "spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}"
	oldClaim  = "{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: full}, " + claimSpec + "}\n---\n"
	oldVolume = "persistentVolumeClaim: {claimName: full}"
	dataPod   = "volumes: [{name: d, " + oldVolume + "}, {name: tmp, emptyDir: {medium: Memory}}], " +
		"containers: [{name: c, image: a, volumeMounts: [{name: d, mountPath: /data}]}]"
	dataTemplate = "selector: {matchLabels: {app: db}}, template: {metadata: {labels: {app: db}}, spec: {" + dataPod + "}}"
	dataJob      = "template: {spec: {restartPolicy: Never, " + dataPod + "}}"
	allowed      = ", annotations: {" + AllowAnnotation + ": 'true'}}"
)

func withClaim(apiVersion, kind, spec string) string {
	return oldClaim + "{apiVersion: " + apiVersion + ", kind: " + kind + ", metadata: {name: db}, spec: {" + spec + "}}\n---\n"
}

func withEmptyDir(text string) string { return edited(text, oldClaim, "", oldVolume, "emptyDir: {}") }

func TestClaimThatIsReplacedByAnEmptyVolume(t *testing.T) {
	for name, before := range map[string]string{
		"Pod":               withClaim("v1", "Pod", dataPod),
		"Deployment":        withClaim("apps/v1", "Deployment", dataTemplate),
		"scaled to zero":    withClaim("apps/v1", "Deployment", "replicas: 0, "+dataTemplate),
		"StatefulSet":       withClaim("apps/v1", "StatefulSet", "replicas: 2, "+dataTemplate),
		"DaemonSet":         withClaim("apps/v1", "DaemonSet", dataTemplate),
		"Job":               withClaim("batch/v1", "Job", dataJob),
		"suspended CronJob": withClaim("batch/v1", "CronJob", "schedule: '0 0 * * *', suspend: true, jobTemplate: {spec: {"+dataJob+"}}"),
	} {
		t.Run(name, func(t *testing.T) {
			for after, want := range map[string]string{
				oldClaim + edited(before, "full", "new"): `gets the empty claim new (volume "d"); mount that claim again; to start empty`,
				withEmptyDir(before):                     `gets an emptyDir (volume "d"); keep the claim; to start empty`,
				edited(before, "full", "new"):            `gets the empty claim new (volume "d"); keep the old claim, or stop the pods until the edit is accepted and run mv -T /claims/full /claims/new;`,
			} {
				messages, _ := broken(t, before, after)
				require.Len(t, messages, 1)
				require.Regexp(t, "/db would start without the data of the (removed )?claim full, because the mountPath /data of container c gets", messages[0])
				require.Contains(t, messages[0], want)
			}
		})
	}
}

func TestWhichEditsReplaceAClaim(t *testing.T) {
	const mount, sidecar = "{name: d, mountPath: /data}", "containers: [{name: side, image: a, volumeMounts: [{name: tmp, mountPath: /data}]}, "
	db := withClaim("apps/v1", "Deployment", dataTemplate)
	renamed, annotated := edited(db, "full", "new"), edited(db, "{name: db}", "{name: db"+allowed)
	two, twice := edited(db, "containers: [", sidecar), edited(db, mount, mount+", {name: d, mountPath: /logs, subPath: logs}")
	templated := edited(db, oldClaim, "", "Deployment", "StatefulSet", "{name: d, "+oldVolume+"}, ", "",
		"selector:", "volumeClaimTemplates: [{metadata: {name: d}, "+claimSpec+"}], selector:")
	other := edited(oldClaim, "full", "other")
	both := other + edited(db, "emptyDir: {medium: Memory}", "persistentVolumeClaim: {claimName: other}", mount, mount+", {name: tmp, mountPath: /t}")
	injected := oldClaim + web + "{apiVersion: apps.kruise.io/v1beta1, kind: SidecarSet, metadata: {name: log}, spec: {selector: {matchLabels: {id: web}}, " +
		edited(dataPod, "name: d,", "name: log,", "name: c,", "name: log,") + "}}"
	for name, tt := range map[string]struct {
		before, after string
		want          int
	}{
		"trailing slash":                     {db, edited(renamed, "/data", "/data/"), 1},
		"renamed volume":                     {db, edited(renamed, "name: d,", "name: e,"), 1},
		"renamed container":                  {db, edited(renamed, "name: c,", "name: main,"), 1},
		"beside another mount":               {two, edited(two, "full", "new"), 1},
		"mounted twice":                      {twice, edited(twice, "full", "new"), 1},
		"claim with a volume":                {edited(db, "full", "bound"), renamed, 1},
		"old claim stays":                    {db, oldClaim + renamed, 1},
		"declared claim with a volume stays": {edited(db, "full", "bound"), edited(oldClaim, "full", "bound") + renamed, 1},
		"claim of a sidecar":                 {injected, withEmptyDir(injected), 1},
		"new claim template":                 {db, templated, 1},
		"annotation is dropped":              {annotated, renamed, 1},
		"new claim has files":                {db, edited(db, "full", "also-full"), 0},
		"new claim has a volume":             {db, edited(db, "full", "bound"), 0},
		"new claim is undeclared":            {db, edited(db, oldClaim, "", "full", "new"), 0},
		"hostPath":                           {db, edited(db, oldClaim, "", oldVolume, "hostPath: {path: /srv}"), 0},
		"claim without files":                {edited(db, "full", "old"), renamed, 0},
		"typo is corrected":                  {edited(renamed, "claimName: new", "claimName: nwe"), renamed, 0},
		"old claim moves aside":              {both, edited(both, "mountPath: /data}", "mountPath: /old}", "mountPath: /t}", "mountPath: /data}"), 0},
		"copy from the old claim":            {db, edited(db, mount, "{name: d, mountPath: /old}, {name: tmp, mountPath: /data}"), 0},
		"only the claim goes":                {db, edited(db, oldClaim, ""), 0},
		"the mount goes too":                 {db, edited(withEmptyDir(db), mount, ""), 0},
		"other container's mount":            {two, edited(withEmptyDir(two), mount, ""), 0},
		"new container's mount":              {db, edited(db, "full", "also-full", "/data}]}", "/data}]}, {name: side, image: a, volumeMounts: [{name: tmp, mountPath: /data}]}"), 0},
		"another workload":                   {db, edited(renamed, "{name: db}", "{name: blog}"), 0},
		"namesake of the owner":              {db, edited(db, "full", "also-full") + withEmptyDir(withClaim("batch/v1", "Job", dataJob)), 0},
		"merged claims":                      {both, edited(both, oldClaim, "", "claimName: full", "claimName: other"), 0},
		"emptyDir gets a claim":              {withEmptyDir(db), renamed, 0},
		"annotated workload":                 {db, withEmptyDir(annotated), 0},
		"annotated claim":                    {db, edited(renamed, "{name: new}", "{name: new"+allowed), 0},
		"undo without any files":             {edited(annotated, "full", "old"), renamed, 0},
	} {
		t.Run(name, func(t *testing.T) {
			messages, warnings := broken(t, tt.before, tt.after)
			require.Len(t, messages, tt.want)
			require.Empty(t, warnings)
		})
	}
}
