package restarts

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/source"
)

// The upper-case words are places for further fields.
const (
	data = `
{apiVersion: v1, kind: Secret, metadata: {name: keys}, stringData: {password: one, unread: one}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: settings}, data: {level: info}}
---
`
	podSpec = `{volumes: [{name: keys, secret: {secretName: keys}}, {name: settings, configMap: {name: settings}}], SPEC
    containers: [{name: c, image: "web:1", CONTAINER resources: {requests: {cpu: 1}, limits: {memory: 64Mi}}}]}`
	deployment = data + `{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {STRATEGY selector: {matchLabels: {app: web}},
  template: {metadata: {labels: {app: web, tier: a}, annotations: {ANNOTATIONS}}, spec: ` + podSpec + `}}}`
	barePod = data + `{apiVersion: v1, kind: Pod, metadata: {name: web, labels: {tier: a}, annotations: {ANNOTATIONS}}, spec: ` + podSpec + `}`
	job     = `{apiVersion: batch/v1, kind: Job, metadata: {name: web, annotations: {ANNOTATIONS}}, spec: {STRATEGY
  template: {spec: {restartPolicy: Never, containers: [{name: c, image: "web:1"}]}}}}`
	cronJob = `{apiVersion: batch/v1, kind: CronJob, metadata: {name: web}, spec: {schedule: "@daily", jobTemplate: {spec: {
  template: {spec: {restartPolicy: Never, containers: [{name: c, image: "web:1"}]}}}}}}`
	withSidecar = deployment + `
---
{apiVersion: apps.kruise.io/v1alpha1, kind: SidecarSet, metadata: {name: mesh, annotations: {SCOPE}}, spec: {ROLLOUT
  selector: {matchLabels: {tier: a, app: web}}, containers: [{name: proxy, image: "proxy:1", PROXY args: [old]}]}}`

	onChange    = `ANNOTATIONS=nodelet.dev/restart-on-change: "true"`
	password    = `env: [{name: P, valueFrom: {secretKeyRef: {name: keys, key: password}}}], `
	readsEnv    = "CONTAINER=" + password
	readsLabel  = `CONTAINER=env: [{name: T, valueFrom: {fieldRef: {fieldPath: "metadata.labels['tier']"}}}], `
	hasInit     = `SPEC=initContainers: [{name: i, image: "init:1", volumeMounts: [{name: settings, mountPath: /s}]}], `
	recreate    = "STRATEGY=strategy: {type: Recreate}, "
	newImage    = "web:1=web:2"
	newProxy    = "proxy:1=proxy:2"
	newPassword = "password: one=password: two"
	newSetting  = "level: info=level: debug"
	newLabel    = "tier: a}=tier: b}"
)

// edited replaces OLD by NEW for each edit of the form OLD=NEW.
func edited(t *testing.T, text string, edits []string) string {
	t.Helper()
	for _, e := range edits {
		old, next, _ := strings.Cut(e, "=")
		require.Contains(t, text, old)
		text = strings.ReplaceAll(text, old, next)
	}
	return text
}

func parse(t *testing.T, text string) []objects.Object {
	t.Helper()
	for _, place := range []string{"SPEC", "CONTAINER", "STRATEGY", "ANNOTATIONS", "SCOPE", "ROLLOUT", "PROXY"} {
		text = strings.ReplaceAll(text, place, "")
	}
	m := source.Parse("shop.yaml", []byte(text))
	require.Empty(t, m.Errors())
	return m.Objects
}

