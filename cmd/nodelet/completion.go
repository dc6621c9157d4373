package main

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/source/manifests"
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

// complete completes a TARGET.
func (f *targetFlags) complete(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
	if !targetIncomplete(args) {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	objects := slices.DeleteFunc(knownObjects(cmd), func(o target.Query) bool { return o.Kind == apis.KindSidecarSet && !f.SidecarSets })
	names := f.Complete(objects, args, prefix)
	if f.Applications && len(args) == 0 {
		names = append(names, f.knownApplications(cmd)...)
		slices.Sort(names)
	}
	return slices.Compact(names), cobra.ShellCompDirectiveNoFileComp
}

// knownApplications returns the applications that can be a TARGET. They come from the agent, because the manifest directory may be
// readable only for root.
func (f *targetFlags) knownApplications(cmd *cobra.Command) (names []string) {
	ctx, cancel := completionContext()
	defer cancel()
	rollouts, _ := clientFor(cmd).Rollouts(ctx, false)
	for _, r := range rollouts.Items {
		q := target.Query{Namespace: f.Namespace, Name: apps.ApplicationOf(r.Origin)}
		isTarget := hasRollout(r.Kind) && (r.Kind != apis.KindSidecarSet || f.SidecarSets)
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

// completeWithContainer completes a TARGET and then one of its containers.
func (f *targetFlags) completeWithContainer(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
	if !targetIncomplete(args) && len(args) == target.ArgCount(args) {
		return completeContainer(cmd, args, prefix)
	}
	return f.complete(cmd, args, prefix)
}

// completeWithKinds also completes the kinds that top takes without a name.
func (f *topFlags) completeWithKinds(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
	names, directive := f.complete(cmd, args, prefix)
	if len(args) == 0 {
		names = append(names, "pod", "node")
	}
	return names, directive
}

func completeRollouts(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
	objects := slices.DeleteFunc(knownObjects(cmd), func(o target.Query) bool { return !hasRollout(o.Kind) })
	return namespaceOption(cmd).Complete(objects, args, prefix), cobra.ShellCompDirectiveNoFileComp
}

// completeNameOfKind completes the only argument of a command that lists one kind.
func completeNameOfKind(kind string) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, prefix string) (names []string, _ cobra.ShellCompDirective) {
		if len(args) == 0 {
			names = namespaceOption(cmd).Complete(knownObjects(cmd), []string{kind}, prefix)
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}

func completeClaims(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
	const kind = apis.KindPersistentVolumeClaim
	ctx, cancel := completionContext()
	defer cancel()
	list, _ := clientFor(cmd).Claims(ctx, false)
	var objects []target.Query
	for _, c := range list.Items {
		objects = append(objects, target.Query{Kind: kind, Namespace: c.Namespace, Name: c.Name})
	}
	return namespaceOption(cmd).Complete(objects, []string{kind}, ""), cobra.ShellCompDirectiveNoFileComp
}

// completeDeletable completes the objects in the manifest directory, and the agent's pods.
func completeDeletable(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
	o := namespaceOption(cmd)
	o.Dir = tryOpenDir(cmd)
	if len(args) > 0 && o.KindFor(args[0]) != "" { // KIND NAME... takes no namespace in a name
		o.Namespace = cmp.Or(o.Namespace, metav1.NamespaceDefault)
	}
	objects := slices.DeleteFunc(knownObjects(cmd), func(q target.Query) bool { return !q.IsPod() })
	o.Dir.EachObject(func(kind, namespace, name string) {
		objects = append(objects, target.Query{Kind: kind, Namespace: namespace, Name: printable.Line(name)})
	})
	return o.Complete(objects, args, prefix), cobra.ShellCompDirectiveNoFileComp
}

func completeApplications(cmd *cobra.Command, args []string, _ string) (names []string, _ cobra.ShellCompDirective) {
	if len(args) == 0 {
		for _, app := range tryOpenDir(cmd).Applications() {
			if app.IsNamed {
				names = append(names, printable.Line(app.Name))
			}
		}
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}

func namespaceOption(cmd *cobra.Command) target.Options {
	return target.Options{Namespace: cmd.Flag("namespace").Value.String()}
}

// tryOpenDir returns the manifest directory, or an empty one if it is unreadable.
func tryOpenDir(cmd *cobra.Command) *manifests.Dir {
	if l, err := loadConfig(cmd); err == nil {
		if dir, err := manifests.Open(l.Config.StaticPodPath); err == nil {
			return dir
		}
	}
	return new(manifests.Dir)
}

// knownObjects returns the agent's pods, workloads, SidecarSets and Services.
func knownObjects(cmd *cobra.Command) (objects []target.Query) {
	add := func(kind, namespace, name string) {
		objects = append(objects, target.Query{Kind: kind, Namespace: namespace, Name: name})
	}
	for _, p := range knownPods(cmd) {
		add(apis.KindPod, p.Namespace, p.Name)
		for _, owner := range target.Owners(&p) { // workloads from the API server are missing from the agent's rollout list
			add(owner.Kind, owner.Namespace, owner.Name)
		}
	}
	ctx, cancel := completionContext()
	defer cancel()
	c := clientFor(cmd)
	rollouts, _ := c.Rollouts(ctx, false)
	for _, r := range rollouts.Items {
		if hasRollout(r.Kind) {
			add(r.Kind, r.Namespace, printable.Line(r.Name))
		}
	}
	services, _ := c.Services(ctx)
	for _, s := range services.Items {
		add(apis.KindService, s.Namespace, s.Name)
	}
	return objects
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
	t, _ := clientFor(cmd).Resolve(ctx, q) // without pods there is nothing to offer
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
	pods, _ := clientFor(cmd).Pods(ctx)
	return pods
}

// completionContext limits a request, because a completion has no context of its own. It cannot show errors either.
func completionContext() (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.Background(), completionTimeout)
}

// completeFlags registers the completions for --namespace and --container.
func completeFlags(cmd *cobra.Command) {
	for name, with := range map[string]cobra.CompletionFunc{"namespace": completeNamespace, "container": completeContainer} {
		if cmd.Flags().Lookup(name) != nil {
			mustRegisterCompletion(cmd, name, with)
		}
	}
}

// mustRegisterCompletion registers the completion of a flag that exists and has none yet.
func mustRegisterCompletion(cmd *cobra.Command, flag string, with cobra.CompletionFunc) {
	if err := cmd.RegisterFlagCompletionFunc(flag, with); err != nil {
		panic(err)
	}
}
