package deploy

import (
	"cmp"
	"slices"

	"github.com/spf13/cobra"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/source/manifests"
)

func completeRollouts(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
	objects := slices.DeleteFunc(cli.KnownObjects(cmd), func(o target.Query) bool { return !target.HasRollout(o.Kind) })
	return cli.NamespaceOption(cmd).Complete(objects, args, prefix), cobra.ShellCompDirectiveNoFileComp
}

// completeDeletable completes the objects in the manifest directory, and the agent's pods.
func completeDeletable(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
	o := cli.NamespaceOption(cmd)
	o.Dir = tryOpenDir(cmd)
	if len(args) > 0 && o.KindFor(args[0]) != "" { // KIND NAME... takes no namespace in a name
		o.Namespace = cmp.Or(o.Namespace, metav1.NamespaceDefault)
	}
	objects := slices.DeleteFunc(cli.KnownObjects(cmd), func(q target.Query) bool { return !q.IsPod() })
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

// tryOpenDir returns the manifest directory, or an empty one if it is unreadable.
func tryOpenDir(cmd *cobra.Command) *manifests.Dir {
	if l, err := cli.LoadConfig(cmd); err == nil {
		if dir, err := manifests.Open(l.Config.StaticPodPath); err == nil {
			return dir
		}
	}
	return new(manifests.Dir)
}
