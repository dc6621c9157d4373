package apis

import (
	"maps"
	"reflect"
	"sync" //nolint:depguard // OnceValue only defers a constant

	corev1 "k8s.io/api/core/v1"
)

// supportTable says, for each type that an object is made of and for each of its
// fields, what nodelet does with it. A type that is reached only
// through refused or pointless fields needs no entry. A test fails for a field
// that is missing here, so a new release of the API cannot slip one past us.
//
//nolint:gochecknoglobals // read-only; building it costs more than decoding a pod
var supportTable = sync.OnceValue(func() map[string]rules {
	table := claimTable()
	maps.Copy(table, volumeTable())
	maps.Copy(table, podTable())
	maps.Copy(table, affinityTable())
	maps.Copy(table, sidecarSetTable())
	maps.Copy(table, serviceTable())
	maps.Copy(table, endpointsTable())
	maps.Copy(table, workloadTable())
	return table
})

// affinityTable is the part of where a pod may run.
func affinityTable() map[string]rules {
	return map[string]rules{
		"Affinity": merge(honours("nodeAffinity"), each(
			rule{support: pointless, reason: "a single node has no other place for a pod", warns: hasRequiredTerms},
			[]string{"podAffinity", "podAntiAffinity"})),
		"NodeAffinity": merge(honours("requiredDuringSchedulingIgnoredDuringExecution"),
			ignores("a single node has no other place for a pod", "preferredDuringSchedulingIgnoredDuringExecution")),
		"NodeSelector":            honours("nodeSelectorTerms"),
		"NodeSelectorTerm":        honours("matchExpressions", "matchFields"),
		"NodeSelectorRequirement": honours("key", "operator", "values"),
	}
}

// podTable is the part of pods and of what they refer to.
func podTable() map[string]rules {
	return map[string]rules{
		"Pod":       merge(honours("apiVersion", "kind", "metadata", "spec"), ignores("the node reports it", "status")),
		"ConfigMap": honours("apiVersion", "kind", "metadata", "data", "binaryData", "immutable"),
		"Secret":    honours("apiVersion", "kind", "metadata", "data", "stringData", "type", "immutable"),
		"Namespace": merge(honours("apiVersion", "kind", "metadata"), ignores("only the labels are used", "spec", "status")),
		"PriorityClass": honours("apiVersion", "kind", "metadata", "value", "globalDefault", "description",
			"preemptionPolicy"),
		"ObjectMeta":                        metaRules(),
		"PodSpec":                           podSpecRules(),
		"PodSecurityContext":                podSecurityRules(),
		"Container":                         containerRules(),
		"EphemeralContainer":                merge(containerRules(), honours("targetContainerName")),
		"SecurityContext":                   securityRules(),
		"Volume":                            volumeRules(),
		"EmptyDirVolumeSource":              emptyDirRules(),
		"HostPathVolumeSource":              honours("path", "type"),
		"NFSVolumeSource":                   honours("server", "path", "readOnly"),
		"ImageVolumeSource":                 honours("reference", "pullPolicy"),
		"PersistentVolumeClaimVolumeSource": honours("claimName", "readOnly"),
		"ConfigMapVolumeSource":             honours("name", "items", "defaultMode", "defaultUser", "optional"),
		"SecretVolumeSource":                honours("secretName", "items", "defaultMode", "defaultUser", "optional"),
		"KeyToPath":                         honours("key", "path", "mode", "user"),
		"DownwardAPIVolumeSource":           honours("items", "defaultMode", "defaultUser"),
		"DownwardAPIVolumeFile":             honours("path", "fieldRef", "resourceFieldRef", "mode", "user"),
		"ProjectedVolumeSource":             honours("sources", "defaultMode", "defaultUser"),
		"VolumeProjection":                  projectionRules(),
		"ConfigMapProjection":               honours("name", "items", "optional"),
		"SecretProjection":                  honours("name", "items", "optional"),
		"DownwardAPIProjection":             honours("items"),
		"VolumeMount":                       volumeMountRules(),
		"ResourceRequirements":              merge(honours("limits", "requests"), refuses("dynamic resource allocation", "claims")),
		"EnvVar":                            honours("name", "value", "valueFrom"),
		"EnvVarSource":                      honours("fieldRef", "resourceFieldRef", "configMapKeyRef", "secretKeyRef", "fileKeyRef"),
		"EnvFromSource":                     honours("prefix", "configMapRef", "secretRef"),
		"PodReadinessGate":                  honours("conditionType"),
		"LocalObjectReference":              honours("name"),
		"ConfigMapEnvSource":                honours("name", "optional"),
		"SecretEnvSource":                   honours("name", "optional"),
		"ConfigMapKeySelector":              honours("name", "key", "optional"),
		"SecretKeySelector":                 honours("name", "key", "optional"),
		"FileKeySelector":                   honours("volumeName", "path", "key", "optional"),
		"ObjectFieldSelector":               honours("apiVersion", "fieldPath"),
		"ContainerResizePolicy":             honours("resourceName", "restartPolicy"),
		"ResourceFieldSelector":             honours("containerName", "resource", "divisor"),
		"ContainerPort":                     honours("name", "hostPort", "containerPort", "protocol", "hostIP"),
		"ContainerRestartRule":              honours("action", "exitCodes"),
		"Probe": honours("exec", "httpGet", "tcpSocket", "grpc", "initialDelaySeconds", "timeoutSeconds", "periodSeconds",
			"successThreshold", "failureThreshold", "terminationGracePeriodSeconds"),
		"Lifecycle":        honours("postStart", "preStop", "stopSignal"),
		"LifecycleHandler": honours("exec", "httpGet", "tcpSocket", "sleep"),
		"SleepAction":      honours("seconds"),
		"ExecAction":       honours("command"),
		"HTTPGetAction": merge(honours("path", "port", "host", "scheme", "httpHeaders"),
			rules{"protocol": {support: refused, reason: "HTTP/2 without TLS in probes", accepts: only("HTTP1")}}),
		"HTTPHeader":      honours("name", "value"),
		"TCPSocketAction": honours("port", "host"),
		"GRPCAction": merge(honours("port", "service"),
			rules{"mode": {support: refused, reason: "TLS in gRPC probes", accepts: only("Plaintext")}}),
		"PodDNSConfig":                    honours("nameservers", "searches", "options"),
		"PodDNSConfigOption":              honours("name", "value"),
		"HostAlias":                       honours("ip", "hostnames"),
		"Capabilities":                    honours("add", "drop"),
		"SeccompProfile":                  honours("type", "localhostProfile"),
		"AppArmorProfile":                 honours("type", "localhostProfile"),
		"SELinuxOptions":                  honours("user", "role", "type", "level"),
		"Sysctl":                          honours("name", "value"),
		"ContainerRestartRuleOnExitCodes": honours("operator", "values"),
	}
}

