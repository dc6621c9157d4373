package deploy

import (
	"slices"
	"strings"
)

// The rows follow the steps that the API server runs before validation, because nodelet shares its validation but not those
// steps: PrepareForCreate and PrepareForUpdate of each kind in k8s.io/kubernetes/pkg/registry, and the allocation of Services.

// The reasons of the differences. The guide on applying lists those that a user can meet.
const (
	readAgain       = "a manifest is read again after each restart, so its validity cannot depend on its previous version"
	replaces        = "nodelet has no immutable field here: it replaces the object or its pods"
	exported        = "objects that were exported from a cluster are accepted"
	notSupported    = "nodelet does not implement the field, and ignoring it would change what runs"
	notFiltered     = "nodelet does not filter by source, and ignoring the ranges would open the port to all"
	oneAddress      = "a LoadBalancer has every address of the machine, and ignoring the field would open the port to all"
	cannotStart     = "no container could start, and the runtime's error would not name the field"
	allocatedLate   = "the agent allocates addresses and ports, and nodelet services reports a request that it cannot meet"
	ipv4Only        = "Services have only IPv4 addresses; a request for both families gets a warning"
	notRun          = "nodelet does not run the kind: it stores the object without validation, and warns if it cannot serve it"
	twoValues       = "kubectl silently drops the first of two different values"
	notScheduled    = "local pods are not scheduled, so nodelet does not merge matchLabelKeys into the selector"
	podRequests     = "nodelet does not derive pod-level requests, and refusing such a pod now would reject a manifest that runs"
	droppedByServer = "the API server silently drops the field"
	newerAPI        = "nodelet has the rules of a newer Kubernetes than the recorded server"
)

func apiRows() []apiRow {
	return slices.Concat(yamlRows(), serviceRows(), serviceEditRows(), podRows(), workloadRows(), jobRows(), dataRows(), storageRows(),
		endpointRows(), ingressRows(), networkPolicyRows(), storedOnlyRows())
}

func rowOf(name string, versions ...string) apiRow { return apiRow{name: name, versions: versions} }

// manifestOf returns an object in flow style. kind is preceded by its apiVersion.
func manifestOf(kind, metadata, fields string) string {
	apiVersion, kind, _ := strings.Cut(kind, " ")
	return "{apiVersion: " + apiVersion + ", kind: " + kind + ", metadata: {name: NAME, " + metadata + "}, " + fields + "}"
}

func yamlRows() []apiRow {
	configMap := func(metadata, fields string) string { return manifestOf("v1 ConfigMap", metadata, fields) }
	return []apiRow{
		rowOf("YAML: label twice", configMap("labels: {a: b, a: b}", "")),
		rowOf("YAML: label twice, once in quotes", configMap(`labels: {a: b, "a": 'b'}`, "")),
		rowOf("YAML: kind twice", configMap("", "kind: ConfigMap")),
		rowOf("YAML: mapping twice, in another order", configMap("", "data: {a: b, c: d}, data: {c: d, a: b}")),
		rowOf("YAML: list twice", podOf("tolerations: [{operator: Exists}], tolerations: [{operator: Exists}]", "")),
		rowOf("YAML: key twice, with different values", configMap("labels: {a: b, a: c}", "")).differs(twoValues),
		rowOf("YAML: mapping twice, with different keys", configMap("", "data: {a: b}, data: {c: d}")).differs(twoValues),
		rowOf("YAML: unknown field twice", configMap("", "date: {}, date: {}")),
		rowOf("YAML: merge key", configMap("labels: &l {a: b}", "data: {<<: *l, c: d}")),
		rowOf("YAML: null label", configMap("labels: {a: null}", "")),
		rowOf("YAML: unquoted boolean", configMap("", "data: {a: yes}")),
		rowOf("metadata: exported", configMap(`creationTimestamp: "2020-01-01T00:00:00Z", generation: 4, selfLink: /x`, "")),
		rowOf("metadata: finalizer", configMap("finalizers: [example.com/keep]", "")),
		rowOf("metadata: invalid label", configMap("labels: {a: b c}", "")),
	}
}

func serviceOf(spec string) string { return serviceWith("", spec, "") }

func serviceWith(annotations, spec, port string) string {
	return manifestOf("v1 Service", "annotations: {"+annotations+"}", "spec: {selector: {app: a}, ports: [{port: 80, "+port+"}], "+spec+"}")
}

