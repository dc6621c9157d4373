package store

import (
	"bufio"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"
	"go.uber.org/goleak"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

// childEnv makes the test binary a writer that is killed by its parent.
const childEnv = "NODELET_STORE_CHILD"

func TestMain(m *testing.M) {
	if path := os.Getenv(childEnv); path != "" {
		child(path)
	}
	goleak.VerifyTestMain(m)
}

func instance(uid string) pod.Instance {
	user := &corev1.Pod{
		Name: "p-" + uid, Namespace: "default",
		Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "c", Image: "busybox"}}},
	}
	effective := user.DeepCopy()
	effective.UID = types.UID(uid)
	effective.Spec.RestartPolicy = corev1.RestartPolicyAlways
	return pod.Instance{Submitted: user, Pod: effective, Record: record(1)}
}

func record(attempts uint32) pod.Record {
	return pod.Record{
		Phase:      pod.PhaseTerminating,
		Started:    pod.Timestamp{Wall: time.Unix(1000, 0).UTC(), Boot: time.Minute, BootID: "b"},
		Containers: map[string]pod.ContainerRecord{"c": {Attempts: attempts}},
		Stop:       &pod.Stop{GraceSeconds: 3, Delete: true},
	}
}

func open(t *testing.T, path string) *Store {
	t.Helper()
	s, err := Open(path)
	require.NoError(t, err)
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func reopen(t *testing.T, s *Store) *Store {
	t.Helper()
	require.NoError(t, s.Close())
	again, err := Open(s.path)
	require.NoError(t, err)
	return again
}

func TestInstances(t *testing.T) {
	path := filepath.Join(t.TempDir(), "root", "state.db")
	s, err := Open(path)
	require.NoError(t, err)
	require.NoError(t, s.Put(instance("b")))
	require.NoError(t, s.Put(instance("a")))
	require.NoError(t, s.Put(instance("c")))
	require.NoError(t, s.PutRecord("a", record(7)))
	require.NoError(t, s.Delete("c"))
	require.NoError(t, s.Delete("c"), "deleting is idempotent")
	require.ErrorContains(t, s.Put(pod.Instance{Pod: &corev1.Pod{}}), "without UID")

	s = reopen(t, s)
	defer func() { require.NoError(t, s.Close()) }()
	all, err := s.All()
	require.NoError(t, err)
	want := instance("a")
	want.Record = record(7)
	require.Equal(t, []pod.Instance{want, instance("b")}, all)

	for name, mode := range map[string]fs.FileMode{path: 0o600, filepath.Dir(path): fs.ModeDir | 0o700} {
		info, err := os.Stat(name)
		require.NoError(t, err)
		require.Equal(t, mode, info.Mode())
	}
}

func TestObjects(t *testing.T) {
	s := open(t, filepath.Join(t.TempDir(), "state.db"))
	require.NoError(t, s.ReplaceObjects("ConfigMap", "/a.yaml", map[string][]byte{"n/b": []byte("{}"), "n/a": []byte("{1}")}))
	require.NoError(t, s.ReplaceObjects("SidecarSet", "/s.yaml", map[string][]byte{"/wide": []byte("s")}))
	got, err := s.Objects("ConfigMap")
	require.NoError(t, err)
	require.Equal(t, []Object{
		{Kind: "ConfigMap", Key: types.NamespacedName{Namespace: "n", Name: "a"}, Origin: "/a.yaml", Raw: []byte("{1}")},
		{Kind: "ConfigMap", Key: types.NamespacedName{Namespace: "n", Name: "b"}, Origin: "/a.yaml", Raw: []byte("{}")},
	}, got)
	clusterScoped, err := s.Objects("SidecarSet")
	require.NoError(t, err)
	require.Equal(t, types.NamespacedName{Name: "wide"}, clusterScoped[0].Key)
	none, err := s.Objects("Secret")
	require.NoError(t, err)
	require.Empty(t, none)
}

// Entries hold controller state. A key can be any non-empty string.
func TestEntries(t *testing.T) {
	s := open(t, filepath.Join(t.TempDir(), "state.db"))
	entries := map[string][]byte{"busybox": []byte("1"), "example.com/a/b:1": []byte("2")}
	require.NoError(t, s.SaveEntries("Mark", entries, nil))
	s = reopen(t, s)
	defer func() { require.NoError(t, s.Close()) }()
	found, err := s.LoadEntries("Mark")
	require.NoError(t, err)
	require.Equal(t, entries, found)
	require.NoError(t, s.SaveEntries("Mark", map[string][]byte{"c": []byte("3")}, []string{"busybox", "example.com/a/b:1"}))
	found, err = s.LoadEntries("Mark")
	require.NoError(t, err)
	require.Equal(t, map[string][]byte{"c": []byte("3")}, found)
	require.ErrorContains(t, s.SaveEntries("Mark", map[string][]byte{"": nil}, nil), `invalid key ""`)
}

// Replacing one source's objects leaves those of other sources.
func TestReplaceObjects(t *testing.T) {
	s := open(t, filepath.Join(t.TempDir(), "state.db"))
	require.NoError(t, s.ReplaceObjects("Secret", "file", map[string][]byte{"n/a": []byte("1"), "n/b": []byte("1")}))
	require.NoError(t, s.ReplaceObjects("Secret", "http", map[string][]byte{"n/c": []byte("1")}))
	require.NoError(t, s.ReplaceObjects("Secret", "file", map[string][]byte{"n/b": []byte("2")}))
	got, err := s.Objects("Secret")
	require.NoError(t, err)
	require.Equal(t, []Object{
		{Kind: "Secret", Key: types.NamespacedName{Namespace: "n", Name: "b"}, Origin: "file", Raw: []byte("2")},
		{Kind: "Secret", Key: types.NamespacedName{Namespace: "n", Name: "c"}, Origin: "http", Raw: []byte("1")},
	}, got)
}

// PutSpecs does not overwrite the pod worker's record.
func TestPutSpecs(t *testing.T) {
	s := open(t, filepath.Join(t.TempDir(), "state.db"))
	i := instance("a")
	require.NoError(t, s.Put(i))
	require.NoError(t, s.PutRecord("a", record(9)))
	i.Submitted.Labels, i.Sidecars = map[string]string{"x": "y"}, pod.Sidecars{"mesh": {Base: pod.SidecarRevision{Name: "mesh-1"}, Revision: pod.SidecarRevision{Name: "mesh-2"}}}
	require.NoError(t, s.PutSpecs(i))
	i.Record = record(9)
	all, err := s.All()
	require.NoError(t, err)
	require.Equal(t, []pod.Instance{i}, all)
}

func TestMeta(t *testing.T) {
	s := open(t, filepath.Join(t.TempDir(), "state.db"))
	require.NoError(t, s.PutMeta("format", []byte("mine")), "caller keys do not collide with internal keys")
	v, err := s.Meta("format")
	require.NoError(t, err)
	require.Equal(t, "mine", string(v))
	require.NoError(t, s.PutMeta("format", nil))
	v, err = s.Meta("format")
	require.NoError(t, err)
	require.Nil(t, v)
	require.NoError(t, reopen(t, s).Close())
}

func TestClosed(t *testing.T) {
	s, err := Open(filepath.Join(t.TempDir(), "state.db"))
	require.NoError(t, err)
	require.NoError(t, s.Close())
	require.ErrorIs(t, s.Put(instance("a")), ErrClosed)
}

func TestLocked(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state.db")
	open(t, path)
	_, err := Open(path)
	var locked *LockedError
	require.ErrorAs(t, err, &locked)
	require.Equal(t, fmt.Sprintf("cannot use %s: another instance (pid %d) holds %s", path, os.Getpid(), lockFile(path)), err.Error())
}

// Another program has locked the database itself.
func TestLockedByOther(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state.db")
	s, err := Open(path)
	require.NoError(t, err)
	require.NoError(t, s.Close())
	db, err := bbolt.Open(path, 0o600, nil)
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	_, err = Open(path)
	var locked *LockedError
	require.ErrorAs(t, err, &locked)
	require.Zero(t, locked.PID)
}

func TestNewerFormat(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state.db")
	s, err := Open(path)
	require.NoError(t, err)
	require.NoError(t, s.Close())
	db, err := bbolt.Open(path, 0o600, nil)
	require.NoError(t, err)
	require.NoError(t, db.Update(func(tx *bbolt.Tx) error {
		return tx.Bucket([]byte(bucketMeta)).Put([]byte(keyFormat), []byte("7"))
	}))
	require.NoError(t, db.Close())
	before, err := os.ReadFile(path)
	require.NoError(t, err)
	info, err := os.Stat(path)
	require.NoError(t, err)

	_, salvage, err := OpenOrSalvage(path, time.Now())
	var newer *NewerFormatError
	require.ErrorAs(t, err, &newer)
	require.Nil(t, salvage)
	require.Equal(t, "cannot use "+path+": state format 7 is newer than supported 2; pods were not touched", newer.Error())
	after, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, before, after)
	again, err := os.Stat(path)
	require.NoError(t, err)
	require.Equal(t, info.ModTime(), again.ModTime())
}