func metaRules() rules {
	return merge(
		honours("name", "namespace", "uid", "labels", "annotations"),
		ignores("names are made up by an API server alone, so name must be there", "generateName"),
		ignores("the node keeps its own", "creationTimestamp", "deletionTimestamp", "deletionGracePeriodSeconds"),
		ignores("it counts the writes to an API server", "resourceVersion", "generation"),
		ignores("Kubernetes itself does not use it any more", "selfLink"),
		ignores("an object goes when its manifest does", "finalizers"), quiet("an object goes when its manifest does", "ownerReferences"),
		ignores("a manifest has one author", "managedFields"),
	)
}

func podSpecRules() rules {
	const placed = "the pod is on this node because its manifest is"
	return merge(
		honours("volumes", "initContainers", "containers", "ephemeralContainers", "restartPolicy",
			"terminationGracePeriodSeconds", "activeDeadlineSeconds", "dnsPolicy", "dnsConfig", "hostNetwork",
			"hostPID", "hostIPC", "shareProcessNamespace", "securityContext", "hostname", "subdomain",
			"hostUsers", "setHostnameAsFQDN", "hostnameOverride", "hostAliases", "imagePullSecrets", "readinessGates", "enableServiceLinks"),
		honours("nodeSelector", "affinity", "priority", "priorityClassName", "preemptionPolicy", "resources", "runtimeClassName"),
		honours("serviceAccountName", "serviceAccount", "automountServiceAccountToken"),
		ignores(placed, "nodeName", "topologySpreadConstraints"),
		rules{"schedulerName": {support: pointless, reason: placed, accepts: only(corev1.DefaultSchedulerName)}},
		ignores("a single node has no taints", "tolerations"),
		rules{
			"os": {support: refused, reason: "operating systems other than linux", accepts: linux()},
		},
		needsCluster("overhead that is not that of a runtime class, which runtimeClasses of the configuration says", "overhead"),
		needsCluster("scheduling gates, which would never be lifted here", "schedulingGates"),
		refuses("dynamic resource allocation", "resourceClaims"),
		needsCluster("scheduling groups", "schedulingGroup"),
		needsCluster("eviction responders", "evictionResponders"),
	)
}

