package kubeapi

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime/schema"
	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"
	metricsv1beta1 "k8s.io/metrics/pkg/apis/metrics/v1beta1"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
)

// kind describes a resource of the API.
type kind struct {
	version                    schema.GroupVersion
	name, resource, shortNames string
	// id is the kind name under which the store indexes its objects.
	id                    string
	clusterScoped, custom bool
	// inAll puts the kind into `kubectl get all`.
	inAll bool
	// verbs are the supported verbs by subresource; "" is the resource itself.
	verbs map[string][]string
	// columns are the Table's columns. Those after "|" are for -o wide. cells returns all except Name and Age.
	columns string
	cells   func(objects.Object) []any
	// fields returns the selectable fields other than name and namespace.
	fields func(objects.Object) fields.Set
	// measure builds the objects of a metrics.k8s.io kind from usage stats. It is nil for other kinds.
	measure func(*state, *statsapi.Summary) []objects.Object
}

func kinds() []*kind {
	const template = "|Containers,Images,Selector"
	const replicaColumns = "Name,Desired,Current,Ready,Age" + template
	connect, review := []string{"create", "get"}, map[string][]string{"": {"create"}}
	measured := map[string][]string{"": {"get", "list"}}
	return slices.Concat(group(corev1.SchemeGroupVersion,
		&kind{
			name: "Pod", shortNames: "po", inAll: true, cells: typed(podCells), fields: typed(podFields),
			columns: "Name,Ready,Status,Restarts,Age|IP,Node,Nominated Node,Readiness Gates",
			verbs:   map[string][]string{"": {"get", "list", "watch"}, "log": {"get"}, "exec": connect, "attach": connect, "portforward": connect},
		},
		&kind{name: "ReplicationController", shortNames: "rc", inAll: true, columns: replicaColumns, cells: typed(rcCells)},
		&kind{
			name: "Service", shortNames: "svc", inAll: true, cells: typed(serviceCells), fields: typed(serviceFields),
			columns: "Name,Type,Cluster-IP,External-IP,Port(s),Age|Selector",
		},
		&kind{name: "ConfigMap", shortNames: "cm", columns: "Name,Data,Age", cells: typed(configMapCells)},
		&kind{name: "Secret", columns: "Name,Type,Data,Age", cells: typed(secretCells), fields: typed(secretFields)},
		&kind{
			name: "Event", shortNames: "ev", cells: typed(eventCells), fields: typed(eventFields),
			columns: "Last Seen,Type,Reason,Object|Subobject,Source|Message|First Seen,Count,Name",
		},
		&kind{
			name: "PersistentVolumeClaim", shortNames: "pvc", cells: typed(claimCells),
			columns: "Name,Status,Volume,Capacity,Access Modes,StorageClass,VolumeAttributesClass,Age|VolumeMode",
		},
		&kind{
			name: "Node", shortNames: "no", clusterScoped: true, cells: typed(nodeCells), fields: typed(nodeFields),
			columns: "Name,Status,Roles,Age,Version|Internal-IP,External-IP,OS-Image,Kernel-Version,Container-Runtime",
			verbs:   map[string][]string{"": {"get", "list", "watch"}, "proxy": {"get"}},
		},
		&kind{name: "Namespace", shortNames: "ns", clusterScoped: true, columns: "Name,Status,Age", cells: typed(namespaceCells)},
		&kind{name: "Endpoints", shortNames: "ep", columns: "Name,Endpoints,Age", cells: typed(endpointsCells)},
		&kind{
			name: "PersistentVolume", shortNames: "pv", clusterScoped: true, cells: typed(volumeCells),
			columns: "Name,Capacity,Status,Claim,StorageClass,Age",
		},
	), group(appsv1.SchemeGroupVersion,
		&kind{
			name: "DaemonSet", shortNames: "ds", inAll: true, cells: typed(daemonSetCells),
			columns: "Name,Desired,Current,Ready,Up-to-date,Available,Node Selector,Age" + template,
		},
		&kind{
			name: "Deployment", shortNames: "deploy", inAll: true, cells: typed(deploymentCells),
			columns: "Name,Ready,Up-to-date,Available,Age" + template,
		},
		&kind{name: "ReplicaSet", shortNames: "rs", inAll: true, columns: replicaColumns, cells: typed(replicaSetCells)},
		&kind{name: "StatefulSet", shortNames: "sts", inAll: true, columns: "Name,Ready,Age|Containers,Images", cells: typed(statefulSetCells)},
		&kind{name: "ControllerRevision"}, // always empty
	), group(batchv1.SchemeGroupVersion,
		&kind{
			name: "CronJob", shortNames: "cj", inAll: true, cells: typed(cronJobCells),
			columns: "Name,Schedule,Timezone,Suspend,Active,Last Schedule,Age" + template,
		},
		&kind{name: "Job", inAll: true, columns: "Name,Status,Completions,Duration,Age" + template, cells: typed(jobCells)},
	), group(discoveryv1.SchemeGroupVersion,
		&kind{name: "EndpointSlice", columns: "Name,AddressType,Ports,Endpoints,Age", cells: typed(sliceCells)},
	), group(schema.GroupVersion{Group: kruise.Group, Version: "v1beta1"},
		&kind{name: kruise.Kind, clusterScoped: true, columns: "Name,Matched,Updated,Ready,Age", cells: typed(sidecarSetCells)},
	), group(schema.GroupVersion{Group: "scheduling.k8s.io", Version: "v1"},
		&kind{name: "PriorityClass", shortNames: "pc", clusterScoped: true},
	), group(metricsv1beta1.SchemeGroupVersion,
		&kind{name: "NodeMetrics", resource: "nodes", clusterScoped: true, verbs: measured, measure: nodeMetrics},
		&kind{name: "PodMetrics", resource: "pods", verbs: measured, measure: podMetrics},
	), group(authorizationv1.SchemeGroupVersion,
		&kind{name: "SelfSubjectAccessReview", clusterScoped: true, verbs: review},
		&kind{name: "SelfSubjectRulesReview", clusterScoped: true, verbs: review},
	))
}

