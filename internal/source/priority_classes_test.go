package source

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	schedulingv1 "k8s.io/api/scheduling/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// waitForClasses waits for a set with these PriorityClasses, by name and value.
func waitForClasses(t *testing.T, out <-chan objects.Set, want string) objects.Set {
	t.Helper()
	for {
		s := <-out
		var got []string
		for _, c := range objects.OfType[*schedulingv1.PriorityClass](s.Objects) {
			got = append(got, fmt.Sprintf("%s=%d", c.Name, c.Value))
		}
		if strings.Join(got, " ") == want {
			return s
		}
	}
}

// TestPriorityClassesOfFiles covers last good versions, also across a restart, and duplicate names.
func TestPriorityClassesOfFiles(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "classes.yaml")
	class := func(name, value string) string {
		return "apiVersion: scheduling.k8s.io/v1\nkind: PriorityClass\nmetadata: {name: " + name + ", namespace: x}\nvalue: " + value + "\n---\n"
	}
	write(t, file, class("gold", "1000")+class("silver", "500"))
	out := start(t, &File{Path: dir})
	s := waitForClasses(t, out, "gold=1000 silver=500")
	require.Empty(t, objects.OfType[*schedulingv1.PriorityClass](s.Objects)[0].Namespace)
	require.Equal(t, file, objects.OfType[*schedulingv1.PriorityClass](s.Objects)[0].Annotations[pod.OriginAnnotation])

	write(t, file, class("gold", "2000000000")+class("silver", "501"))
	s = waitForClasses(t, out, "gold=1000 silver=500")
	require.Equal(t, file+": cannot accept PriorityClass gold at line 4: value: Forbidden: maximum allowed value of a user defined priority is 1000000000; the last good version stays in force for the whole manifest, including PriorityClass silver", s.Problems[0].Message)
	require.Equal(t, types.NamespacedName{Name: "gold"}, s.Problems[0].Object)

	again := start(t, &File{Path: dir, LastGood: map[string][]objects.Object{file: {objects.OfType[*schedulingv1.PriorityClass](s.Objects)[0], objects.OfType[*schedulingv1.PriorityClass](s.Objects)[1]}}})
	waitForClasses(t, again, "gold=1000 silver=500")

	write(t, filepath.Join(dir, "a.yaml"), class("silver", "7"))
	s = waitForUpdate(t, out, "!Duplicate !Invalid(kept)")
	require.Equal(t, int32(500), objects.OfType[*schedulingv1.PriorityClass](s.Objects)[1].Value)
	require.NoError(t, os.Remove(file))
	waitForClasses(t, out, "silver=7")
}