func TestForeignDatabase(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state.db")
	db, err := bbolt.Open(path, 0o600, nil)
	require.NoError(t, err)
	require.NoError(t, db.Update(func(tx *bbolt.Tx) error {
		_, err := tx.CreateBucket([]byte("theirs"))
		return err
	}))
	require.NoError(t, db.Close())
	_, err = Open(path)
	require.ErrorContains(t, err, "another program")
}

// An undecodable value does not hide the others.
func TestBadValue(t *testing.T) {
	s := open(t, filepath.Join(t.TempDir(), "state.db"))
	require.NoError(t, s.Put(instance("a")))
	require.NoError(t, s.put(map[location][]byte{instanceAt("bad"): []byte("{")}))
	all, err := s.All()
	require.ErrorContains(t, err, "cannot read instance bad")
	require.Len(t, all, 1)
}

// commits counts the commits of a store.
func commits(s *Store) *atomic.Int64 {
	var n atomic.Int64
	s.Observe(func(time.Duration, error) { n.Add(1) })
	return &n
}

// Concurrent writers share commits.
func TestGroupCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, filepath.Join(t.TempDir(), "state.db"))
		var n atomic.Int64
		s.Observe(func(time.Duration, error) { n.Add(1); time.Sleep(time.Second) })
		began := time.Now()
		var all sync.WaitGroup
		for i := range 50 {
			all.Go(func() {
				time.Sleep(time.Duration(i) * time.Millisecond)
				require.NoError(t, s.Put(instance(strconv.Itoa(i))))
			})
		}
		all.Wait()
		require.EqualValues(t, 2, n.Load())
		require.Equal(t, 2*time.Second, time.Since(began))
		require.NoError(t, s.Close())
	})
}

