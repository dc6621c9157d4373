package references

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/source"
)

const (
	secret = `{apiVersion: v1, kind: Secret, metadata: {name: login}, stringData: {password: x, token: x, conf: x, cert: x}}
---
`
	service = `{apiVersion: v1, kind: Service, metadata: {name: front}, spec: {selector: {app: shop}, ports: [{name: www, port: 80, targetPort: 8080}]}}
---
`
	ingress = `{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: door}, spec: {rules: [{host: a.example, http: {paths: [
  {path: /, pathType: Prefix, backend: {service: {name: "front", port: {number: 80}}}}]}}]}}
---
`
	web = `{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {replicas: 2, selector: {matchLabels: {id: web}}, template: {
  metadata: {labels: {id: web, app: "shop"}}, spec: {
  volumes: [{name: a, secret: {secretName: login, items: [{key: token, path: t}]}},
    {name: b, projected: {sources: [{secret: {name: login, items: [{key: cert, path: c}]}}]}}, {name: d, secret: {secretName: login}}],
  containers: [{name: c, image: a, ports: [{name: http, containerPort: 8080}],
    volumeMounts: [{name: a, mountPath: /a}, {name: b, mountPath: /b}, {name: d, mountPath: /d, subPath: conf}],
    env: [{name: P, valueFrom: {secretKeyRef: {name: login, key: password}}}]}]}}}}
---
`
	job = `{apiVersion: batch/v1, kind: Job, metadata: {name: seed}, spec: {template: {metadata: {labels: {app: 'shop'}}, spec: {
  restartPolicy: Never, containers: [{name: c, image: seed, env: [{name: P, valueFrom: {secretKeyRef: {name: login, key: password}}}]}]}}}}
---
`
	sidecar = `{apiVersion: apps.kruise.io/v1beta1, kind: SidecarSet, metadata: {name: mesh}, spec: {selector: {matchLabels: {id: 'web'}},
  containers: [{name: proxy, image: p, ports: [{name: tls, containerPort: 8443}]}]}}
---
`
	shop = secret + service + ingress + web
)

func edited(text string, oldNew ...string) string {
	return strings.NewReplacer(oldNew...).Replace(text)
}

func broken(t *testing.T, before, after string) (messages, warnings []string) {
	t.Helper()
	require.NotEqual(t, before, after)
	parse := func(text string) []objects.Object {
		m := source.Parse("/m", []byte(text))
		require.Empty(t, m.Errors())
		return append(m.Objects, m.StoredOnly...)
	}
	configured := func() map[string]map[string]string { return map[string]map[string]string{"default": {"team": "shop"}} }
	for _, b := range (Checker{Directories: directories, NamespaceLabels: configured}).Broken(parse(before), parse(after)) {
		if b.IsWarning {
			warnings = append(warnings, b.Message)
			continue
		}
		require.Contains(t, b.Message, AllowAnnotation)
		messages = append(messages, b.Message)
	}
	return messages, warnings
}

func TestBrokenReferences(t *testing.T) {
	named, viaSidecar := edited(shop, "targetPort: 8080", "targetPort: http"), edited(shop, "targetPort: 8080", "targetPort: tls")+sidecar
	for name, tt := range map[string]struct{ before, after, want string }{
		"selector":        {shop, edited(shop, "{app: shop}", "{app: shpo}"), "app=shpo of service/front would match no pod, and no longer those of deployment/web"},
		"label":           {shop, edited(shop, `"shop"`, "store"), "selector app=shop of service/front"},
		"label of a Job":  {shop + job, edited(shop, `"shop"`, "store") + job, "selector app=shop of service/front"},
		"target port":     {shop, edited(shop, "targetPort: 8080", "targetPort: 81"), "targetPort 81 of service/front would match no container port of deployment/web"},
		"port name":       {named, edited(named, "name: http", "name: web"), "targetPort http"},
		"sidecar's port":  {viaSidecar, edited(viaSidecar, "name: tls", "name: https"), "targetPort tls"},
		"backend":         {shop, edited(shop, `"front"`, "fornt"), `"a.example/" of Ingress default/door would no longer lead to service/front`},
		"Service's port":  {shop, edited(shop, " port: 80,", " port: 81,"), `Service "front" with the port "80"`},
		"variable":        {shop, edited(shop, "password: x", "pw: x"), `secret/login would lose the key "password", which deployment/web requires`},
		"volume":          {shop, edited(shop, "token: x, ", ""), `key "token"`},
		"projection":      {shop, edited(shop, ", cert: x", ""), `key "cert"`},
		"subPath":         {shop, edited(shop, "conf: x, ", ""), `key "conf"`},
		"Job that reruns": {secret + job, edited(secret+job, "password: x", "pw: x", "image: seed", "image: b"), "job/seed requires"},
	} {
		t.Run(name, func(t *testing.T) {
			messages, _ := broken(t, tt.before, tt.after)
			require.Len(t, messages, 1)
			require.Contains(t, messages[0], tt.want)
		})
	}
}