func serviceRows() []apiRow {
	const lb = "type: LoadBalancer, "
	ranges := func(list string) string { return serviceOf(lb + "loadBalancerSourceRanges: [" + list + "]") }
	annotated := func(value, spec string) string {
		return serviceWith("service.beta.kubernetes.io/load-balancer-source-ranges: '"+value+"'", spec, "")
	}
	return []apiRow{
		rowOf("Service: ClusterIP", serviceOf("")),
		rowOf("Service: headless", serviceOf("clusterIP: None")),
		rowOf("Service: headless without ports", manifestOf("v1 Service", "", "spec: {clusterIP: None}")),
		rowOf("Service: without ports", manifestOf("v1 Service", "", "spec: {selector: {app: a}}")),
		rowOf("Service: headless NodePort", serviceOf("type: NodePort, clusterIP: None")),
		rowOf("Service: headless LoadBalancer", serviceOf(lb+"clusterIP: None")),
		rowOf("Service: clusterIP", serviceOf("clusterIP: 10.96.0.21")),
		rowOf("Service: clusterIPs alone", serviceOf("clusterIPs: [10.96.0.22]")).differs("nodelet completes clusterIP from clusterIPs"),
		rowOf("Service: clusterIP and other clusterIPs", serviceOf("clusterIP: 10.96.0.23, clusterIPs: [10.96.0.24]")),
		rowOf("Service: clusterIP out of range", serviceOf("clusterIP: 10.43.0.9")).differs(allocatedLate),
		rowOf("Service: ExternalName", serviceOf("type: ExternalName, externalName: db.example")),
		rowOf("Service: PreferDualStack", serviceOf("ipFamilyPolicy: PreferDualStack")),
		rowOf("Service: RequireDualStack", serviceOf("ipFamilyPolicy: RequireDualStack")).differs(ipv4Only),
		rowOf("Service: IPv4", serviceOf("ipFamilies: [IPv4]")),
		rowOf("Service: IPv6", serviceOf("ipFamilies: [IPv6]")),
		rowOf("Service: nodePort", serviceWith("", "type: NodePort", "nodePort: 30001")),
		rowOf("Service: nodePort out of range", serviceWith("", "type: NodePort", "nodePort: 8080")),
		rowOf("Service: one nodePort for TCP and UDP", manifestOf("v1 Service", "",
			"spec: {type: NodePort, ports: [{name: a, port: 53, nodePort: 30002}, {name: b, port: 53, protocol: UDP, nodePort: 30002}]}")),
		rowOf("Service: NodePort with local traffic", serviceOf("type: NodePort, externalTrafficPolicy: Local")),
		rowOf("Service: LoadBalancer with local traffic", serviceOf(lb+"externalTrafficPolicy: Local")),
		rowOf("Service: local traffic without node ports", serviceOf(lb+"externalTrafficPolicy: Local, allocateLoadBalancerNodePorts: false")),
		rowOf("Service: healthCheckNodePort", serviceOf(lb+"externalTrafficPolicy: Local, healthCheckNodePort: 30003")),
		rowOf("Service: invalid healthCheckNodePort", serviceOf(lb+"externalTrafficPolicy: Local, healthCheckNodePort: 70000")),
		rowOf("Service: unknown traffic policy", serviceOf(lb+"externalTrafficPolicy: local")),
		rowOf("Service: externalIPs with local traffic", serviceOf("externalIPs: [192.0.2.9], externalTrafficPolicy: Local")),
		rowOf("Service: loadBalancerClass", serviceOf(lb+"loadBalancerClass: example.com/a")).differs(oneAddress),
		rowOf("Service: empty loadBalancerClass", serviceOf(lb+"loadBalancerClass: ''")),
		rowOf("Service: loadBalancerIP", serviceOf(lb+"loadBalancerIP: 192.0.2.1")).differs(oneAddress),
		rowOf("Service: empty loadBalancerIP", serviceOf(lb+"loadBalancerIP: '', loadBalancerClass: null")),
		rowOf("Service: ClusterIP with a loadBalancerIP", serviceOf("loadBalancerIP: 192.0.2.1")),
		rowOf("Service: affinity settings without affinity", serviceOf("sessionAffinityConfig: {clientIP: {timeoutSeconds: 5}}")),
		rowOf("Service: status", manifestOf("v1 Service", "", "spec: {ports: [{port: 80}]}, status: {loadBalancer: {ingress: [{ip: x}]}}")),
		rowOf("Service: new ClusterIP with a traffic policy", serviceOf("externalTrafficPolicy: Local")).differs(readAgain),
		rowOf("Service: new ClusterIP with a class", serviceOf("loadBalancerClass: a")).differs(readAgain),
		rowOf("Service: new ClusterIP with a nodePort", serviceWith("", "", "nodePort: 30004")).differs(readAgain),
		rowOf("Service: ranges for all of IPv4", ranges("0.0.0.0/0")),
		rowOf("Service: ranges for both families", ranges(`0.0.0.0/0, "::/0"`)),
		rowOf("Service: ranges for all, and a subnet", ranges(`10.0.0.0/8, " 0.0.0.0/0 "`)),
		rowOf("Service: ranges for both halves", ranges("128.0.0.0/1, 0.0.0.0/1")),
		rowOf("Service: ranges for one half", ranges("0.0.0.0/1, 0.0.0.0/1")).differs(notFiltered),
		rowOf("Service: ranges for a subnet", ranges(`10.0.0.0/8, "::/0"`)).differs(notFiltered),
		rowOf("Service: ranges for IPv6 alone", ranges(`"::/0"`)).differs(notFiltered),
		rowOf("Service: invalid range", ranges("0.0.0.0/0, all")),
		rowOf("Service: ranges of a ClusterIP", serviceOf("loadBalancerSourceRanges: [0.0.0.0/0]")),
		rowOf("Service: annotation for all", annotated("0.0.0.0/0, ::/0", lb)),
		rowOf("Service: empty annotation", annotated(" ", lb)),
		rowOf("Service: annotation for a subnet", annotated("10.0.0.0/8", lb)).differs(notFiltered),
		rowOf("Service: annotation of a ClusterIP", annotated("0.0.0.0/0", "")),
	}
}

