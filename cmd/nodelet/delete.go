package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/source/manifests"
)

func deleteCommand() *cobra.Command {
	var f manifestFlags
	var selection manifests.Selection
	cmd := &cobra.Command{
		Use:   "delete -f FILE | KIND NAME... | KIND/NAME... | --name APP",
		Short: "Remove objects from the manifest directory",
		Long: `Remove objects from their files in the manifest directory. Their pods stop
within their grace period. A pod of a workload is deleted and then recreated by the
workload. If any object is not found, nothing changes. See nodelet help applying.`,
		Example: `  sudo nodelet delete -f shop.yaml
  sudo nodelet delete deployment web -n shop
  sudo nodelet delete pod/web-0
  sudo nodelet delete deployment/web shop/configmap/settings`,
		Args: func(cmd *cobra.Command, args []string) error { return checkSelection(cmd, &f, args) },
	}
	f.add(cmd)
	f.addDryRun(cmd)
	cmd.Flags().Lookup("name").Usage = "delete the application that was applied with --name `APP`"
	cmd.Flags().BoolVar(&selection.IgnoreNotFound, "ignore-not-found", false, "succeed if an object does not exist")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		objects, err := objectArgs(args, f.namespace)
		if err != nil {
			return usageError(cmd, "%v", err)
		}
		selection.App = f.app
		if !f.dryRun {
			selection.ForgetJob = func(key types.NamespacedName) (bool, error) { return forgetJob(cmd, key) }
		}
		if selection.Inputs, err = f.load(cmd, manifests.Identify); err != nil {
			return fmt.Errorf("nothing was deleted: %w", err)
		}
		return f.withDir(cmd, func(dir *manifests.Dir) error { return f.delete(cmd, dir, selection, objects) })
	}
	return cmd
}

func (f *manifestFlags) delete(cmd *cobra.Command, dir *manifests.Dir, selection manifests.Selection, objects []objectArg) error {
	var pods []types.NamespacedName
	for _, o := range objects {
		kind := dir.KindCalled(o.resource)
		if kind == "" {
			return usageError(cmd, "nothing was deleted: unknown kind %q", o.resource)
		}
		ref := manifests.NewRef(kind, o.key.Namespace, o.key.Name)
		if kind == "Pod" && !dir.Has(ref) {
			if owned, err := isWorkloadPod(cmd, o.key); err != nil {
				return fmt.Errorf("nothing was deleted: %w", err)
			} else if owned {
				pods = append(pods, o.key)
				continue
			}
		}
		selection.Refs = append(selection.Refs, ref)
	}
	plan, err := dir.Delete(selection)
	if err != nil {
		return fmt.Errorf("nothing was deleted: %w", err)
	}
	printWarnings(cmd, plan.Warnings)
	if err := f.commit(cmd, plan); err != nil {
		return err
	}
	return deleteWorkloadPods(cmd, pods, f.dryRun)
}

// checkSelection requires exactly one way of selecting the objects to delete.
func checkSelection(cmd *cobra.Command, f *manifestFlags, args []string) error {
	byFile, byName, byApp := len(f.files) > 0 || f.kustomize != "", len(args) > 0, cmd.Flags().Changed("name")
	switch {
	case byFile && byName:
		return usageError(cmd, "-f and the argument %q cannot be combined: give manifests or objects", args[0])
	case byApp && (byFile || byName || f.namespace != ""):
		return usageError(cmd, "--name deletes a whole application, and cannot be combined with -f, -n or objects")
	case !byFile && !byName && !byApp:
		return usageError(cmd, "which objects? give -f FILE, KIND NAME or --name APP")
	}
	return f.validate(cmd)
}

// objectArg is an object as the command line names it.
type objectArg struct {
	resource string
	key      types.NamespacedName
}

// objectArgs parses "KIND[,KIND...] NAME..." or "[NAMESPACE/]KIND/NAME...".
func objectArgs(args []string, namespace string) ([]objectArg, error) {
	if len(args) > 1 && !strings.Contains(strings.Join(args, ""), "/") {
		var expanded []string
		for resource := range strings.SplitSeq(args[0], ",") {
			for _, name := range args[1:] {
				expanded = append(expanded, resource+"/"+name)
			}
		}
		args = expanded
	}
	objects := make([]objectArg, len(args))
	for i, arg := range args {
		var err error
		if objects[i], err = parseObjectArg(arg, namespace); err != nil {
			return nil, err
		}
	}
	return objects, nil
}

func parseObjectArg(text, namespace string) (objectArg, error) {
	parts := strings.Split(text, "/")
	if len(parts) == 2 {
		parts = append([]string{cmp.Or(namespace, metav1.NamespaceDefault)}, parts...)
	}
	if len(parts) != 3 || slices.Contains(parts, "") {
		return objectArg{}, fmt.Errorf("%q is not an object: give KIND NAME, KIND/NAME or NAMESPACE/KIND/NAME, such as deployment/web", text)
	}
	if namespace != "" && namespace != parts[0] {
		return objectArg{}, fmt.Errorf("%s and --namespace %s are two namespaces", text, namespace)
	}
	return objectArg{parts[1], types.NamespacedName{Namespace: parts[0], Name: parts[2]}}, nil
}

// parseObject parses KIND/NAME or NAMESPACE/KIND/NAME. The kind is empty if text is neither or contradicts namespace.
func parseObject(text, namespace string) (kind string, key types.NamespacedName) {
	o, err := parseObjectArg(text, namespace)
	if err != nil {
		return "", key
	}
	return apis.KindCalled(o.resource), o.key
}
