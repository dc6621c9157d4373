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

// How long the store lets writes gather that nobody waits for, and when it tries again.
const (
	diskPatience = 3 * time.Second
	storeRetry   = 5 * time.Second
)

// disk is the durable store: instances as JSON, so whatever is cache is lost with the
// agent. What it was given lately a crash takes back.
type disk struct {
	w         *world
	full      bool
	failing   bool                         // the newest commit failed
	instances map[string]stored            // as the agent has them
	kept      map[string]stored            // as they are on the disk
	notes     map[string]map[string][]byte // by kind and key; committed at once
	sets      []*kruise.SidecarSet
	lately    []committed // what the next commit brings to the disk
	due       bool
	syncs     int // commits that are under way
}

// committed is told when something is on the disk. It is of a record where uid is set.
type committed struct {
	uid  types.UID
	tell func()
}

// stored is one instance: its specs and its record, written apart.
type stored struct{ specs, record []byte }

// put stores a whole instance. What it has of SidecarSets is on the disk at once.
func (d *disk) put(in pod.Instance) {
	rec := in.Record
	d.putSpecs(in, encode(rec))
	d.lately = append(d.lately, committed{in.Pod.UID, func() { d.w.truth.durable(in.Pod.UID, rec) }})
}

// putPod replaces the specs of an instance.
func (d *disk) putPod(in pod.Instance) {
	if old, ok := d.instances[string(in.Pod.UID)]; ok { // else it is on its way
		d.putSpecs(in, old.record)
	}
}

func (d *disk) putSpecs(in pod.Instance, record []byte) {
	in.Record = pod.Record{}
	d.instances[string(in.Pod.UID)] = stored{specs: encode(in), record: record}
	d.lately = append(d.lately, committed{tell: func() { d.w.rollouts.committed(in) }})
	if len(in.Sidecars) > 0 {
		_ = d.commit()
	}
	d.soon(diskPatience)
}

// putRecord stores the record of an instance, unless it is stored already.
func (d *disk) putRecord(uid types.UID, rec pod.Record) {
	text := encode(rec)
	if bytes.Equal(text, d.instances[string(uid)].record) {
		return
	}
	d.instances[string(uid)] = stored{specs: d.instances[string(uid)].specs, record: text}
	d.lately = append(d.lately, committed{uid, func() { d.w.truth.durable(uid, rec) }})
	d.soon(diskPatience)
}

func (d *disk) remove(uid types.UID) {
	delete(d.instances, string(uid))
	d.lately = slices.DeleteFunc(d.lately, func(c committed) bool { return c.uid == uid })
	d.soon(diskPatience)
}

// soon commits after a while.
func (d *disk) soon(after time.Duration) {
	if d.due {
		return
	}
	d.due = true
	gen := d.w.gen
	d.w.after(after, func() {
		if gen != d.w.gen {
			return
		}
		if d.due = false; d.commit() != nil {
			d.soon(storeRetry)
		}
	})
}

// sync commits at once, which takes its time.
func (d *disk) sync(done func(error)) {
	gen := d.w.gen
	d.syncs++
	d.w.after(d.w.between(0, 5*time.Millisecond), func() {
		if gen == d.w.gen {
			d.syncs--
			done(d.commit())
		}
	})
}

func (d *disk) commit() error {
	if d.failing = d.full; d.full {
		return errDiskFull
	}
	d.kept = maps.Clone(d.instances)
	for _, c := range d.lately {
		c.tell()
	}
	d.lately = nil
	return nil
}

// check returns why the disk takes nothing, nil when it does.
func (d *disk) check() error {
	if d.full || d.failing {
		return errDiskFull
	}
	return nil
}

// crash takes back what is not on the disk. A commit that is under way when the agent dies
// may or may not have come to its end.
func (d *disk) crash() {
	if d.syncs > 0 && d.w.chance(0.5) {
		_ = d.commit()
	}
	for _, uid := range sortedKeys(d.instances) {
		if _, kept := d.kept[uid]; !kept {
			d.w.truth.lost(d.w.truth.of(types.UID(uid)))
			d.w.rollouts.lost(types.UID(uid))
		}
	}
	for _, uid := range sortedKeys(d.kept) {
		now, there := d.instances[uid]
		if (!there || now.decode().Record.Stop != nil) && d.kept[uid].decode().Record.Stop == nil {
			d.w.truth.of(types.UID(uid)).back = true
		}
	}
	d.instances = maps.Clone(d.kept)
	d.lately, d.due, d.syncs = nil, false, 0
}

// lose loses the file.
func (d *disk) lose() {
	d.instances, d.kept, d.notes, d.sets = map[string]stored{}, map[string]stored{}, map[string]map[string][]byte{}, nil
}

// SaveNotes implements executor.NoteStore.
func (d *disk) SaveNotes(kind string, put map[string][]byte, drop []string) error {
	if d.full {
		return errDiskFull
	}
	if d.notes[kind] == nil {
		d.notes[kind] = map[string][]byte{}
	}
	maps.Copy(d.notes[kind], put)
	for _, key := range drop {
		delete(d.notes[kind], key)
	}
	if kind == executor.NoteRevision {
		d.w.rollouts.dies()
	}
	return nil
}

func (d *disk) LoadNotes(kind string) (map[string][]byte, error) {
	return maps.Clone(d.notes[kind]), nil
}

func (d *disk) Meta(key string) ([]byte, error) { return d.notes["meta"][key], nil }

func (d *disk) PutMeta(key string, value []byte) error {
	return d.SaveNotes("meta", map[string][]byte{key: value}, nil)
}

// keptRecord returns the record that survives a crash.
func (d *disk) keptRecord(uid types.UID) (rec pod.Record) {
	if text := d.kept[string(uid)].record; text != nil {
		if err := json.Unmarshal(text, &rec); err != nil {
			panic(err)
		}
	}
	return rec
}

// all returns what a new agent reads.
func (d *disk) all() []pod.Instance {
	var list []pod.Instance
	for _, s := range d.instances {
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

func (s stored) decode() pod.Instance {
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