func serviceEditRows() []apiRow {
	retype := func(name, from, to, spec, port string) apiRow {
		return rowOf("Service edit: "+name, serviceWith("", "type: "+from+", "+spec, port), serviceWith("", "type: "+to+", "+spec, port))
	}
	const external = "ExternalName, externalName: db.example"
	return []apiRow{
		retype("to ClusterIP, with the traffic policy", "NodePort", "ClusterIP", "externalTrafficPolicy: Local", ""),
		retype("LoadBalancer to ClusterIP, with the traffic policy", "LoadBalancer", "ClusterIP", "externalTrafficPolicy: Cluster", ""),
		retype("to NodePort, with the class", "LoadBalancer", "NodePort", "loadBalancerClass: a", "").installed(),
		retype("to NodePort, with allocateLoadBalancerNodePorts", "LoadBalancer", "NodePort", "allocateLoadBalancerNodePorts: true", ""),
		retype("to NodePort, with healthCheckNodePort", "LoadBalancer", "NodePort", "externalTrafficPolicy: Local, healthCheckNodePort: 30011", ""),
		retype("to ClusterIP, with the nodePort", "NodePort", "ClusterIP", "", "nodePort: 30012"),
		retype("to ClusterIP, with source ranges", "LoadBalancer", "ClusterIP", "loadBalancerSourceRanges: [0.0.0.0/0]", ""),
		retype("to LoadBalancer, with local traffic", "NodePort", "LoadBalancer", "externalTrafficPolicy: Local", ""),
		retype("to ExternalName, with the address", "ClusterIP", external, "clusterIP: 10.96.0.31", ""),
		retype("to ExternalName, with the families", "ClusterIP", external, "ipFamilies: [IPv4], ipFamilyPolicy: SingleStack", ""),
		retype("from ExternalName", "ExternalName", "ClusterIP", "externalName: db.example", ""),
		rowOf("Service edit: to cluster traffic, with healthCheckNodePort",
			serviceOf("type: LoadBalancer, externalTrafficPolicy: Local, healthCheckNodePort: 30013"),
			serviceOf("type: LoadBalancer, externalTrafficPolicy: Cluster, healthCheckNodePort: 30013")),
		rowOf("Service edit: nodePort", serviceWith("", "type: NodePort", "nodePort: 30014"), serviceWith("", "type: NodePort", "nodePort: 30015")),
		rowOf("Service edit: clusterIP", serviceOf("clusterIP: 10.96.0.32"), serviceOf("clusterIP: 10.96.0.33")).differs(replaces),
		rowOf("Service edit: to headless", serviceOf(""), serviceOf("clusterIP: None")).differs(replaces),
		rowOf("Service edit: class", serviceOf("type: LoadBalancer, loadBalancerClass: a"),
			serviceOf("type: LoadBalancer, loadBalancerClass: b")).installed(),
	}
}

func podSpecOf(spec, container string) string {
	return "spec: {containers: [{name: c, image: i, " + container + "}], " + spec + "}"
}

func podOf(spec, container string) string {
	return manifestOf("v1 Pod", "", podSpecOf(spec, container))
}

const tokenVolume = "volumes: [{name: v, projected: {sources: [{serviceAccountToken: {path: token}}]}}]"

