package fakecri

// podUIDLabel is the label by which agents select the sandboxes and containers of one pod.
const podUIDLabel = "io.kubernetes.pod.uid"

// podIndex holds sandboxes or containers by podUIDLabel and ID, so that inspecting one pod does not scan all pods.
type podIndex[T any] map[string]map[string]*T

func (x podIndex[T]) add(labels map[string]string, id string, item *T) {
	uid := labels[podUIDLabel]
	if x[uid] == nil {
		x[uid] = map[string]*T{}
	}
	x[uid][id] = item
}

func (x podIndex[T]) remove(labels map[string]string, id string) {
	uid := labels[podUIDLabel]
	delete(x[uid], id)
	if len(x[uid]) == 0 {
		delete(x, uid)
	}
}

// candidates returns the items of one pod if the selector has a pod UID, and otherwise all items.
func (x podIndex[T]) candidates(all map[string]*T, selector map[string]string) map[string]*T {
	if uid, found := selector[podUIDLabel]; found {
		return x[uid]
	}
	return all
}
