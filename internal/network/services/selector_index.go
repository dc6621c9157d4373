package services

import (
	"iter"

	corev1 "k8s.io/api/core/v1"
)

// label is a label of the pods in one namespace.
type label struct{ namespace, key, value string }

// SelectorIndex finds the Services that select a pod, without matching the pod against every Service.
type SelectorIndex struct {
	list []Service
	// byLabel has the position of each Service under one label of its selector.
	byLabel map[label][]int
}

// NewSelectorIndex indexes each Service by the label that the fewest selectors share, because a label such as
// app.kubernetes.io/component can have the same value in every application.
func NewSelectorIndex(list []Service) SelectorIndex {
	uses := make(map[label]int, len(list))
	for i := range list {
		for key, value := range list[i].Spec.Selector {
			uses[label{list[i].Namespace, key, value}]++
		}
	}
	index := SelectorIndex{list: list, byLabel: make(map[label][]int, len(list))}
	for i := range list {
		var rarest label
		fewest := 0
		for key, value := range list[i].Spec.Selector {
			if l := (label{list[i].Namespace, key, value}); fewest == 0 || uses[l] < fewest {
				rarest, fewest = l, uses[l]
			}
		}
		if fewest > 0 {
			index.byLabel[rarest] = append(index.byLabel[rarest], i)
		}
	}
	return index
}

// Selecting iterates over the positions of the Services that select a pod, in no particular order.
func (x SelectorIndex) Selecting(p *corev1.Pod) iter.Seq[int] {
	return func(yield func(int) bool) {
		for key, value := range p.Labels {
			for _, i := range x.byLabel[label{p.Namespace, key, value}] {
				if x.list[i].Selects(p) && !yield(i) {
					return
				}
			}
		}
	}
}