func podRows() []apiRow {
	const mount, appArmor = "volumeMounts: [{name: v, mountPath: /v}]", "annotations: {container.apparmor.security.beta.kubernetes.io/c: unconfined}"
	const spread = "topologySpreadConstraints: [{maxSkew: 1, topologyKey: zone, whenUnsatisfiable: ScheduleAnyway, matchLabelKeys: [app], labelSelector: "
	const antiAffinity = "affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: zone, matchLabelKeys: [app], labelSelector: "
	labeled := func(spec string) string { return manifestOf("v1 Pod", "labels: {app: a}", podSpecOf(spec, "")) }
	return []apiRow{
		rowOf("Pod: plain", podOf("", "")),
		rowOf("Pod: status", manifestOf("v1 Pod", "", podSpecOf("", "")+", status: {phase: Odd, podIP: x}")),
		rowOf("Pod: without containers", manifestOf("v1 Pod", "", "spec: {}")),
		rowOf("Pod: unmounted token", podOf(tokenVolume, "")),
		rowOf("Pod: mounted token", podOf(tokenVolume, mount)).differs(notSupported),
		rowOf("Pod: token of an init container", podOf(tokenVolume+", initContainers: [{name: i, image: i, "+mount+"}]", "")).differs(notSupported),
		rowOf("Pod: unmounted invalid token", podOf(strings.Replace(tokenVolume, "path: token", "path: /token", 1), "")),
		rowOf("Pod: unmounted CSI volume", podOf("volumes: [{name: v, csi: {driver: a.example}}]", "")).differs(notSupported),
		rowOf("Pod: windowsOptions", podOf("securityContext: {windowsOptions: {runAsUserName: a}}", "")),
		rowOf("Pod: windowsOptions of a container", podOf("", "securityContext: {windowsOptions: {hostProcess: false}}")),
		rowOf("Pod: empty windowsOptions", podOf("securityContext: {windowsOptions: {}}", "")),
		rowOf("Pod: windowsOptions with os linux", podOf("os: {name: linux}, securityContext: {windowsOptions: {runAsUserName: a}}", "")),
		rowOf("Pod: os windows", podOf("os: {name: windows}", "")).differs(notSupported),
		rowOf("Pod: scheduling gate", podOf("schedulingGates: [{name: a}]", "")).differs(notSupported),
		rowOf("Pod: AppArmor annotation", manifestOf("v1 Pod", appArmor, podSpecOf("", ""))),
		rowOf("Pod: AppArmor annotation and another field", manifestOf("v1 Pod", appArmor,
			podSpecOf("", "securityContext: {appArmorProfile: {type: RuntimeDefault}}"))),
		rowOf("Pod: AppArmor annotation and another pod field", manifestOf("v1 Pod", appArmor,
			podSpecOf("securityContext: {appArmorProfile: {type: RuntimeDefault}}", ""))).
			differs("nodelet does not copy the deprecated annotation to the container's field"),
		rowOf("Pod: spread by matchLabelKeys", labeled(spread+"{}}]")),
		rowOf("Pod: spread by a key of the selector", labeled(spread+"{matchLabels: {app: a}}}]")).differs(notScheduled),
		rowOf("Pod: affinity by matchLabelKeys", labeled(antiAffinity+"{}}]}}")),
		rowOf("Pod: affinity by a key of the selector", labeled(antiAffinity+"{matchLabels: {app: a}}}]}}")).differs(notScheduled),
		rowOf("Pod: pod-level limits", podOf("resources: {limits: {cpu: 1, memory: 1Gi}}", "")),
		rowOf("Pod: pod-level limit below a request", podOf("resources: {limits: {memory: 64Mi}}", "resources: {requests: {memory: 1Gi}}")).differs(podRequests),
		rowOf("Pod: pod-level limit below the sum of requests", podOf(
			"resources: {limits: {memory: 1Gi}}, initContainers: [{name: i, image: i, restartPolicy: Always, resources: {requests: {memory: 1Gi}}}]",
			"resources: {requests: {memory: 1Gi}}")).differs(podRequests),
		rowOf("Pod: host network with a port", podOf("hostNetwork: true", "ports: [{containerPort: 80}]")),
		rowOf("Pod: serviceAccount alias", podOf("serviceAccount: default", "")),
		rowOf("Pod: missing ServiceAccount", podOf("serviceAccountName: absent", "")).differs("a pod runs without its ServiceAccount, and gets no token"),
		rowOf("Pod: ephemeral container", podOf("ephemeralContainers: [{name: e, image: i}]", "")).
			differs("a manifest cannot use the subresource that adds ephemeral containers"),
		rowOf("Pod: memory without a unit", podOf("", "resources: {limits: {memory: 128}}")).differs(cannotStart),
		rowOf("Pod: relative hostPath", podOf("volumes: [{name: v, hostPath: {path: data}}]", mount)).differs(cannotStart),
		rowOf("Pod edit: image", podOf("", ""), strings.Replace(podOf("", ""), "image: i", "image: j", 1)),
		rowOf("Pod edit: command", podOf("", ""), podOf("", "command: [a]")).differs(replaces),
	}
}

