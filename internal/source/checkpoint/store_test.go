package checkpoint

import (
	"encoding/json"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/store"
)

func newDisk(t *testing.T) *store.Store {
	t.Helper()
	disk, err := store.Open(filepath.Join(t.TempDir(), "state.db"))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, disk.Close()) })
	return disk
}

// newObject returns an object named shop/web.
func newObject(kind, source string) objects.Object {
	o := apis.New(kind).(objects.Object)
	o.SetNamespace("shop")
	o.SetName("web")
	o.SetAnnotations(map[string]string{pod.SourceAnnotation: source, pod.OriginAnnotation: "/m/web.yaml"})
	return o
}

func TestNonWorkloadKindsSurviveRestartUntilRemoved(t *testing.T) {
	kinds := slices.DeleteFunc(apis.Kinds(), func(kind string) bool { return !objects.IsNonWorkload(apis.New(kind)) })
	require.GreaterOrEqual(t, len(kinds), 8)
	for _, kind := range kinds {
		t.Run(kind, func(t *testing.T) {
			disk, o := newDisk(t), newObject(kind, "file")
			_, changed := Open(disk, objects.NewCache()).Update(objects.Set{Source: "file", Objects: []objects.Object{o}}, true, nothingInUse)
			require.Equal(t, slices.Contains([]string{"ConfigMap", "Secret", "PersistentVolumeClaim", "PriorityClass"}, kind), len(changed.Objects) == 1)
			raw, err := json.Marshal(o)
			require.NoError(t, err)
			stored, err := disk.Objects(kind)
			require.NoError(t, err)
			require.Equal(t, []store.Object{{Kind: kind, Key: pod.KeyOf(o), Origin: "file", Raw: raw}}, stored)

			cache := objects.NewCache()
			restarted := Open(disk, cache)
			require.Equal(t, apis.DefaultObject(o), cache.Get(kind, pod.ObjectKey{NamespacedName: pod.KeyOf(o)}))
			require.Equal(t, []objects.Object{o}, restarted.LastGood(nil)["file"]["/m/web.yaml"])

			restarted.Update(objects.Set{Source: "file"}, true, nothingInUse)
			require.Empty(t, cache.List(kind))
			require.Empty(t, restarted.LastGood(nil))
		})
	}
}

// The state file must be the same whether a Store writes differences or compares every object.
func TestIncrementalSaveMatchesFullSave(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	disk, reference := newDisk(t), newDisk(t)
	s, kinds := Open(disk, objects.NewCache()), []string{apis.KindConfigMap, apis.KindService}
	sources, current := []string{"file", "file", "http", pod.ClusterSource}, map[string]map[int]objects.Object{}
	for step := range 300 {
		source, n := sources[random.IntN(len(sources))], random.IntN(6)
		if current[source] == nil {
			current[source] = map[int]objects.Object{}
		}
		delete(current[source], n)
		if random.IntN(3) > 0 {
			o := newObject(kinds[n%2], source)
			o.SetName(strconv.Itoa(n / 2))
			o.SetLabels(map[string]string{"version": strconv.Itoa(random.IntN(2))})
			current[source][n] = o
		}
		set := objects.Set{Source: source, Objects: slices.Collect(maps.Values(current[source]))}
		s.Update(set, true, nothingInUse)
		Open(reference, objects.NewCache()).Update(set, true, nothingInUse)
		for _, kind := range kinds {
			want, err := reference.Objects(storageKind(kind, source))
			require.NoError(t, err)
			got, err := disk.Objects(storageKind(kind, source))
			require.NoError(t, err)
			require.Equal(t, want, got, "step %d", step)
		}
	}
}

func TestClusterObjectStaysOnlyWhileUnread(t *testing.T) {
	s := Open(newDisk(t), objects.NewCache())
	configMap, secret := newObject("ConfigMap", pod.ClusterSource), newObject("Secret", pod.ClusterSource)
	all := []objects.Object{configMap, secret, newObject("Service", pod.ClusterSource)}
	s.Update(objects.Set{Source: "file", Objects: []objects.Object{newObject("Secret", "file")}}, false, nothingInUse)
	s.Update(objects.Set{Source: pod.ClusterSource, Objects: all}, true, nothingInUse)

	set := objects.Set{Source: pod.ClusterSource, Objects: all[:1], IncompleteOrigins: []string{"shop/web"}}
	set.Unread = map[objects.Ref]bool{objects.RefOf(secret): true}
	kept, changed := s.Update(set, true, nothingInUse)
	require.Empty(t, changed.Objects)
	require.Equal(t, all[:2], kept.Objects)

	set.Objects = nil
	kept, changed = s.Update(set, true, nothingInUse)
	require.Equal(t, []objects.Ref{objects.RefOf(configMap)}, changed.Objects)
	require.Equal(t, []objects.Object{secret}, kept.Objects)

	_, changed = s.Update(objects.Set{Source: pod.ClusterSource}, true, nothingInUse)
	require.Equal(t, []objects.Ref{objects.RefOf(secret)}, changed.Objects)
}

func TestPlaceholderStandsForItsSecret(t *testing.T) {
	disk, secret := newDisk(t), newObject("Secret", pod.ClusterSource)
	open := func() *Store {
		s := Open(disk, objects.NewCache())
		s.RedactSecrets = true
		return s
	}
	open().Update(objects.Set{Source: pod.ClusterSource, Objects: []objects.Object{secret}}, true, nothingInUse)

	s := open()
	kept, _ := s.Update(objects.Set{Source: pod.ClusterSource, Unread: map[objects.Ref]bool{objects.RefOf(secret): true}}, true, nothingInUse)
	require.Len(t, kept.Objects, 1)
	require.Equal(t, pod.UncachedSecretPrefix+"web", kept.Objects[0].GetName())

	_, changed := s.Update(objects.Set{Source: pod.ClusterSource}, true, nothingInUse)
	require.Equal(t, []objects.Ref{objects.RefOf(secret)}, changed.Objects, "the pods of the deleted Secret refresh their volumes")
}

func TestObjectThatWasDeletedWhileTheAgentWasDownIsAChange(t *testing.T) {
	disk, configMap := newDisk(t), newObject("ConfigMap", "file")
	Open(disk, objects.NewCache()).Update(objects.Set{Source: "file", Objects: []objects.Object{configMap}}, true, nothingInUse)
	_, changed := Open(disk, objects.NewCache()).Update(objects.Set{Source: "file"}, true, nothingInUse)
	require.Equal(t, []objects.Ref{objects.RefOf(configMap)}, changed.Objects)
}

func nothingInUse() objects.InUse { return objects.InUse{} }

func TestSecretThatMovesToAnotherSourceIsStoredAndNotRetired(t *testing.T) {
	disk, old, moved := newDisk(t), newObject("Secret", "file"), newObject("Secret", "http")
	inUse := func() objects.InUse {
		return objects.InUse{Objects: map[objects.Ref][]objects.Referrer{objects.RefOf(old): {{Superseded: true}}}}
	}
	s := Open(disk, objects.NewCache())
	s.Update(objects.Set{Source: "file", Objects: []objects.Object{old}}, true, inUse)
	s.Update(objects.Set{Source: "http", Objects: []objects.Object{moved}}, true, inUse)
	s.Update(objects.Set{Source: "file"}, true, inUse)
	require.Empty(t, s.retired, "the old value would return if the new source removed the Secret")
	stored := Open(disk, objects.NewCache()).LastGood(nil)
	require.Empty(t, stored["file"])
	require.Len(t, stored["http"], 1)
}
