package main

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/pod"
)

// completionTimeout is how long a shell waits for the agent.
const completionTimeout = 2 * time.Second

// disableFileCompletion disables file completion for every command that has no completion of its own.
func disableFileCompletion(cmd *cobra.Command) {
	if cmd.ValidArgsFunction == nil && len(cmd.ValidArgs) == 0 {
		cmd.ValidArgsFunction = cobra.NoFileCompletions
	}
	for _, sub := range cmd.Commands() {
		disableFileCompletion(sub)
	}
}

// completeTarget completes a pod, a workload or a Service as the first argument.
func completeTarget(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	var objects []types.NamespacedName
	for _, p := range knownPods(cmd) {
		objects = append(append(objects, pod.KeyOf(&p)), ownerNames(&p)...)
	}
	ctx, cancel := completionContext()
	defer cancel()
	var services agentapi.ServiceList
	if clientFor(cmd).get(ctx, "/services", &services) == nil {
		for _, s := range services.Items {
			objects = append(objects, types.NamespacedName{Namespace: s.Namespace, Name: "service/" + s.Name})
		}
	}
	return inNamespace(cmd, objects), cobra.ShellCompDirectiveNoFileComp
}

// completeWorkload completes the workloads that have pods.
func completeWorkload(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
	var objects []types.NamespacedName
	for _, p := range knownPods(cmd) {
		objects = append(objects, ownerNames(&p)...)
	}
	return inNamespace(cmd, objects), cobra.ShellCompDirectiveNoFileComp
}

// completeTop also completes the kinds that top takes before a name.
func completeTop(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 && apis.KindCalled(args[0]) == apis.KindPod {
		return completeTarget(cmd, args[1:], prefix)
	}
	names, directive := completeTarget(cmd, args, prefix)
	if len(args) == 0 {
		names = append(names, "pod", "node")
	}
	return names, directive
}

// ownerNames returns the workloads of a pod, each with KIND/NAME as its name.
func ownerNames(p *corev1.Pod) (names []types.NamespacedName) {
	for _, owner := range target.Owners(p) {
		names = append(names, types.NamespacedName{Namespace: p.Namespace, Name: strings.ToLower(owner.Kind) + "/" + owner.Name})
	}
	return names
}

// inNamespace returns the arguments that name objects, given the command's --namespace.
func inNamespace(cmd *cobra.Command, objects []types.NamespacedName) (names []string) {
	namespace := cmd.Flag("namespace").Value.String()
	for _, o := range objects {
		switch {
		case o.Namespace == cmp.Or(namespace, metav1.NamespaceDefault):
			names = append(names, o.Name)
		case namespace == "":
			names = append(names, o.String())
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// completeTargetAndContainer completes a target and then one of its containers.
func completeTargetAndContainer(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
	if len(args) == 0 {
		return completeTarget(cmd, args, prefix)
	}
	if len(args) > 1 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return completeContainer(cmd, args, prefix)
}

// completeContainer completes the containers of the pods that are already selected.
func completeContainer(cmd *cobra.Command, args []string, _ string) (names []string, _ cobra.ShellCompDirective) {
	o := target.Options{Namespace: cmd.Flag("namespace").Value.String(), Selector: cmd.Flag("selector").Value.String()}
	q, err := target.Parse(args, o)
	if err != nil || q.Name == "" && q.Selector == nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	ctx, cancel := completionContext()
	defer cancel()
	t, _ := clientFor(cmd).resolve(ctx, q) // without pods there is nothing to offer
	for i := range t.Pods {
		names = append(names, target.Containers(&t.Pods[i])...)
	}
	slices.Sort(names)
	return slices.Compact(names), cobra.ShellCompDirectiveNoFileComp
}

// completeNamespace completes the namespaces that have pods.
func completeNamespace(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
	var names []string
	for _, p := range knownPods(cmd) {
		names = append(names, p.Namespace)
	}
	slices.Sort(names)
	return slices.Compact(names), cobra.ShellCompDirectiveNoFileComp
}

// knownPods returns the agent's pods, or nil if it is unreachable.
func knownPods(cmd *cobra.Command) []corev1.Pod {
	ctx, cancel := completionContext()
	defer cancel()
	pods, _ := clientFor(cmd).pods(ctx)
	return pods
}

// completionContext limits a request, because a completion has no context of its own.
func completionContext() (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.Background(), completionTimeout)
}

// completeFlags registers the completions for --namespace and --container.
func completeFlags(cmd *cobra.Command) {
	for name, with := range map[string]cobra.CompletionFunc{"namespace": completeNamespace, "container": completeContainer} {
		if cmd.Flags().Lookup(name) != nil {
			mustComplete(cmd, name, with)
		}
	}
}

// mustComplete registers the completion of a flag that exists and has none yet.
func mustComplete(cmd *cobra.Command, flag string, with cobra.CompletionFunc) {
	if err := cmd.RegisterFlagCompletionFunc(flag, with); err != nil {
		panic(err)
	}
}
