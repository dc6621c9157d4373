package sim

import (
	"bytes"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/agent/executor"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

var errDiskFull = errors.New("cannot write: no space left on device")

// The store's batching delay for asynchronous writes, and its retry interval.
const (
	commitDelay = 3 * time.Second
	storeRetry  = 5 * time.Second
)

// disk models the state file. Pods are stored as JSON, so unserialized fields are lost with the agent. A crash also
// loses uncommitted writes.
type disk struct {
	w               *simulation
	full            bool
	failing         bool                         // the last commit failed
	pods            map[string]storedPod         // including uncommitted writes
	durable         map[string]storedPod         // committed writes only
	entries         map[string]map[string][]byte // controller state by kind and key; committed at once
	sidecarSets     []*kruise.SidecarSet
	commitHooks     []commitHook // run by the next commit
	commitScheduled bool
	syncs           int // commits in flight
}

// commitHook is a callback for a write that has become durable. uid is set if the write is a pod record.
type commitHook struct {
	uid types.UID
	run func()
}

// storedPod is a serialized pod. Its specs and its record are written separately.
type storedPod struct{ specs, record []byte }

// put stores a pod's specs and record. A pod with injected sidecars is committed immediately.
func (d *disk) put(in pod.Instance) {
	rec := in.Record
	d.putSpecs(in, encode(rec))
	d.commitHooks = append(d.commitHooks, commitHook{in.Pod.UID, func() { d.w.oracle.onCommit(in.Pod.UID, rec) }})
}

// updateSpecs replaces the specs of a stored pod.
func (d *disk) updateSpecs(in pod.Instance) {
	if old, ok := d.pods[string(in.Pod.UID)]; ok { // otherwise it has not been added yet
		d.putSpecs(in, old.record)
	}
}

func (d *disk) putSpecs(in pod.Instance, record []byte) {
	in.Record = pod.Record{}
	d.pods[string(in.Pod.UID)] = storedPod{specs: encode(in), record: record}
	decidedAt := d.w.now
	d.commitHooks = append(d.commitHooks, commitHook{run: func() { d.w.rollouts.onCommit(in, decidedAt) }})
	if len(in.Sidecars) > 0 {
		_ = d.commit()
	}
	d.scheduleCommit(commitDelay)
}

// putRecord stores a pod's record if it has changed.
func (d *disk) putRecord(uid types.UID, rec pod.Record) {
	text := encode(rec)
	if bytes.Equal(text, d.pods[string(uid)].record) {
		return
	}
	d.pods[string(uid)] = storedPod{specs: d.pods[string(uid)].specs, record: text}
	d.commitHooks = append(d.commitHooks, commitHook{uid, func() { d.w.oracle.onCommit(uid, rec) }})
	d.scheduleCommit(commitDelay)
}

func (d *disk) remove(uid types.UID) {
	delete(d.pods, string(uid))
	d.commitHooks = slices.DeleteFunc(d.commitHooks, func(c commitHook) bool { return c.uid == uid })
	d.scheduleCommit(commitDelay)
}

// scheduleCommit schedules a commit, unless one is pending.
func (d *disk) scheduleCommit(after time.Duration) {
	if d.commitScheduled {
		return
	}
	d.commitScheduled = true
	gen := d.w.agentGeneration
	d.w.after(after, func() {
		if gen != d.w.agentGeneration {
			return
		}
		d.commitScheduled = false
		if d.commit() != nil {
			d.scheduleCommit(storeRetry)
		}
	})
}

// sync commits after a short I/O latency.
func (d *disk) sync(done func(error)) {
	gen := d.w.agentGeneration
	d.syncs++
	d.w.after(d.w.between(0, 5*time.Millisecond), func() {
		if gen == d.w.agentGeneration {
			d.syncs--
			done(d.commit())
		}
	})
}

func (d *disk) commit() error {
	d.failing = d.full
	if d.full {
		return errDiskFull
	}
	d.durable = maps.Clone(d.pods)
	for _, c := range d.commitHooks {
		c.run()
	}
	d.commitHooks = nil
	return nil
}

// check returns an error if the disk is not writable.
func (d *disk) check() error {
	if d.full || d.failing {
		return errDiskFull
	}
	return nil
}

// crash discards uncommitted writes. A commit in flight may or may not complete.
func (d *disk) crash() {
	if d.syncs > 0 && d.w.chance(0.5) {
		_ = d.commit()
	}
	for _, uid := range sortedKeys(d.pods) {
		if _, kept := d.durable[uid]; !kept {
			d.w.oracle.recordLost(d.w.oracle.pod(types.UID(uid)))
			d.w.rollouts.onRecordLost(types.UID(uid))
		}
	}
	for _, uid := range sortedKeys(d.durable) {
		now, exists := d.pods[uid]
		if (!exists || now.decode().Record.Stop != nil) && d.durable[uid].decode().Record.Stop == nil {
			d.w.oracle.pod(types.UID(uid)).stopRequestLost = true
		}
	}
	d.pods = maps.Clone(d.durable)
	d.commitHooks, d.commitScheduled, d.syncs = nil, false, 0
}

// deleteStateFile deletes the state file.
func (d *disk) deleteStateFile() {
	d.pods, d.durable, d.entries, d.sidecarSets = map[string]storedPod{}, map[string]storedPod{}, map[string]map[string][]byte{}, nil
}

// SaveEntries implements executor.EntryStore. It persists and deletes controller state entries.
func (d *disk) SaveEntries(kind string, put map[string][]byte, drop []string) error {
	if kind == executor.WorkloadCollection {
		d.w.claim.onSave()
	}
	if d.full {
		return errDiskFull
	}
	if d.entries[kind] == nil {
		d.entries[kind] = map[string][]byte{}
	}
	maps.Copy(d.entries[kind], put)
	for _, key := range drop {
		delete(d.entries[kind], key)
	}
	if kind == executor.RevisionCollection {
		d.w.rollouts.maybeKillAgent()
	}
	if kind == executor.WorkloadCollection {
		d.w.claim.onSave()
	}
	return nil
}

func (d *disk) LoadEntries(kind string) (map[string][]byte, error) {
	return maps.Clone(d.entries[kind]), nil
}

func (d *disk) Meta(key string) ([]byte, error) { return d.entries["meta"][key], nil }

func (d *disk) PutMeta(key string, value []byte) error {
	return d.SaveEntries("meta", map[string][]byte{key: value}, nil)
}

// durableRecord returns the record that survives a crash.
func (d *disk) durableRecord(uid types.UID) (rec pod.Record) {
	if text := d.durable[string(uid)].record; text != nil {
		if err := json.Unmarshal(text, &rec); err != nil {
			panic(err)
		}
	}
	return rec
}

// all returns what a new agent reads.
func (d *disk) all() []pod.Instance {
	var list []pod.Instance
	for _, s := range d.pods {
		list = append(list, s.decode())
	}
	slices.SortFunc(list, func(a, b pod.Instance) int {
		if c := pod.CompareKeys(pod.KeyOf(a.Pod), pod.KeyOf(b.Pod)); c != 0 {
			return c
		}
		return compareUIDs(a.Pod.UID, b.Pod.UID)
	})
	return list
}

func encode(v any) []byte {
	text, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return text
}

func (s storedPod) decode() pod.Instance {
	var in pod.Instance
	if err := json.Unmarshal(s.specs, &in); err != nil {
		panic(err)
	}
	in.Record = pod.Record{}
	if err := json.Unmarshal(s.record, &in.Record); err != nil {
		panic(err)
	}
	return in
}