func workloadRows() (rows []apiRow) {
	for _, kind := range []string{"apps/v1 Deployment", "apps/v1 ReplicaSet", "apps/v1 StatefulSet", "apps/v1 DaemonSet", "v1 ReplicationController"} {
		_, name, _ := strings.Cut(kind, " ")
		selector := "selector: {matchLabels: {app: a}}"
		if name == "ReplicationController" {
			selector = "selector: {app: a}"
		}
		workload := func(podSpec, fields string) string {
			return manifestOf(kind, "", "spec: {"+selector+", template: {metadata: {labels: {app: a}}, "+podSpecOf(podSpec, "")+"}}, "+fields)
		}
		plain := workload("", "")
		relabeled := rowOf(name+" edit: selector", plain, strings.ReplaceAll(plain, "app: a", "app: b"))
		if name != "ReplicationController" {
			relabeled = relabeled.differs(replaces)
		}
		rows = append(rows,
			rowOf(name+": status", workload("", "status: {observedGeneration: -1}")),
			rowOf(name+": selector of other pods", strings.Replace(plain, "app: a", "app: b", 1)),
			rowOf(name+": without a selector", strings.Replace(plain, selector+", ", "", 1)),
			rowOf(name+": restartPolicy Never", workload("restartPolicy: Never", "")),
			rowOf(name+": unmounted token and windowsOptions", workload(tokenVolume+", securityContext: {windowsOptions: {hostProcess: false}}", "")),
			rowOf(name+" edit: template", plain, workload("hostname: a", "")),
			relabeled,
		)
	}
	of := func(kind, spec string) string {
		return manifestOf("apps/v1 "+kind, "", "spec: {selector: {matchLabels: {app: a}}, template: {metadata: {labels: {app: a}}, "+podSpecOf("", "")+"}, "+spec+"}")
	}
	claim := func(name, size string) string {
		return of("StatefulSet", "volumeClaimTemplates: [{metadata: {name: "+name+"}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: "+size+"}}}}]")
	}
	return append(rows,
		rowOf("Deployment: Recreate with rollingUpdate", of("Deployment", "strategy: {type: Recreate, rollingUpdate: {maxSurge: 1}}")),
		rowOf("Deployment edit: to Recreate", of("Deployment", ""), of("Deployment", "strategy: {type: Recreate}")),
		rowOf("DaemonSet: OnDelete with rollingUpdate", of("DaemonSet", "updateStrategy: {type: OnDelete, rollingUpdate: {maxUnavailable: 1}}")),
		rowOf("StatefulSet: maxUnavailable", of("StatefulSet", "updateStrategy: {rollingUpdate: {maxUnavailable: 2}}")),
		rowOf("StatefulSet: maxUnavailable 0", of("StatefulSet", "updateStrategy: {rollingUpdate: {maxUnavailable: 0}}")).differs(newerAPI),
		rowOf("StatefulSet: invalid serviceName", of("StatefulSet", "serviceName: a.b")),
		rowOf("StatefulSet edit: serviceName", of("StatefulSet", "serviceName: a"), of("StatefulSet", "serviceName: b")).differs(replaces),
		rowOf("StatefulSet edit: size of a claim", claim("a", "1Gi"), claim("a", "2Gi")).differs(replaces),
		rowOf("StatefulSet edit: name of a claim", claim("a", "1Gi"), claim("b", "1Gi")),
	)
}

func jobRows() []apiRow {
	spec := func(fields, labels string) string {
		return "spec: {template: {metadata: {labels: {" + labels + "}}, " + podSpecOf("restartPolicy: Never", "") + "}, " + fields + "}"
	}
	job := func(fields, labels string) string { return manifestOf("batch/v1 Job", "", spec(fields, labels)) }
	cronJob := func(fields, jobFields string) string {
		return manifestOf("batch/v1 CronJob", "", "spec: {jobTemplate: {"+spec(jobFields, "")+"}, "+fields+"}")
	}
	const daily = "schedule: '@daily'"
	return []apiRow{
		rowOf("Job: plain", job("", "")),
		rowOf("Job: status", manifestOf("batch/v1 Job", "", spec("", "")+", status: {active: -1}")),
		rowOf("Job: without a restartPolicy", strings.Replace(job("", ""), "restartPolicy: Never", "", 1)),
		rowOf("Job: manual selector", job("manualSelector: true, selector: {matchLabels: {app: a}}", "app: a")),
		rowOf("Job: generated selector", job("selector: {matchLabels: {controller-uid: u}}", "controller-uid: u")).differs(exported),
		rowOf("Job: name longer than a label", strings.Replace(job("", ""), "NAME", "NAME"+strings.Repeat("x", 60), 1)).
			differs("nodelet does not validate the labels that it generates"),
		rowOf("Job: Indexed", job("completionMode: Indexed, completions: 2", "")),
		rowOf("Job: Indexed without completions", job("completionMode: Indexed, parallelism: 2", "")),
		rowOf("Job: failure policy", job("podFailurePolicy: {rules: [{action: FailJob, onExitCodes: {operator: In, values: [1]}}]}", "")).differs(notSupported),
		rowOf("Job edit: parallelism", job("parallelism: 1", ""), job("parallelism: 2", "")),
		rowOf("Job edit: template", job("", ""), job("", "app: a")).differs(replaces),
		rowOf("CronJob: time zone", cronJob(daily+", timeZone: Etc/UTC", "")),
		rowOf("CronJob: time zone in the schedule", cronJob("schedule: 'TZ=UTC 0 3 * * *'", "")),
		rowOf("CronJob: invalid schedule", cronJob("schedule: daily", "")),
		rowOf("CronJob: name too long", strings.Replace(cronJob(daily, ""), "NAME", "NAME"+strings.Repeat("x", 50), 1)),
		rowOf("CronJob: selector", cronJob(daily, "selector: {matchLabels: {app: a}}")),
		rowOf("CronJob edit: schedule and template", cronJob(daily, ""), cronJob("schedule: '@hourly'", "backoffLimit: 1")),
	}
}