func TestNotes(t *testing.T) {
	type edits = []string
	const forValue, newPod = "container c for a new ConfigMap or Secret value", "in a new pod: "
	statefulSet := strings.Replace(deployment, "Deployment", "StatefulSet", 1)
	for name, c := range map[string]struct {
		base        string
		both, apply edits
		want        string // follows "would restart"
	}{
		"nothing":          {deployment, edits{onChange, readsEnv}, nil, ""},
		"explicit default": {deployment, nil, edits{"CONTAINER=terminationMessagePolicy: File, "}, ""},
		"replicas":         {deployment, nil, edits{"STRATEGY=replicas: 3, "}, ""},
		"image":            {deployment, nil, edits{newImage}, "container c for a new image"},
		"image, init":      {deployment, edits{hasInit}, edits{newImage}, newPod + "init container i runs only in a new pod"},
		"image, Recreate":  {deployment, edits{recreate}, edits{newImage}, newPod + "its template changes"},
		"command":          {deployment, nil, edits{"CONTAINER=command: [x], "}, newPod + "a field changes"},
		"checksum":         {deployment, nil, edits{"ANNOTATIONS=checksum/config: x"}, newPod + "an annotation"},
		"own annotation":   {deployment, edits{readsEnv}, edits{onChange}, ""},
		"restart request":  {deployment, nil, edits{`ANNOTATIONS=nodelet.dev/restart: "1 *"`}, "container c for the annotation"},

		"label":            {deployment, nil, edits{newLabel}, ""},
		"label, Recreate":  {deployment, edits{recreate}, edits{newLabel}, ""},
		"label, read":      {deployment, edits{readsLabel}, edits{newLabel}, "container c for a label"},
		"label and values": {deployment, edits{readsEnv}, edits{newLabel, newPassword}, newPod + "container c has outdated values"},

		"more memory": {deployment, nil, edits{"64Mi=99Mi"}, ""},
		"less memory": {deployment, nil, edits{"64Mi=32Mi"}, "container c for new resources"},
		"resize policy": {
			deployment,
			edits{"CONTAINER=resizePolicy: [{resourceName: cpu, restartPolicy: RestartContainer}], "},
			edits{"cpu: 1=cpu: 2"},
			"container c for new resources",
		},

		"variable":                 {statefulSet, edits{onChange, readsEnv}, edits{newPassword}, forValue},
		"variable, Recreate":       {deployment, edits{onChange, readsEnv, recreate}, edits{newPassword}, newPod + "a ConfigMap or Secret value"},
		"variable, no annotation":  {deployment, edits{readsEnv}, edits{newPassword}, ""},
		"variable, new annotation": {deployment, edits{readsEnv}, edits{onChange, newPassword}, forValue},
		"unread key":               {deployment, edits{onChange, readsEnv}, edits{"unread: one=unread: two"}, ""},
		"mounted Secret":           {deployment, edits{onChange, "CONTAINER=volumeMounts: [{name: keys, mountPath: /k}], "}, edits{newPassword}, ""},
		"mounted ConfigMap": {
			deployment, edits{onChange, "CONTAINER=volumeMounts: [{name: settings, mountPath: /s}], "}, edits{newSetting}, forValue,
		},
		"init files": {deployment, edits{onChange, hasInit}, edits{newSetting}, newPod + "its init containers must read"},

		"paused":         {deployment, edits{"STRATEGY=paused: true, "}, edits{newImage}, ""},
		"from zero":      {deployment, edits{"STRATEGY=replicas: 0, "}, edits{newImage, "replicas: 0=replicas: 1"}, ""},
		"to zero":        {deployment, nil, edits{newImage, "STRATEGY=replicas: 0, "}, ""},
		"stopped":        {deployment, edits{`ANNOTATIONS=nodelet.dev/stopped: "true"`}, edits{newImage}, ""},
		"OnDelete":       {statefulSet, edits{"STRATEGY=updateStrategy: {type: OnDelete}, "}, edits{newImage}, ""},
		"full partition": {statefulSet, edits{"STRATEGY=updateStrategy: {rollingUpdate: {partition: 1}}, "}, edits{newImage}, ""},
		"canary": {
			statefulSet, edits{"STRATEGY=replicas: 2, updateStrategy: {rollingUpdate: {partition: 1}}, "}, edits{newImage}, "container c",
		},

		"Pod image":       {barePod, edits{hasInit}, edits{newImage}, "container c for a new image"},
		"Pod variable":    {barePod, edits{onChange, readsEnv}, edits{newPassword}, forValue},
		"Pod annotation":  {barePod, nil, edits{"ANNOTATIONS=checksum/config: x"}, ""},
		"Pod label, read": {barePod, edits{readsLabel}, edits{newLabel}, ""},
		"Pod memory":      {barePod, nil, edits{"64Mi=32Mi"}, ""},
		"Job":             {job, nil, edits{newImage}, "a changed template starts a new run"},
		"suspended Job":   {job, edits{"STRATEGY=suspend: true, "}, edits{newImage}, ""},
		"hook":            {job, edits{"ANNOTATIONS=helm.sh/hook: pre-install"}, edits{newImage}, ""},
		"CronJob":         {cronJob, nil, edits{newImage}, ""},

		"sidecar image":          {withSidecar, nil, edits{newProxy}, "container proxy for SidecarSet mesh"},
		"sidecar of a paused":    {withSidecar, edits{"STRATEGY=paused: true, "}, edits{newProxy}, "container proxy for SidecarSet mesh"},
		"sidecar, paused set":    {withSidecar, edits{"ROLLOUT=updateStrategy: {paused: true}, "}, edits{newProxy}, ""},
		"sidecar, partition":     {withSidecar, edits{"ROLLOUT=updateStrategy: {partition: 1}, "}, edits{newProxy}, ""},
		"sidecar, not selected":  {withSidecar, edits{"tier: a,=tier: z,"}, edits{newProxy}, ""},
		"sidecar, fixed field":   {withSidecar, nil, edits{newProxy, "[old]=[new]"}, ""},
		"sidecar, scope":         {withSidecar, edits{"SCOPE=nodelet.dev/update-scope: Container"}, edits{"[old]=[new]"}, "container proxy"},
		"sidecar variable":       {withSidecar, edits{onChange, "PROXY=" + password}, edits{newPassword}, "container proxy"},
		"label removes sidecars": {withSidecar, nil, edits{newLabel}, newPod + "SidecarSet mesh is no longer injected"},
	} {
		t.Run(name, func(t *testing.T) {
			before := edited(t, c.base, c.both)
			notes := Notes(parse(t, before), parse(t, edited(t, before, c.apply)), nil)
			if c.want == "" {
				require.Empty(t, notes)
				return
			}
			require.Len(t, notes, 1)
			require.Regexp(t, `^[a-z]+/web would restart:? `+c.want, notes[0])
		})
	}
}

func TestNewAndDeletedWorkloadsGetNoNote(t *testing.T) {
	require.Empty(t, Notes(nil, parse(t, deployment), nil))
	require.Empty(t, Notes(parse(t, deployment), nil, nil))
}
