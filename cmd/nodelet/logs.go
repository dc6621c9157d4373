package main

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/pod"
)

// logFlags are what the logs command was asked for.
type logFlags struct {
	namespace, container         string
	follow, previous, timestamps bool
	all, prefix                  bool
	tail, limitBytes             int64
	since                        time.Duration
	sinceTime                    string
}

func logsCommand() *cobra.Command {
	var f logFlags
	cmd := &cobra.Command{
		Use:   "logs POD | NAMESPACE/POD [CONTAINER]",
		Short: "Show the log of a container",
		Long: `Show the log of a container, including rotated files. --follow continues across rotations
and restarts, until the container terminates permanently.`,
		Example: `  nodelet logs web
  nodelet logs shop/web -c app -f --tail 20
  nodelet logs web --previous
  nodelet logs web --all-containers --prefix --since 10m`,
		ValidArgsFunction: completePodAndContainer,
		Args:              podAnd(1),
	}
	addRunDir(cmd)
	flags := cmd.Flags()
	flags.StringVarP(&f.namespace, "namespace", "n", "", "namespace of the pod (default: default)")
	flags.StringVarP(&f.container, "container", "c", "", "container name, if the pod has several")
	flags.BoolVar(&f.all, "all-containers", false, "show the logs of all containers")
	flags.BoolVarP(&f.follow, "follow", "f", false, "stream new lines")
	flags.BoolVarP(&f.previous, "previous", "p", false, "show the log from before the last restart")
	flags.Int64Var(&f.tail, "tail", -1, "number of recent lines to show; -1 for all")
	flags.DurationVar(&f.since, "since", 0, "show only lines newer than a duration, such as 5m")
	flags.StringVar(&f.sinceTime, "since-time", "", "show only lines after a time (RFC 3339)")
	flags.BoolVar(&f.timestamps, "timestamps", false, "prefix each line with its timestamp")
	flags.BoolVar(&f.prefix, "prefix", false, "prefix each line with the pod and container name")
	flags.Int64Var(&f.limitBytes, "limit-bytes", 0, "maximum bytes per log; 0 means no limit")
	completeFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		key, err := f.take(cmd, args)
		if err != nil {
			return &exitError{exitUsage, err}
		}
		query, err := f.query()
		if err != nil {
			return &exitError{exitUsage, err}
		}
		err = f.run(cmd, key, query)
		if f.follow && cmd.Context().Err() != nil {
			err = nil // interrupted, as whoever follows is
		}
		return err
	}
	return cmd
}

// take takes the arguments over into the flags and returns the pod.
func (f *logFlags) take(cmd *cobra.Command, args []string) (podName, error) {
	key, err := resolvePodName(cmd, args[0], f.namespace)
	if err != nil {
		return podName{}, fmt.Errorf("cannot show logs: %w", err)
	}
	if len(args) == 2 {
		if f.container != "" {
			return podName{}, fmt.Errorf("cannot show logs: the container is given twice, as %s and as --container %s", args[1], f.container)
		}
		f.container = args[1]
	}
	switch {
	case f.all && f.container != "":
		return podName{}, errors.New("cannot show logs: --all-containers and a container exclude each other")
	case f.follow && f.previous:
		return podName{}, errors.New("cannot show logs: --follow and --previous exclude each other: what has ended writes no more")
	}
	return key, nil
}

// query returns what is wanted in the words of the kubelet.
func (f *logFlags) query() (url.Values, error) {
	q := url.Values{}
	for name, set := range map[string]bool{
		"follow": f.follow, agentapi.RestartsParameter: f.follow, "previous": f.previous, "timestamps": f.timestamps,
	} {
		if set {
			q.Set(name, "true")
		}
	}
	switch {
	case f.tail < -1:
		return nil, fmt.Errorf("cannot show logs: --tail %d is less than -1, which means all", f.tail)
	case f.tail >= 0:
		q.Set("tailLines", strconv.FormatInt(f.tail, 10))
	}
	switch {
	case f.limitBytes < 0:
		return nil, fmt.Errorf("cannot show logs: --limit-bytes %d is less than 0", f.limitBytes)
	case f.limitBytes > 0:
		q.Set("limitBytes", strconv.FormatInt(f.limitBytes, 10))
	}
	switch {
	case f.since != 0 && f.sinceTime != "":
		return nil, errors.New("cannot show logs: --since and --since-time exclude each other")
	case f.since < 0:
		return nil, fmt.Errorf("cannot show logs: --since %s is not in the past", f.since)
	case f.since > 0:
		q.Set("sinceSeconds", strconv.FormatInt(int64((f.since+time.Second-1)/time.Second), 10))
	case f.sinceTime != "":
		if _, err := time.Parse(time.RFC3339, f.sinceTime); err != nil {
			return nil, fmt.Errorf("cannot show logs: --since-time %q is not a time such as 2026-01-02T03:04:05Z", f.sinceTime)
		}
		q.Set("sinceTime", f.sinceTime)
	}
	return q, nil
}

func (f *logFlags) run(cmd *cobra.Command, key podName, query url.Values) error {
	ctx, c := cmd.Context(), agentOf(cmd)
	var list corev1.PodList
	if err := c.get(ctx, "/pods", &list); err != nil {
		return err
	}
	p, err := podCalled(list.Items, key)
	if err != nil {
		return err
	}
	containers, note, err := f.containersOf(p)
	if err != nil {
		return err
	}
	if note != "" {
		fmt.Fprintln(cmd.ErrOrStderr(), note)
	}
	logs := make([]wantedLog, 0, len(containers))
	for _, name := range containers {
		l := wantedLog{client: c, path: fmt.Sprintf("/containerLogs/%s/%s/%s?%s",
			url.PathEscape(p.Namespace), url.PathEscape(p.Name), url.PathEscape(name), query.Encode())}
		if f.prefix {
			l.prefix = fmt.Sprintf("[pod/%s/%s] ", p.Name, name)
		}
		logs = append(logs, l)
	}
	return copyLogs(ctx, cmd.OutOrStdout(), logs, f.follow)
}

// defaultContainer is the annotation by which a pod names the container that is
// meant when none is given.
const defaultContainer = "kubectl.kubernetes.io/default-container"

// containersOf returns the names of the containers whose logs are wanted: where the pod
// has several and none is named, the first of its own, and a note that says so.
func (f *logFlags) containersOf(p *corev1.Pod) (names []string, note string, err error) {
	initial, normal, ephemeral := containerNames(&p.Spec)
	all := slices.Concat(initial, normal, ephemeral)
	named := f.container
	if named == "" {
		named = p.Annotations[defaultContainer]
	}
	switch {
	case f.all:
		return all, "", nil
	case slices.Contains(all, named):
		return []string{named}, "", nil
	case named != "":
		return nil, "", fmt.Errorf("container %s is not in pod %s, choose one of: %s", named, p.Name, strings.Join(all, ", "))
	case len(normal) == 1:
		return normal, "", nil
	}
	first := max(slices.IndexFunc(p.Spec.Containers, func(c corev1.Container) bool { return !pod.Injected(&c) }), 0)
	note = fmt.Sprintf("container %s of pod %s; -c shows another one of: %s", normal[first], p.Name, strings.Join(normal, ", "))
	if len(initial) > 0 {
		note += "; init containers: " + strings.Join(initial, ", ")
	}
	if len(ephemeral) > 0 {
		note += "; ephemeral containers: " + strings.Join(ephemeral, ", ")
	}
	return normal[first : first+1], note, nil
}