func dataRows() []apiRow {
	configMap := func(fields string) string { return manifestOf("v1 ConfigMap", "", fields) }
	secret := func(fields string) string { return manifestOf("v1 Secret", "", fields) }
	namespace := func(metadata, fields string) string { return manifestOf("v1 Namespace", metadata, fields) }
	class := func(fields string) string { return manifestOf("scheduling.k8s.io/v1 PriorityClass", "", fields) }
	return []apiRow{
		rowOf("ConfigMap: key in both maps", configMap("data: {a: b}, binaryData: {a: YQ==}")),
		rowOf("ConfigMap edit: data", configMap("data: {a: b}"), configMap("data: {a: c}")),
		rowOf("ConfigMap edit: to immutable", configMap("data: {a: b}"), configMap("immutable: true, data: {a: c}")),
		rowOf("ConfigMap edit: immutable", configMap("immutable: true, data: {a: b}"), configMap("immutable: true, data: {a: c}")),
		rowOf("Secret: key in both maps", secret("data: {a: YQ==}, stringData: {a: b}")),
		rowOf("Secret: TLS in stringData", secret("type: kubernetes.io/tls, stringData: {tls.crt: a, tls.key: b}")),
		rowOf("Secret: TLS without a key", secret("type: kubernetes.io/tls, stringData: {tls.crt: a}")),
		rowOf("Secret edit: immutable, to stringData", secret("immutable: true, data: {a: YQ==}"), secret("immutable: true, stringData: {a: a}")),
		rowOf("Secret edit: immutable", secret("immutable: true, stringData: {a: b}"), secret("immutable: true, stringData: {a: c}")),
		rowOf("Secret edit: type", secret("type: a"), secret("type: b")).differs(replaces),
		rowOf("Namespace: exported", namespace("", "spec: {finalizers: [kubernetes]}, status: {phase: Terminating}")),
		rowOf("Namespace: in a namespace", namespace("namespace: default", "")),
		rowOf("Namespace: another name label", namespace("labels: {kubernetes.io/metadata.name: other}", "")),
		rowOf("Namespace: unknown security level", namespace("labels: {pod-security.kubernetes.io/enforce: strict}", "")),
		rowOf("Namespace edit: label", namespace("", ""), namespace("labels: {a: b}", "")),
		rowOf("PriorityClass: plain", class("value: 5")),
		rowOf("PriorityClass: reserved value", class("value: 2000000000")),
		rowOf("PriorityClass edit: value", class("value: 5"), class("value: 6")).differs(replaces),
	}
}

func storageRows() []apiRow {
	claim := func(spec string) string {
		return manifestOf("v1 PersistentVolumeClaim", "", "spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}, "+spec+"}, status: {phase: Odd}")
	}
	volume := func(spec string) string {
		return manifestOf("v1 PersistentVolume", "", "spec: {accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, "+spec+"}, status: {phase: Odd}")
	}
	return []apiRow{
		rowOf("claim: status", claim("")),
		rowOf("claim: without a size", strings.Replace(claim(""), "storage: 1Gi", "", 1)),
		rowOf("claim: clone", claim("dataSource: {kind: PersistentVolumeClaim, name: a}")).differs(notSupported),
		rowOf("claim: unknown dataSource", claim("dataSource: {kind: Secret, name: a}")).differs(droppedByServer),
		rowOf("claim: block", claim("volumeMode: Block")).differs(notSupported),
		rowOf("claim edit: volumeName", claim(""), claim("volumeName: a")),
		rowOf("claim edit: class", claim("storageClassName: a"), claim("storageClassName: b")).differs(replaces),
		rowOf("volume: status", volume("hostPath: {path: /a}")),
		rowOf("volume: local without a node", volume("local: {path: /a}")),
		rowOf("volume: NFS", volume("nfs: {server: a, path: /a}, mountOptions: [ro]")),
		rowOf("volume: CSI", volume("csi: {driver: a.example, volumeHandle: a}")).differs(notSupported),
		rowOf("volume edit: reclaim policy", volume("hostPath: {path: /a}"), volume("hostPath: {path: /a}, persistentVolumeReclaimPolicy: Delete")),
		rowOf("volume edit: path", volume("hostPath: {path: /a}"), volume("hostPath: {path: /b}")).differs(replaces),
	}
}

