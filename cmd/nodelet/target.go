package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
)

// podName is the name of a pod with its namespace.
type podName struct{ namespace, name string }

// parsePodName reads POD or NAMESPACE/POD; namespace is what a flag says, empty
// when it was not given.
func parsePodName(text, namespace string) (podName, error) {
	in, name, both := strings.Cut(text, "/")
	if !both {
		in, name = namespace, in
	} else if namespace != "" && namespace != in {
		return podName{}, fmt.Errorf("%s and --namespace %s are two namespaces", text, namespace)
	}
	if name == "" || strings.Contains(name, "/") {
		return podName{}, fmt.Errorf("%q is not a pod: give POD or NAMESPACE/POD", text)
	}
	if kind := apis.WorkloadKind(in); both && kind != "" {
		return podName{}, fmt.Errorf("%q is a %s: give one of its pods, such as %s-0", text, kind, name)
	}
	if in == "" {
		in = metav1.NamespaceDefault
	}
	return podName{in, name}, nil
}

// resolvePodName is parsePodName, but also accepts an existing pod whose namespace is
// named like a workload kind, such as job/w.
func resolvePodName(cmd *cobra.Command, text, namespace string) (podName, error) {
	if key, found := podInKindNamespace(cmd, text, namespace); found {
		return key, nil
	}
	return parsePodName(text, namespace)
}

// resolveWorkload is parseWorkload, but is false if no such workload exists and text names a pod.
func resolveWorkload(cmd *cobra.Command, text, namespace string) (apps.Key, bool) {
	key, is := parseWorkload(text, namespace)
	if _, found := podInKindNamespace(cmd, text, namespace); !found {
		return key, is
	}
	var st agentapi.Status
	if agentOf(cmd).get(cmd.Context(), "/status", &st) != nil {
		return key, is // never fall back on a guess; the caller's request reports the error
	}
	_, err := workloadCalled(st.Workloads, key)
	return key, err == nil
}

// podInKindNamespace asks the agent whether KIND/NAME is also the NAMESPACE/POD of a pod.
func podInKindNamespace(cmd *cobra.Command, text, namespace string) (key podName, found bool) {
	key.namespace, key.name, _ = strings.Cut(text, "/")
	if key.name == "" || apis.WorkloadKind(key.namespace) == "" || namespace != "" && namespace != key.namespace {
		return key, false
	}
	var list corev1.PodList
	if agentOf(cmd).get(cmd.Context(), "/pods", &list) != nil {
		return key, false
	}
	_, err := podCalled(list.Items, key)
	return key, err == nil
}

// podCalled finds a pod by its name: the newest, if one is on its way out.
func podCalled(pods []corev1.Pod, key podName) (*corev1.Pod, error) {
	var found *corev1.Pod
	var elsewhere []string
	for i := range pods {
		switch p := &pods[i]; {
		case p.Name != key.name:
		case p.Namespace != key.namespace:
			elsewhere = append(elsewhere, p.Namespace+"/"+p.Name)
		case found == nil || found.DeletionTimestamp != nil:
			found = p
		}
	}
	if found != nil {
		return found, nil
	}
	hint := ""
	if len(elsewhere) > 0 {
		hint = "; there is " + strings.Join(elsewhere, " and ")
	}
	return nil, fmt.Errorf("pod %q not found in namespace %q%s", key.name, key.namespace, hint)
}

// containerNames returns the names of the containers of a pod, by their kind.
func containerNames(spec *corev1.PodSpec) (initial, normal, ephemeral []string) {
	for i := range spec.InitContainers {
		initial = append(initial, spec.InitContainers[i].Name)
	}
	for i := range spec.Containers {
		normal = append(normal, spec.Containers[i].Name)
	}
	for i := range spec.EphemeralContainers {
		ephemeral = append(ephemeral, spec.EphemeralContainers[i].Name)
	}
	return initial, normal, ephemeral
}
