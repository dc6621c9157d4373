package source

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/objects"
)

// withData returns a ConfigMap or Secret whose key and value have a total size.
func withData(kind, name string, size int) string {
	field := map[string]string{"ConfigMap": "data", "Secret": "stringData"}[kind]
	return fmt.Sprintf("---\n{apiVersion: v1, kind: %s, metadata: {name: %s}, %s: {k: %s}}\n", kind, name, field, strings.Repeat("x", size-1))
}

func TestDataLimitKeepsObjectsInForce(t *testing.T) {
	h := newLastGoodStore(objects.FileSource, nil)
	h.dataBytesMax = 100
	require.Empty(t, loadManifest(h, "/m", withData("ConfigMap", "m", 100)).Problems)
	require.Empty(t, loadManifest(h, "/m", withData("ConfigMap", "renamed", 100)).Problems, "the old name frees its share")

	s := loadManifest(h, "/a", withData("Secret", "a", 2))
	require.Equal(t, []string{"renamed"}, names(s.Objects))
	require.Equal(t, "!TooLarge", summary(s))
	require.Contains(t, s.Problems[0].Message, "/a: cannot accept Secret default/a: stringData: all ConfigMaps and Secrets together")
	require.Empty(t, h.origins["/a"].items, "rejected data occupies no memory")
	h.forget("/a")

	grown := loadManifest(h, "/m", withData("ConfigMap", "renamed", 101)+"---\n"+manifest("p", "i"))
	require.Equal(t, "!TooLarge(kept)", summary(grown))
	require.Equal(t, s.Objects, grown.Objects)

	h = storeAfterRestart(t, s)
	h.dataBytesMax = 50 // an earlier nodelet version stored more
	require.Empty(t, loadManifest(h, "/m", withData("ConfigMap", "renamed", 100)).Problems)
	h.replace("/moved", parse(objects.FileSource, "/moved", []byte(withData("ConfigMap", "renamed", 90))))
	h.forget("/m")
	s = h.buildSet()
	require.Empty(t, s.Problems)
	require.Equal(t, []string{"renamed"}, names(s.Objects))
	require.Equal(t, 90, h.dataBytes)
}

// scanAll scans until all files are settled, and returns the set.
func scanAll(t *testing.T, s *scanner) objects.Set {
	t.Helper()
	s.relist = true
	for range 1000 {
		settled, err := s.scan(time.Now())
		require.NoError(t, err)
		set := s.lastGood.buildSet()
		if settled {
			return set
		}
		time.Sleep(minScanInterval)
	}
	require.FailNow(t, "the files do not settle")
	return objects.Set{}
}

func TestRejectedDataIsAcceptedOnceItFits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScanner(t.TempDir(), nil)
		s.lastGood.dataBytesMax = 100
		var parsed atomic.Int32
		s.parse = func(source, origin string, data []byte) parsedManifest {
			parsed.Add(1)
			return parse(source, origin, data)
		}
		path := func(name string) string { return filepath.Join(s.path, name+".yaml") }
		add := func(names ...string) {
			for _, name := range names {
				write(t, path(name), withData("ConfigMap", name, 50))
			}
		}
		add("a", "b", "c", "d")
		require.Equal(t, []string{"a", "b"}, names(scanAll(t, s).Objects))
		require.Len(t, scanAll(t, s).Problems, 2)
		require.EqualValues(t, 4, parsed.Load(), "a rejected file is not parsed again before it fits")

		time.Sleep(deliveryWindow)
		require.NoError(t, os.Remove(path("a")))
		require.Equal(t, []string{"b", "c"}, names(scanAll(t, s).Objects))

		for _, name := range []string{"b", "c", "d"} { // one delivery replaces all files
			require.NoError(t, os.Remove(path(name)))
		}
		add("x", "z")
		set := scanAll(t, s)
		require.Equal(t, []string{"x", "z"}, names(set.Objects))
		require.Empty(t, set.Problems)
	})
}

func TestScanDoesNotAccumulateRejectedData(t *testing.T) {
	for _, parsing := range []time.Duration{0, 3 * parseWait} {
		synctest.Test(t, func(t *testing.T) {
			s := newScanner(t.TempDir(), nil)
			for i := range 30 {
				write(t, fmt.Sprintf("%s/%d.yaml", s.path, i), withData("ConfigMap", fmt.Sprint("c", i), 50))
			}
			s.lastGood.dataBytesMax = 0
			var mu sync.Mutex
			var live []weak.Pointer[corev1.ConfigMap]
			peak := 0
			s.parse = func(source, origin string, data []byte) parsedManifest {
				time.Sleep(parsing)
				content := parse(source, origin, data)
				runtime.GC()
				mu.Lock()
				defer mu.Unlock()
				live = slices.DeleteFunc(live, func(p weak.Pointer[corev1.ConfigMap]) bool { return p.Value() == nil })
				live = append(live, weak.Make(content.items[0].value.(*corev1.ConfigMap)))
				peak = max(peak, len(live))
				return content
			}
			require.Len(t, scanAll(t, s).Problems, 30)
			require.LessOrEqual(t, peak, 3*maxParsers)
		})
	}
}

func TestCheckData(t *testing.T) {
	megabyte := strings.Repeat("x", 1_000_000-1)
	var list []objects.Object
	for i := range 102 {
		list = append(list, &corev1.ConfigMap{Name: fmt.Sprint("c", i), Data: map[string]string{"k": megabyte}})
	}
	require.NoError(t, CheckData(nil, list[:100]))
	require.ErrorContains(t, CheckData(list[:100], list[:101]),
		"cannot accept ConfigMap c100: data: all ConfigMaps and Secrets together would have more than 100 MB")
	require.NoError(t, CheckData(list[:101], list[1:]), "a directory above the limit can still be changed")
}
