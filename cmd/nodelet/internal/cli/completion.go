package cli

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host/printable"
)

// completionTimeout is how long a shell waits for the agent.
const completionTimeout = 2 * time.Second

// DisableFileCompletion disables file completion for every command that has no completion of its own.
func DisableFileCompletion(cmd *cobra.Command) {
	if cmd.ValidArgsFunction == nil && len(cmd.ValidArgs) == 0 {
		cmd.ValidArgsFunction = cobra.NoFileCompletions
	}
	for _, sub := range cmd.Commands() {
		DisableFileCompletion(sub)
	}
}

// CompleteTarget completes a TARGET.
func (f *TargetFlags) CompleteTarget(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
	if !targetIncomplete(args) {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	objects := slices.DeleteFunc(KnownObjects(cmd), func(o target.Query) bool { return o.Kind == apis.KindSidecarSet && !f.SidecarSets })
	names := f.Complete(objects, args, prefix)
	if f.Applications && len(args) == 0 {
		names = append(names, f.knownApplications(cmd)...)
		slices.Sort(names)
	}
	return slices.Compact(names), cobra.ShellCompDirectiveNoFileComp
}

// knownApplications returns the applications that can be a TARGET. They come from the agent, because the manifest directory may be
// readable only for root.
func (f *TargetFlags) knownApplications(cmd *cobra.Command) (names []string) {
	ctx, cancel := CompletionContext()
	defer cancel()
	rollouts, _ := ClientFor(cmd).Rollouts(ctx, false)
	for _, r := range rollouts.Items {
		q := target.Query{Namespace: f.Namespace, Name: apps.ApplicationOf(r.Origin)}
		isTarget := target.HasRollout(r.Kind) && (r.Kind != apis.KindSidecarSet || f.SidecarSets)
		if isTarget && r.Origin != "" && q.IsInApplication(r.Origin, r.Namespace) {
			names = append(names, printable.Line(q.Name))
		}
	}
	return names
}

// targetIncomplete reports whether the next argument is still part of the target.
func targetIncomplete(args []string) bool {
	return target.ArgCount(append(slices.Clip(args), "")) > len(args)
}

// CompleteWithContainer completes a TARGET and then one of its containers.
func (f *TargetFlags) CompleteWithContainer(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
	if !targetIncomplete(args) && len(args) == target.ArgCount(args) {
		return CompleteContainer(cmd, args, prefix)
	}
	return f.CompleteTarget(cmd, args, prefix)
}

// NamespaceOption returns the target options for the command's --namespace.
func NamespaceOption(cmd *cobra.Command) target.Options {
	return target.Options{Namespace: cmd.Flag("namespace").Value.String()}
}

// KnownObjects returns the agent's pods, workloads, SidecarSets and Services.
func KnownObjects(cmd *cobra.Command) (objects []target.Query) {
	add := func(kind, namespace, name string) {
		objects = append(objects, target.Query{Kind: kind, Namespace: namespace, Name: name})
	}
	for _, p := range knownPods(cmd) {
		add(apis.KindPod, p.Namespace, p.Name)
		for _, owner := range target.Owners(&p) { // workloads from the API server are missing from the agent's rollout list
			add(owner.Kind, owner.Namespace, owner.Name)
		}
	}
	ctx, cancel := CompletionContext()
	defer cancel()
	c := ClientFor(cmd)
	rollouts, _ := c.Rollouts(ctx, false)
	for _, r := range rollouts.Items {
		if target.HasRollout(r.Kind) {
			add(r.Kind, r.Namespace, printable.Line(r.Name))
		}
	}
	services, _ := c.Services(ctx)
	for _, s := range services.Items {
		add(apis.KindService, s.Namespace, s.Name)
	}
	return objects
}

// CompleteContainer completes the containers of the pods that are already selected.
func CompleteContainer(cmd *cobra.Command, args []string, _ string) (names []string, _ cobra.ShellCompDirective) {
	o := target.Options{Namespace: cmd.Flag("namespace").Value.String(), Selector: cmd.Flag("selector").Value.String()}
	q, err := target.Parse(args, o)
	if err != nil || q.Name == "" && q.Selector == nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	ctx, cancel := CompletionContext()
	defer cancel()
	t, _ := ClientFor(cmd).Resolve(ctx, q) // without pods there is nothing to offer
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
	ctx, cancel := CompletionContext()
	defer cancel()
	pods, _ := ClientFor(cmd).Pods(ctx)
	return pods
}

// CompletionContext limits a request, because a completion has no context of its own. It cannot show errors either.
func CompletionContext() (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.Background(), completionTimeout)
}

// CompleteFlags registers the completions for --namespace and --container.
func CompleteFlags(cmd *cobra.Command) {
	for name, with := range map[string]cobra.CompletionFunc{"namespace": completeNamespace, "container": CompleteContainer} {
		if cmd.Flags().Lookup(name) != nil {
			MustRegisterCompletion(cmd, name, with)
		}
	}
}

// MustRegisterCompletion registers the completion of a flag that exists and has none yet.
func MustRegisterCompletion(cmd *cobra.Command, flag string, with cobra.CompletionFunc) {
	if err := cmd.RegisterFlagCompletionFunc(flag, with); err != nil {
		panic(err)
	}
}