func endpointRows() []apiRow {
	endpoints := func(ip string) string {
		return manifestOf("v1 Endpoints", "", "subsets: [{addresses: [{ip: "+ip+"}], ports: [{port: 80}]}]")
	}
	slice := func(addressType, endpoint, port string) string {
		return manifestOf("discovery.k8s.io/v1 EndpointSlice", "", "addressType: "+addressType+", endpoints: [{"+endpoint+"}], ports: [{port: "+port+"}]")
	}
	const address = "addresses: [192.0.2.1], "
	return []apiRow{
		rowOf("Endpoints: loopback", endpoints("127.0.0.1")),
		rowOf("Endpoints edit: address", endpoints("192.0.2.1"), endpoints("192.0.2.2")),
		rowOf("EndpointSlice: topology", slice("IPv4", address+"deprecatedTopology: {kubernetes.io/hostname: a}, hints: {forZones: [{name: a}]}", "80")),
		rowOf("EndpointSlice: invalid deprecatedTopology", slice("IPv4", address+"deprecatedTopology: {a b: c}", "80")).differs(droppedByServer),
		rowOf("EndpointSlice: port 0", slice("IPv4", address, "0")).differs("no connection could be forwarded to that port"),
		rowOf("EndpointSlice edit: addressType", slice("IPv4", address, "80"), slice("FQDN", "addresses: [db.example]", "80")).differs(replaces),
	}
}

func ingressRows() []apiRow {
	const kind, classKind = "networking.k8s.io/v1 Ingress", "networking.k8s.io/v1 IngressClass"
	const spec = "spec: {ingressClassName: edge, rules: [{host: a.example, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: a, port: {number: 80}}}}]}}]}"
	valid := manifestOf(kind, "", spec)
	edited := func(old, replacement string) string { return strings.Replace(valid, old, replacement, 1) }
	class := func(spec string) string { return manifestOf(classKind, "", "spec: {"+spec+"}") }
	const otherClass = "annotations: {kubernetes.io/ingress.class: other}"
	return []apiRow{
		rowOf("Ingress: plain", valid),
		rowOf("Ingress: status", manifestOf(kind, "", spec+", status: {loadBalancer: {ingress: [{ip: x}]}}")),
		rowOf("Ingress: exported", manifestOf(kind, `generation: 2, creationTimestamp: "2020-01-01T00:00:00Z"`, spec)),
		rowOf("Ingress: default backend", manifestOf(kind, "", "spec: {defaultBackend: {service: {name: a, port: {name: http}}}}")),
		rowOf("Ingress: label twice", manifestOf(kind, "labels: {a: b, a: b}", spec)),
		rowOf("Ingress: wildcard host", edited("a.example", "'*.example'")),
		rowOf("Ingress: without rules", manifestOf(kind, "", "spec: {}")),
		rowOf("Ingress: port as a number", edited("{number: 80}", "80")),
		rowOf("Ingress: port number in quotes", edited("80", "'80'")),
		rowOf("Ingress: unquoted annotation", manifestOf(kind, "annotations: {a: true}", spec)),
		rowOf("Ingress: invalid label", manifestOf(kind, "labels: {a: b c}", spec)),
		rowOf("Ingress: upper-case name", edited("NAME", "NAME-A")),
		rowOf("Ingress: unknown field", edited("ingressClassName", "ingressClass")),
		rowOf("Ingress: without pathType", edited("pathType: Prefix, ", "")),
		rowOf("Ingress: relative path", edited("path: /", "path: a")),
		rowOf("Ingress: address as host", edited("a.example", "192.0.2.1")),
		rowOf("Ingress: tls as a mapping", edited("rules:", "tls: {secretName: a}, rules:")),
		rowOf("Ingress: two classes", manifestOf(kind, otherClass, spec)).differs(readAgain),
		rowOf("Ingress: v1beta1", edited("io/v1", "io/v1beta1")),
		rowOf("Ingress: extensions", edited("networking.k8s.io/v1", "extensions/v1beta1")),
		rowOf("Ingress: misspelled kind", edited("kind: Ingress", "kind: Ingres")),
		rowOf("Ingress: misspelled group", edited("k8s.io", "k8.io")),
		rowOf("Ingress edit: host", valid, edited("a.example", "b.example")),
		rowOf("Ingress edit: two classes", valid, manifestOf(kind, otherClass, spec)),
		rowOf("Ingress edit: port as a number", valid, edited("{number: 80}", "80")),
		rowOf("Ingress edit: unquoted annotation", valid, manifestOf(kind, "annotations: {a: 1}", spec)),
		rowOf("IngressClass: plain", class("controller: example.com/a")),
		rowOf("IngressClass: in a namespace", manifestOf(classKind, "namespace: default", "spec: {controller: example.com/a}")),
		rowOf("IngressClass: parameters without a scope", class("controller: example.com/a, parameters: {kind: A, name: a}")),
		rowOf("IngressClass: parameters without a namespace", class("controller: example.com/a, parameters: {kind: A, name: a, scope: Namespace}")),
		rowOf("IngressClass: parameters without a name", class("controller: example.com/a, parameters: {kind: A}")),
		rowOf("IngressClass: without a controller", class("")),
		rowOf("IngressClass: controller without a domain", class("controller: a")),
		rowOf("IngressClass: unquoted default", manifestOf(classKind, "annotations: {ingressclass.kubernetes.io/is-default-class: true}",
			"spec: {controller: example.com/a}")),
		rowOf("IngressClass edit: controller", class("controller: example.com/a"), class("controller: example.com/b")).differs(replaces),
	}
}