func TestCorrectEditsAreAccepted(t *testing.T) {
	const allow = ", annotations: {" + AllowAnnotation + ": 'true'}}"
	typo, noPorts := edited(shop, "{app: shop}", "{app: shpo}"), edited(shop, "ports: [{name: http, containerPort: 8080}],", "")
	green := edited(web, "name: web", "name: green", "id: web", "id: green", `"shop"`, "green", "replicas: 2", "replicas: 0")
	set := edited(shop, "Deployment", "StatefulSet")
	secondPod := edited(set, "{app: shop}", "{statefulset.kubernetes.io/pod-name: web-1}")
	optional, stopped := edited(shop, "key: password", "key: password, optional: true"), edited(shop, "replicas: 2", "replicas: 0")
	optionalOnly := edited(optional, secret, "", "secretName: login", "secretName: login, optional: true", "{name: login, items", "{name: login, optional: true, items")
	for name, tt := range map[string][2]string{
		"first install":             {secret, typo},
		"broken before":             {typo, edited(typo, "shpo", "other")},
		"both labels":               {shop, edited(shop, "{app: shop}", "{app: store}", `"shop"`, "store")},
		"both ports":                {shop, edited(shop, "8080", "9090")},
		"both keys":                 {shop, edited(shop, "password", "pw")},
		"renamed Service":           {shop, edited(shop, "front", "back")},
		"removed workload":          {shop, secret + service + ingress},
		"removed Service":           {shop, secret + web},
		"removed with its Secret":   {shop, service + ingress},
		"Secret of a finished Job":  {secret + job, job},
		"Secret of a stopped one":   {stopped, edited(stopped, secret, "")},
		"optional Secret":           {secret + optionalOnly, optionalOnly},
		"annotated workload":        {shop, edited(shop, secret, "", "{name: web}", "{name: web"+allow)},
		"removed SidecarSet":        {edited(shop, "targetPort: 8080", "targetPort: tls") + sidecar, edited(shop, "targetPort: 8080", "targetPort: tls")},
		"scale to zero":             {shop, stopped},
		"key of a stopped one":      {stopped, edited(stopped, "password: x", "pw: x")},
		"scale down":                {secondPod, edited(secondPod, "replicas: 2", "replicas: 1")},
		"switch to another":         {shop + green, edited(shop, "{app: shop}", "{app: green}") + green},
		"generated label":           {set, secondPod},
		"port of a new sidecar":     {shop, edited(shop, "targetPort: 8080", "targetPort: tls") + sidecar},
		"no declared ports":         {noPorts, edited(noPorts, "8080", "9090")},
		"ports no longer declared":  {shop + sidecar, noPorts + sidecar},
		"added port":                {shop, edited(shop, "targetPort: 8080}", "targetPort: 8080}, {name: admin, port: 9000}")},
		"no selector":               {shop, edited(shop, "selector: {app: shop}, ", "")},
		"backend by name":           {shop, edited(shop, "number: 80", "name: www")},
		"optional key":              {optional, edited(optional, "password: x", "pw: x")},
		"key of an unused volume":   {shop, edited(shop, "{name: a, mountPath: /a}, ", "", "token: x, ", "")},
		"key that is still to come": {shop, edited(shop, "key: password", "key: pw")},
		"finished Job":              {secret + service + job, edited(secret+service, "password: x", "pw: x", "{app: shop}", "{app: x}") + job},
		"annotated Service":         {shop, edited(typo, "{name: front}", "{name: front"+allow)},
		"annotated Secret":          {shop, edited(shop, "password: x", "pw: x", "{name: login}", "{name: login"+allow)},
	} {
		t.Run(name, func(t *testing.T) {
			messages, warnings := broken(t, tt[0], tt[1])
			require.Empty(t, messages)
			require.Empty(t, warnings)
		})
	}
}

func TestDoubtfulEditsOnlyWarn(t *testing.T) {
	const port, moved = "targetPort: 8080", "targetPort: 81"
	configured := edited(shop, "image: a,", "image: a, envFrom: [{configMapRef: {name: conf}}],") +
		"{apiVersion: v1, kind: ConfigMap, metadata: {name: conf}, data: {PORT: old}}"
	for name, tt := range map[string]struct{ before, after, want string }{
		"container port":  {shop, edited(shop, "containerPort: 8080", "containerPort: 81"), "targetPort 8080"},
		"protocol":        {shop, edited(shop, "containerPort: 8080", "containerPort: 8080, protocol: UDP"), "targetPort 8080"},
		"with a template": {shop, edited(shop, port, moved, "image: a", "image: b"), "targetPort 81"},
		"with ConfigMap":  {configured, edited(configured, port, moved, "PORT: old", "PORT: new"), "targetPort 81"},
		"removed Service": {shop, secret + ingress + web, `Service "front" is deleted`},
		"renamed Service": {shop, edited(shop, "{name: front}", "{name: back}"), `Service "front" is deleted`},
		"removed Secret":  {shop, service + ingress + web, "secret/login is deleted, but deployment/web still requires it"},
		"new workload":    {secret, web, "secret/login is deleted, but deployment/web"},
		"Job that reruns": {secret + job, edited(job, "image: seed", "image: b"), "secret/login is deleted, but job/seed"},
		"ConfigMap":       {configured, edited(configured, "metadata: {name: conf}", "metadata: {name: new}"), "configmap/conf is deleted"},
	} {
		t.Run(name, func(t *testing.T) {
			messages, warnings := broken(t, tt.before, tt.after)
			require.Empty(t, messages)
			require.Len(t, warnings, 1)
			require.Contains(t, warnings[0], tt.want)
		})
	}
	messages, _ := broken(t, configured, edited(configured, port, moved, "replicas: 2", "replicas: 3"))
	require.Len(t, messages, 1, "scaling moves no program to another port")
}