// TestAsync checks that asynchronous writes are visible at once, and are committed with the next synchronous write,
// after a delay, or on Close.
func TestAsync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "state.db")
		s, err := Open(path)
		require.NoError(t, err)
		n := commits(s)
		async := s.Async()
		onDisk := func() (found []string) { // the disk, as a crash would leave it
			image, err := os.ReadFile(path)
			require.NoError(t, err)
			copied := filepath.Join(t.TempDir(), "state.db")
			require.NoError(t, os.WriteFile(copied, image, 0o600))
			recovered, err := Open(copied)
			require.NoError(t, err)
			all, err := recovered.All()
			require.NoError(t, errors.Join(err, recovered.Close()))
			for _, i := range all {
				found = append(found, fmt.Sprint(i.UID(), " ", i.Record.Container("c").Attempts))
			}
			return found
		}

		require.NoError(t, async.Put(instance("a")))
		require.NoError(t, async.PutRecord("a", record(2)))
		require.NoError(t, async.PutMeta("m", []byte("v")))
		require.Empty(t, onDisk())
		all, err := async.All()
		require.NoError(t, err)
		require.EqualValues(t, 2, all[0].Record.Container("c").Attempts)
		v, err := s.Meta("m")
		require.NoError(t, err)
		require.Equal(t, "v", string(v))
		time.Sleep(flushDelay)
		synctest.Wait()
		require.Equal(t, []string{"a 2"}, onDisk())
		require.EqualValues(t, 1, n.Load())

		require.NoError(t, async.Put(instance("b")))
		require.NoError(t, s.Put(instance("c")))
		require.Equal(t, []string{"a 2", "b 1", "c 1"}, onDisk(), "pending writes join the synchronous commit")
		require.NoError(t, s.Sync("b"))
		require.EqualValues(t, 2, n.Load(), "nothing is left to write")

		require.NoError(t, async.Delete("a"))
		all, err = s.All()
		require.NoError(t, err)
		require.Len(t, all, 2)
		require.NoError(t, s.Sync("a"))
		require.Equal(t, []string{"b 1", "c 1"}, onDisk())
		require.EqualValues(t, 3, n.Load())

		time.Sleep(time.Hour)
		require.EqualValues(t, 3, n.Load(), "an idle store writes nothing")
		require.NoError(t, async.Put(instance("d")))
		require.NoError(t, s.Close())
		require.Equal(t, []string{"b 1", "c 1", "d 1"}, onDisk())
	})
}

