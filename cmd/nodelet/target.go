package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/pod"
)

// targetHelp is appended to the help of every command that takes a TARGET.
const targetHelp = `

TARGET is [NAMESPACE/]POD, [NAMESPACE/]KIND/NAME or KIND NAME, such as deploy/web or svc db.
-l selects pods by label instead. See nodelet help pods.`

// targetFlags are the flags that select pods, together with a command's first argument.
type targetFlags struct {
	target.Options

	listsByDefault   bool // the argument is optional, and the command covers all namespaces without one
	namesDeletedPods bool // a name that no pod has may still mean a deleted pod; see resolveForEvents
}

// add adds the flags of a command that needs pods to act on.
func (f *targetFlags) add(cmd *cobra.Command) {
	addRunDir(cmd)
	scope := "default"
	if f.listsByDefault {
		scope = "all, or default for a name"
		cmd.Flags().BoolVarP(&f.AllNamespaces, "all-namespaces", "A", false, "list all namespaces, as without -n")
	}
	cmd.Flags().StringVarP(&f.Namespace, "namespace", "n", "", "namespace (default: "+scope+")")
	addSelector(cmd, &f.Selector)
	if cmd.Long += targetHelp; f.SidecarSets {
		cmd.Long += " TARGET may also be sidecarset/NAME."
	}
	if f.Applications {
		cmd.Long += "\nA name that no pod has may be that of an application: its file, without the extension."
	}
	if f.Workloads = !f.namesDeletedPods; f.Workloads {
		cmd.Long += "\nThe kind of a workload can be left out if nothing else has its name."
	} else {
		cmd.Long += "\nThe kind of a workload can be left out if nothing else has its name, even in past events."
	}
	cmd.ValidArgsFunction = f.complete
	completeFlags(cmd)
}

// addForList adds the flags of a command that lists all pods by default.
func (f *targetFlags) addForList(cmd *cobra.Command) {
	f.listsByDefault = true
	f.add(cmd)
}

func addSelector(cmd *cobra.Command, selector *string) {
	cmd.Flags().StringVarP(selector, "selector", "l", "", "select pods by label, such as app=web,tier!=db")
}

// targetArgs accepts a target and up to extra further arguments.
func targetArgs(extra int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error { return maxArgs(target.ArgCount(args)+extra)(cmd, args) }
}

// split separates the target from the arguments after it. A pod that is named like a kind takes precedence, so that
// "logs job main" can mean the container main of the pod job.
func (f *targetFlags) split(cmd *cobra.Command, args []string) (names, rest []string) {
	n := target.ArgCount(args)
	if n == 2 && f.podExists(cmd, args[0]) {
		n = 1
	}
	return args[:n], args[n:]
}

func (f *targetFlags) podExists(cmd *cobra.Command, name string) bool {
	_, err := clientFor(cmd).Pod(cmd.Context(), target.Query{Namespace: f.Namespace, Name: name}.Key())
	return err == nil
}

// query parses the flags and the arguments that name the target.
func (f *targetFlags) query(cmd *cobra.Command, args []string) (target.Query, error) {
	if cmd.Flags().Changed("selector") && f.Selector == "" { // an unset shell variable must not select everything
		return target.Query{}, usageError(cmd, "--selector is empty")
	}
	if len(args) == 1 && f.KindFor(args[0]) == apis.KindPod && !f.podExists(cmd, args[0]) { // as in "status pods -A"
		args = nil
	}
	q, err := target.Parse(args, f.Options)
	switch {
	case err != nil:
		return q, usageError(cmd, "%v", err)
	case f.listsByDefault || len(args) > 0:
	case q.Selector == nil:
		return q, usageError(cmd, "no pod specified")
	default:
		q.Namespace = cmp.Or(q.Namespace, metav1.NamespaceDefault)
	}
	return q, nil
}

func isTargetNotFound(err error) bool {
	_, is := errors.AsType[*target.NotFoundError](err)
	return is
}

// connectFlags select the one pod that a command connects to.
type connectFlags struct {
	targetFlags

	runningTimeout time.Duration
}

func (f *connectFlags) add(cmd *cobra.Command) {
	cmd.Flags().DurationVar(&f.runningTimeout, "pod-running-timeout", time.Minute, "how long to wait for a starting pod of a group")
	f.targetFlags.add(cmd)
}

// pickPod returns the best pod of the selection. As with kubectl, it waits for a pod to start unless the user named that
// pod.
func (f *connectFlags) pickPod(cmd *cobra.Command, args []string) (t target.Target, best *corev1.Pod, err error) {
	q, err := f.query(cmd, args)
	if err != nil {
		return t, nil, err
	}
	if f.runningTimeout <= 0 {
		return t, nil, usageError(cmd, "--pod-running-timeout %s is not positive", f.runningTimeout)
	}
	c := clientFor(cmd)
	usable := func(ctx context.Context) (bool, error) {
		resolved, pods, err := c.ResolvePods(ctx, q)
		if err != nil {
			return false, err
		}
		t, best = resolved, target.BestPod(pods)
		return t.IsPod() || !target.Starting(best) || pod.HasRunningContainer(best), nil
	}
	if ok, err := usable(cmd.Context()); ok || err != nil {
		return t, best, err
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "waiting for pod %s to start\n", best.Name)
	if err = waitFor(cmd.Context(), f.runningTimeout, usable); errors.Is(err, errTimeout) {
		err = fmt.Errorf("no pod of %s is running yet; see nodelet status %s/%s", t.Query, best.Namespace, best.Name)
	}
	return t, best, err
}

// namespaceFilter is -n and -A for commands that list objects other than pods.
type namespaceFilter struct{ target.Options }

func addNamespaceFilter(cmd *cobra.Command) *namespaceFilter {
	f := &namespaceFilter{}
	cmd.Flags().StringVarP(&f.Namespace, "namespace", "n", "", "show only this namespace")
	cmd.Flags().BoolVarP(&f.AllNamespaces, "all-namespaces", "A", false, "list all namespaces, as without -n")
	completeFlags(cmd)
	cmd.Args = cobra.MatchAll(cmd.Args, func(cmd *cobra.Command, _ []string) error {
		if _, err := target.Parse(nil, f.Options); err != nil {
			return usageError(cmd, "%v", err)
		}
		return nil
	})
	return f
}

func (f *namespaceFilter) excludes(namespace string) bool {
	return f.Namespace != "" && f.Namespace != namespace
}
