package rbac

import (
	"strings"

	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// defaultRoles returns the user-facing ClusterRoles of every cluster, reduced to the reads that nodelet serves.
func defaultRoles() map[types.NamespacedName]role {
	read := func(group, resources string) rbacv1.PolicyRule {
		return rbacv1.PolicyRule{Verbs: []string{"get", "list", "watch"}, APIGroups: []string{group}, Resources: strings.Fields(resources)}
	}
	partOf := func(name string) map[string]string {
		return map[string]string{rbacv1.GroupName + "/aggregate-to-" + name: "true"}
	}
	parts := func(name string) []metav1.LabelSelector { return []metav1.LabelSelector{{MatchLabels: partOf(name)}} }
	return map[types.NamespacedName]role{
		{Name: "view"}: {labels: partOf("edit"), aggregates: parts("view"), rules: []rbacv1.PolicyRule{
			read("", "configmaps endpoints events limitranges namespaces persistentvolumeclaims pods pods/log replicationcontrollers "+
				"resourcequotas serviceaccounts services"),
			read("apps", "controllerrevisions daemonsets deployments replicasets statefulsets"),
			read("autoscaling", "horizontalpodautoscalers"),
			read("batch", "cronjobs jobs"),
			read("discovery.k8s.io", "endpointslices"),
			read("metrics.k8s.io", "nodes pods"), // metrics-server adds this rule
			read("networking.k8s.io", "ingresses networkpolicies"),
			read("policy", "poddisruptionbudgets"),
		}},
		{Name: "edit"}: {labels: partOf("admin"), aggregates: parts("edit"), rules: []rbacv1.PolicyRule{
			read("", "secrets"), read("coordination.k8s.io", "leases"),
		}},
		{Name: "admin"}: {aggregates: parts("admin"), rules: []rbacv1.PolicyRule{read(rbacv1.GroupName, "roles rolebindings")}},
		{Name: "cluster-admin"}: {rules: []rbacv1.PolicyRule{
			{Verbs: []string{"*"}, APIGroups: []string{"*"}, Resources: []string{"*"}}, {Verbs: []string{"*"}, NonResourceURLs: []string{"*"}},
		}},
	}
}
