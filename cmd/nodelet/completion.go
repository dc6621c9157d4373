package main

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// completionTimeout is how long a shell waits for the agent.
const completionTimeout = 2 * time.Second

// noFiles keeps the shells from offering files where a command takes none. The commands
// that take some, or know better, say so themselves.
func noFiles(cmd *cobra.Command) {
	if cmd.ValidArgsFunction == nil && len(cmd.ValidArgs) == 0 {
		cmd.ValidArgsFunction = cobra.NoFileCompletions
	}
	for _, sub := range cmd.Commands() {
		noFiles(sub)
	}
}

// completePod completes the name of a pod as the first argument, and nothing else.
func completePod(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	return completeObject(cmd, args, func(p *corev1.Pod) []string { return []string{p.Name} })
}

// completePodOrWorkload also completes the workloads that pods belong to.
func completePodOrWorkload(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	return completeObject(cmd, args, func(p *corev1.Pod) []string {
		names := []string{p.Name}
		for _, owner := range p.OwnerReferences {
			names = append(names, strings.ToLower(owner.Kind)+"/"+owner.Name)
		}
		return names
	})
}

func completeObject(cmd *cobra.Command, args []string, namesOf func(*corev1.Pod) []string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	namespace := ""
	if f := cmd.Flags().Lookup("namespace"); f != nil {
		namespace = f.Value.String()
	}
	var names []string
	for _, p := range knownPods(cmd) {
		for _, name := range namesOf(&p) {
			switch {
			case namespace == p.Namespace, namespace == "" && p.Namespace == metav1.NamespaceDefault:
				names = append(names, name)
			case namespace == "":
				names = append(names, p.Namespace+"/"+name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names), cobra.ShellCompDirectiveNoFileComp
}

// completePodAndContainer completes a pod and then one of its containers.
func completePodAndContainer(cmd *cobra.Command, args []string, begun string) ([]string, cobra.ShellCompDirective) {
	if len(args) == 0 {
		return completePod(cmd, args, begun)
	}
	if len(args) > 1 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return completeContainer(cmd, args, begun)
}

// completeContainer completes the name of a container of the pod that is named already.
func completeContainer(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	if len(args) == 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	key, err := resolvePodName(cmd, args[0], cmd.Flags().Lookup("namespace").Value.String())
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	var names []string
	if p, err := podCalled(knownPods(cmd), key); err == nil {
		initial, normal, ephemeral := containerNames(&p.Spec)
		names = slices.Concat(normal, initial, ephemeral)
	}
	return names, cobra.ShellCompDirectiveNoFileComp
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

// knownPods returns the pods of the agent; none when it does not answer.
func knownPods(cmd *cobra.Command) []corev1.Pod {
	ctx, cancel := context.WithTimeout(context.Background(), completionTimeout) // a completion has no context of its own
	defer cancel()
	var list corev1.PodList
	if agentOf(cmd).get(ctx, "/pods", &list) != nil {
		return nil
	}
	return list.Items
}

// completeFlags registers what completes the flags of a command that names a pod.
func completeFlags(cmd *cobra.Command) {
	for name, with := range map[string]cobra.CompletionFunc{"namespace": completeNamespace, "container": completeContainer} {
		if cmd.Flags().Lookup(name) == nil {
			continue
		}
		if err := cmd.RegisterFlagCompletionFunc(name, with); err != nil {
			panic(err) // the flag is there, and has none yet
		}
	}
}
