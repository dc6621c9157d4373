package pleg

import "cmp"

// inspectionHeap implements heap.Interface. The inspection that is due first is on top.
type inspectionHeap []*inspection

func (h *inspectionHeap) Len() int { return len(*h) }

func (h *inspectionHeap) Less(i, j int) bool {
	a, b := (*h)[i], (*h)[j]
	return cmp.Or(a.due.Compare(b.due), cmp.Compare(a.uid, b.uid)) < 0
}

func (h *inspectionHeap) Swap(i, j int) {
	s := *h
	s[i], s[j] = s[j], s[i]
	s[i].index, s[j].index = i, j
}

func (h *inspectionHeap) Push(x any) {
	in, _ := x.(*inspection)
	in.index = len(*h)
	*h = append(*h, in)
}

func (h *inspectionHeap) Pop() any {
	s, last := *h, len(*h)-1
	in := s[last]
	s[last], *h = nil, s[:last]
	return in
}
