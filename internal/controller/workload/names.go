package workload

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
)

// ordinalOf returns the number at the end of a workload pod's name.
func ordinalOf(p *corev1.Pod) int {
	ordinal, err := strconv.Atoi(p.Name[strings.LastIndexByte(p.Name, '-')+1:])
	if err != nil {
		return 0
	}
	return ordinal
}

func compareOrdinals(a, b OwnedPod) int { return cmp.Compare(ordinalOf(a.Pod), ordinalOf(b.Pod)) }

func (t template) name(ordinal int) string { return apps.PodName(t.owner.GetName()+t.suffix, ordinal) }

func (t template) surgeName() string { return t.owner.GetName() + t.suffix + pod.SurgeSuffix }

// PodNameSuffixes disambiguates the pod names of workloads that differ only in kind: next to a Deployment's app-0, a Job gets
// app-job-0. Existing pods keep their names.
func PodNameSuffixes(declared []apps.Key, ownedPods map[apps.Key]map[string]OwnedPod) map[apps.Key]string {
	suffixes := map[apps.Key]string{}
	taken := map[types.NamespacedName]bool{}
	// take assigns the suffix to a workload, if the workload has no suffix yet and the resulting pod names are free. It reports
	// whether the workload has been assigned a suffix, by this call or an earlier call.
	take := func(key apps.Key, suffix string) bool {
		if _, done := suffixes[key]; done {
			return true
		}
		prefix := types.NamespacedName{Namespace: key.Namespace, Name: key.Name + suffix}
		if taken[prefix] {
			return false
		}
		suffixes[key] = suffix
		taken[prefix] = true
		return true
	}
	// A CronJob needs no suffix, because the names of its pods contain the time of their run.
	keys := slices.DeleteFunc(slices.Clone(declared), func(k apps.Key) bool { return k.Kind == "CronJob" })
	// A StatefulSet chooses first, because clients depend on the names of its pods. A Job chooses last, because its pod names matter
	// least.
	precedence := map[string]int{"StatefulSet": -1, "Job": 1}
	slices.SortFunc(keys, func(a, b apps.Key) int {
		return cmp.Or(cmp.Compare(precedence[a.Kind], precedence[b.Kind]), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name))
	})
	// Workloads with pods choose first, because another name would replace those pods.
	for _, key := range keys {
		if len(ownedPods[key]) > 0 {
			take(key, SuffixOf(key, ownedPods[key]))
		}
	}
	// A Job that the user has started from a CronJob can have any name, so reserve the names of these Jobs.
	for key, pods := range ownedPods {
		if key.Kind == "CronJob" {
			for _, owned := range pods {
				taken[types.NamespacedName{Namespace: key.Namespace, Name: nameOfJob(owned.Pod)}] = true
			}
		}
	}
	for _, key := range keys {
		take(key, "")
	}
	// The remaining workloads use their kind as the suffix. If that name is taken too, as by a workload named app-job, the kind is
	// appended again.
	for _, key := range keys {
		kind := "-" + strings.ToLower(key.Kind)
		suffix := kind
		for !take(key, suffix) {
			suffix += kind
		}
	}
	return suffixes
}

// SuffixOf returns the longest suffix in the names of a workload's pods.
func SuffixOf(key apps.Key, ownedPods map[string]OwnedPod) (longest string) {
	for name := range ownedPods {
		withoutOrdinal := name[:max(0, strings.LastIndexByte(name, '-'))]
		if suffix, ok := strings.CutPrefix(withoutOrdinal, key.Name); ok {
			longest = max(longest, suffix)
		}
	}
	return longest
}