func podSecurityRules() rules {
	return merge(
		honours("runAsUser", "runAsGroup", "runAsNonRoot", "supplementalGroups", "supplementalGroupsPolicy", "seccompProfile",
			"seLinuxOptions", "sysctls", "appArmorProfile", "fsGroup", "fsGroupChangePolicy"),
		ignores("volumes of one machine cannot be mounted with a label, so their files always get it", "seLinuxChangePolicy"),
		needsCluster("Windows", "windowsOptions"),
	)
}

func containerRules() rules {
	return merge(
		honours("name", "image", "command", "args", "workingDir", "ports", "env", "resources", "restartPolicy",
			"restartPolicyRules", "volumeMounts", "terminationMessagePath", "terminationMessagePolicy",
			"imagePullPolicy", "securityContext", "stdin", "stdinOnce", "tty",
			"livenessProbe", "readinessProbe", "startupProbe", "resizePolicy", "lifecycle", "envFrom"),
		needsCluster("block volumes", "volumeDevices"),
	)
}

func securityRules() rules {
	return merge(
		honours("capabilities", "privileged", "runAsUser", "runAsGroup", "runAsNonRoot", "readOnlyRootFilesystem",
			"allowPrivilegeEscalation", "seccompProfile", "procMount", "seLinuxOptions", "appArmorProfile"),
		needsCluster("Windows", "windowsOptions"),
	)
}

func volumeRules() rules {
	return merge(
		honours("name", "emptyDir", "hostPath", "configMap", "secret", "downwardAPI", "projected", "persistentVolumeClaim", "image", "nfs"),
		needsCluster("generic ephemeral volumes, whose claims only a cluster creates", "ephemeral"),
		needsCluster("CSI volumes without a cluster", "csi"),
		refuses("storage plug-ins", "iscsi", "fc", "flexVolume", "gcePersistentDisk", "awsElasticBlockStore",
			"gitRepo", "glusterfs", "rbd", "cinder", "cephfs", "flocker", "azureFile", "vsphereVolume", "quobyte",
			"azureDisk", "photonPersistentDisk", "portworxVolume", "scaleIO", "storageos"),
	)
}

func projectionRules() rules {
	return merge(
		honours("configMap", "secret", "downwardAPI"),
		needsCluster("service account tokens, which only an API server issues", "serviceAccountToken"),
		needsCluster("cluster trust bundles, which only an API server has", "clusterTrustBundle"),
		needsCluster("pod certificates, which only an API server signs", "podCertificate"),
	)
}

func emptyDirRules() rules {
	return rules{
		"medium":    {support: honoured},
		"sizeLimit": {support: honoured},
		"mode":      {support: honoured},
	}
}

func volumeMountRules() rules {
	return merge(
		honours("name", "readOnly", "mountPath", "subPath", "subPathExpr", "mountPropagation", "recursiveReadOnly"),
		refuses("options of bind mounts", "bindMountOptions"),
	)
}

func honours(names ...string) rules { return each(rule{support: honoured}, names) }

func refuses(reason string, names ...string) rules {
	return each(rule{support: refused, reason: reason}, names)
}

// needsCluster is refuses for a machine on its own; a cluster has what it takes.
func needsCluster(reason string, names ...string) rules {
	return each(rule{support: refused, reason: reason, ofCluster: true}, names)
}

func ignores(reason string, names ...string) rules {
	return each(rule{support: pointless, reason: reason}, names)
}

// warns is ignores for fields that would have changed behaviour in a cluster.
func warns(reason string, names ...string) rules {
	return each(rule{support: pointless, reason: reason, warns: always}, names)
}

func always(_, _ reflect.Value) bool { return true }

// hasRequiredTerms selects pod affinities that could keep a pod from being scheduled.
func hasRequiredTerms(_, affinity reflect.Value) bool {
	return affinity.Elem().FieldByName("RequiredDuringSchedulingIgnoredDuringExecution").Len() > 0
}

func each(r rule, names []string) rules {
	out := rules{}
	for _, name := range names {
		out[name] = r
	}
	return out
}

func merge(parts ...rules) rules {
	out := rules{}
	for _, part := range parts {
		maps.Copy(out, part)
	}
	return out
}

// linux accepts a pod that says what it would get anyway.
func linux() acceptance {
	return acceptance{"name: linux", func(_, v reflect.Value) bool {
		os, ok := reflect.TypeAssert[*corev1.PodOS](v)
		return ok && os.Name == corev1.Linux
	}}
}