// child writes in a loop and prints the acknowledged writes.
func child(path string) {
	s, err := Open(path)
	if err != nil {
		fmt.Println("error", err)
		os.Exit(1)
	}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for w := range 8 {
		wg.Go(func() {
			for i := uint32(1); ; i++ {
				uid := fmt.Sprintf("%d-%d-%d", os.Getpid(), w, i) // a later child must not overwrite an acknowledged record
				if s.Put(instance(uid)) != nil || s.PutRecord(types.UID(uid), record(i)) != nil {
					return
				}
				mu.Lock()
				fmt.Println("acked", uid, i)
				mu.Unlock()
			}
		})
	}
	wg.Wait()
}

// Acknowledged writes survive SIGKILL.
func TestKill(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state.db")
	acked := map[string]uint32{}
	for round := range 3 {
		cmd := exec.CommandContext(t.Context(), os.Args[0])
		cmd.Env = append(os.Environ(), childEnv+"="+path)
		stdout, err := cmd.StdoutPipe()
		require.NoError(t, err)
		require.NoError(t, cmd.Start())
		lines := bufio.NewScanner(stdout)
		for n := 0; lines.Scan(); n++ {
			var uid string
			var attempts uint32
			_, err := fmt.Sscanf(lines.Text(), "acked %s %d", &uid, &attempts)
			if err != nil {
				continue // the last line may be truncated
			}
			acked[uid] = attempts
			if n == 50+17*round {
				require.NoError(t, cmd.Process.Kill())
			}
		}
		var exit *exec.ExitError
		require.ErrorAs(t, cmd.Wait(), &exit)
	}
	require.Greater(t, len(acked), 50)
	s := open(t, path)
	all, err := s.All()
	require.NoError(t, err)
	found := map[string]uint32{}
	for _, i := range all {
		found[string(i.UID())] = i.Record.Container("c").Attempts
	}
	for uid, attempts := range acked {
		require.Equal(t, attempts, found[uid], uid)
	}
}

// A file of format 1 stays readable for ever.
func TestFormat1(t *testing.T) {
	fixture := filepath.Join("testdata", "format1.db")
	data, err := os.ReadFile(fixture)
	require.NoError(t, err)
	path := filepath.Join(t.TempDir(), "state.db")
	require.NoError(t, os.WriteFile(path, data, 0o600))
	s := open(t, path)
	all, err := s.All()
	require.NoError(t, err)
	require.Len(t, all, 1)
	i := all[0]
	require.Equal(t, types.UID("0b0c7f3e-format-1"), i.UID())
	require.Equal(t, "busybox", i.Submitted.Spec.Containers[0].Image)
	require.Equal(t, corev1.RestartPolicyAlways, i.Pod.Spec.RestartPolicy)
	require.Equal(t, pod.PhaseTerminating, i.Record.Phase)
	require.Equal(t, time.Minute, i.Record.Started.Boot)
	require.Equal(t, int64(3), i.Record.Stop.GraceSeconds)
	c := i.Record.Container("c")
	require.Equal(t, uint32(4), c.Attempts)
	require.Equal(t, "OOMKilled", c.Exit.Reason)
	objects, err := s.Objects("ConfigMap")
	require.NoError(t, err)
	require.True(t, strings.HasPrefix(string(objects[0].Raw), `{"data"`))
	node, err := s.Meta("node")
	require.NoError(t, err)
	require.Equal(t, "n1", string(node))
}

func TestErrorsUnwrap(t *testing.T) {
	cause := errors.New("x")
	require.ErrorIs(t, &CorruptError{Err: cause}, cause)
	require.ErrorIs(t, wrapWriteError("p", cause), cause)
	require.NoError(t, wrapWriteError("p", nil))
}

// TestRandomKey checks that a key is stable and unique to its store.
func TestRandomKey(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state.db")
	key := func(path, name string) []byte {
		s, err := Open(path)
		require.NoError(t, err)
		defer func() { require.NoError(t, s.Close()) }()
		k, err := s.RandomKey(name)
		require.NoError(t, err)
		require.Len(t, k, 32)
		return k
	}
	first := key(path, "a")
	require.Equal(t, first, key(path, "a"))
	require.NotEqual(t, first, key(path, "b"))
	require.NotEqual(t, first, key(filepath.Join(t.TempDir(), "state.db"), "a"))
}