// group sets the group version of the kinds, and defaults their unset fields.
func group(version schema.GroupVersion, list ...*kind) []*kind {
	for _, k := range list {
		k.version, k.id = version, cmp.Or(k.id, k.name)
		if k.resource == "" {
			plural, _ := meta.UnsafeGuessKindToResource(version.WithKind(k.name))
			k.resource = plural.Resource
		}
		if k.verbs == nil {
			k.verbs = map[string][]string{"": {"get", "list", "watch"}}
		}
		if k.columns == "" {
			k.columns, k.cells = "Name,Age", func(objects.Object) []any { return nil }
		}
	}
	return list
}

// typed adapts a function of one API type. For an object of another type, it passes the zero value.
func typed[T, R any](f func(*T) R) func(objects.Object) R {
	return func(o objects.Object) R {
		t, ok := any(o).(*T)
		if !ok {
			t = new(T)
		}
		return f(t)
	}
}

func (k *kind) prefix() string {
	if k.version.Group == "" {
		return "/api/" + k.version.Version
	}
	return "/apis/" + k.version.String()
}

func (k *kind) groupResource() schema.GroupResource {
	return k.version.WithResource(k.resource).GroupResource()
}

// definitions parses columns. Each "|" switches between normal and wide columns.
func (k *kind) definitions() (out []metav1.TableColumnDefinition) {
	for i, names := range strings.Split(k.columns, "|") {
		for name := range strings.SplitSeq(names, ",") {
			column := metav1.TableColumnDefinition{Name: name, Type: "string", Priority: int32(i % 2)}
			if name == "Name" {
				column.Format = "name"
			}
			out = append(out, column)
		}
	}
	return out
}

func (k *kind) cellsOf(o objects.Object) (out []any) {
	rest := k.cells(o)
	for _, column := range k.definitions() {
		switch column.Name {
		case "Name":
			out = append(out, o.GetName())
		case "Age":
			out = append(out, age(o.GetCreationTimestamp()))
		default:
			out, rest = append(out, fmt.Sprint(rest[0])), rest[1:]
		}
	}
	return out
}

func (k *kind) fieldsOf(o objects.Object) fields.Set {
	out := fields.Set{}
	if k.fields != nil {
		out = k.fields(o)
	}
	out["metadata.name"], out["metadata.namespace"] = o.GetName(), o.GetNamespace()
	return out
}

func podFields(p *corev1.Pod) fields.Set {
	return fields.Set{
		"spec.nodeName": p.Spec.NodeName, "spec.restartPolicy": string(p.Spec.RestartPolicy), "spec.schedulerName": p.Spec.SchedulerName,
		"spec.serviceAccountName": p.Spec.ServiceAccountName, "spec.hostNetwork": strconv.FormatBool(p.Spec.HostNetwork),
		"status.phase": string(p.Status.Phase), "status.podIP": p.Status.PodIP, "status.nominatedNodeName": p.Status.NominatedNodeName,
	}
}

func eventFields(e *corev1.Event) fields.Set {
	o := &e.InvolvedObject
	return fields.Set{
		"involvedObject.kind": o.Kind, "involvedObject.namespace": o.Namespace, "involvedObject.name": o.Name,
		"involvedObject.uid": string(o.UID), "involvedObject.apiVersion": o.APIVersion, "involvedObject.fieldPath": o.FieldPath,
		"involvedObject.resourceVersion": o.ResourceVersion, "reason": e.Reason, "type": e.Type, "source": e.Source.Component,
		"reportingComponent": e.ReportingController,
	}
}

func serviceFields(s *corev1.Service) fields.Set {
	return fields.Set{"spec.type": string(s.Spec.Type), "spec.clusterIP": s.Spec.ClusterIP}
}

func secretFields(s *corev1.Secret) fields.Set { return fields.Set{"type": string(s.Type)} }

func nodeFields(n *corev1.Node) fields.Set {
	return fields.Set{"spec.unschedulable": strconv.FormatBool(n.Spec.Unschedulable)}
}