// storedOnlyRows has a valid and a mistyped object of each other kind that nodelet serves.
func storedOnlyRows() (rows []apiRow) {
	const rbac, admission, flow = "rbac.authorization.k8s.io/v1 ", "admissionregistration.k8s.io/v1 ", "flowcontrol.apiserver.k8s.io/v1 "
	const rules, binding = "rules: [{apiGroups: [''], resources: [pods], verbs: [get]}]", "roleRef: {kind: ClusterRole, name: view}"
	const target = "spec: {maxReplicas: 2, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: a}}"
	for _, k := range []struct{ kind, fields string }{
		{"v1 ServiceAccount", "secrets: [{name: a}]"},
		{"v1 LimitRange", "spec: {limits: []}"},
		{"v1 ResourceQuota", "spec: {hard: {}}"},
		{"v1 PodTemplate", "template: {" + podSpecOf("", "") + "}"},
		{rbac + "Role", rules},
		{rbac + "ClusterRole", rules},
		{rbac + "RoleBinding", binding},
		{rbac + "ClusterRoleBinding", binding},
		{"policy/v1 PodDisruptionBudget", "spec: {minAvailable: 1}"},
		{"autoscaling/v1 HorizontalPodAutoscaler", target},
		{"autoscaling/v2 HorizontalPodAutoscaler", target},
		{admission + "MutatingWebhookConfiguration", "webhooks: []"},
		{admission + "ValidatingWebhookConfiguration", "webhooks: []"},
		{admission + "ValidatingAdmissionPolicy", "spec: {validations: [{expression: 'true'}], " +
			"matchConstraints: {resourceRules: [{apiGroups: [a.example], apiVersions: [v1], operations: [CREATE], resources: [as]}]}}"},
		{admission + "ValidatingAdmissionPolicyBinding", "spec: {policyName: a, validationActions: [Warn]}"},
		{"storage.k8s.io/v1 StorageClass", "provisioner: a.example/a"},
		{"storage.k8s.io/v1 CSIDriver", "spec: {attachRequired: false}"},
		{"storage.k8s.io/v1 VolumeAttachment", "spec: {attacher: a, nodeName: a, source: {persistentVolumeName: a}}"},
		{"storage.k8s.io/v1 VolumeAttributesClass", "driverName: a, parameters: {a: b}"},
		{"coordination.k8s.io/v1 Lease", "spec: {holderIdentity: a}"},
		{"node.k8s.io/v1 RuntimeClass", "handler: a"},
		{flow + "FlowSchema", "spec: {priorityLevelConfiguration: {name: a}}"},
		{flow + "PriorityLevelConfiguration", "spec: {type: Limited, limited: {limitResponse: {type: Reject}}}"},
	} {
		first, _, _ := strings.Cut(k.fields, ":")
		rows = append(rows, rowOf(k.kind+": plain", manifestOf(k.kind, "", k.fields)),
			rowOf(k.kind+": mistyped", manifestOf(k.kind, "", first+": 1")).differs(notRun))
	}
	for _, kind := range []string{"apiregistration.k8s.io/v1 APIService", "certificates.k8s.io/v1 CertificateSigningRequest", crdKind} {
		rows = append(rows, rowOf(kind+": mistyped", manifestOf(kind, "", "spec: 1")).differs(notRun))
	}
	return append(rows,
		rowOf(crdKind+": plain", strings.Replace(manifestOf(crdKind, "", "spec: {group: a.example, scope: Cluster, names: {kind: A, plural: NAME}, "+
			"versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]}"), "NAME", "NAME.a.example", 1)),
		rowOf("RoleBinding edit: roleRef", manifestOf(rbac+"RoleBinding", "", binding),
			manifestOf(rbac+"RoleBinding", "", "roleRef: {kind: ClusterRole, name: edit}")).differs(replaces),
		rowOf("custom resource without a definition", manifestOf("b.example/v1 Widget", "", "spec: {}")).differs(notRun),
	)
}

const crdKind = "apiextensions.k8s.io/v1 CustomResourceDefinition"
