package apis

import (
	"encoding/binary"
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// allocatedBytes returns how much memory a function allocates.
func allocatedBytes(run func()) int {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	run()
	runtime.ReadMemStats(&after)
	return int(after.TotalAlloc - before.TotalAlloc)
}

const (
	bigPod     = "apiVersion: v1\nkind: Pod\nmetadata: {name: big, namespace: ns}\n"
	smallItem  = "- {apiVersion: v1, kind: ConfigMap, metadata: {name: c}}\n"
	listHeader = "apiVersion: v1\nkind: List\nitems:\n"
)

func TestLimitsApplyBeforeTheTreeIsBuilt(t *testing.T) {
	many := func(text string) string { return strings.Repeat(text, objectNodesMax+1) }
	values := "[" + many("0,") + "0]"
	jsonPod := `{"spec":` + values + `,"apiVersion":"v1","kind":"Pod","metadata":{"name":"big","namespace":"ns"}}`
	const tooLarge, tooMany = ": the object is larger than 3 MiB", "cannot decode the file: it has more than 20000 documents"
	for name, c := range map[string]struct{ text, want string }{
		"block style":      {"# c\n" + bigPod + "spec:\n" + many("- 0\n"), "Pod ns/big at line 2" + tooLarge},
		"flow style":       {bigPod + "spec: " + values, "Pod ns/big at line 1" + tooLarge},
		"JSON":             {jsonPod, "Pod ns/big at line 1" + tooLarge},
		"UTF-16":           {string(utf16Of(jsonPod, binary.LittleEndian)), "Pod ns/big at line 1" + tooLarge},
		"carriage returns": {strings.ReplaceAll(bigPod+"# c\n"+many("a:\n"), "\n", "\r"), "Pod ns/big at line 1" + tooLarge},
		"aliases":          {bigPod + "a: &a x\nb:\n" + many("- *a\n"), "Pod ns/big at line 1" + tooLarge},
		"in a key":         {bigPod + "? " + values, "Pod ns/big at line 1" + tooLarge},
		"truncated":        {bigPod + "spec: [" + many("0,"), "Pod ns/big at line 1" + tooLarge},
		"data":             {"route:\n" + many("- 0\n"), "object 1 of the file at line 1" + tooLarge},
		"data with items":  {"items:\n" + many("- 0\n"), "object 1 of the file at line 1" + tooLarge},
		"array":            {values, "object 1 of the file at line 1" + tooLarge},

		"item":              {listHeader + smallItem + "- " + jsonPod, "Pod ns/big at line 5" + tooLarge},
		"item in JSON":      {`{"items":[` + jsonPod + `],"kind":"List"}`, "Pod ns/big at line 1" + tooLarge},
		"item of an item":   {listHeader + "- {kind: List, items: [" + jsonPod + "]}", "Pod ns/big at line 4" + tooLarge},
		"object with items": {bigPod + "items:\n" + many("- {kind: List}\n"), "Pod ns/big at line 1" + tooLarge},
		"List inside":       {bigPod + "spec:\n  kind: List\n  items: " + values, "Pod ns/big at line 1" + tooLarge},
		"List in a text":    {"a: |\n  kind: List\n" + bigPod + "items: " + values, "Pod ns/big at line 1" + tooLarge},
		"field of a List":   {listHeader + smallItem + "metadata: " + values, "List 1 of the file at line 1" + tooLarge},
		"items in a map":    {listHeader + "  a: " + values, "List 1 of the file at line 1" + tooLarge},

		"documents":        {many("---\na: b\n"), tooMany},
		"JSON documents":   {many("{}\n"), tooMany},
		"empty documents":  {many("---\n"), tooMany},
		"comments":         {many("---\n# c\n"), tooMany},
		"documents in one": {many("---\ra: b\r"), tooMany},
		"items":            {listHeader + many("- {}\n"), tooMany},
		"items of Lists":   {strings.Repeat("---\n"+listHeader+strings.Repeat(smallItem, documentsMax/2), 3), tooMany},
	} {
		t.Run(name, func(t *testing.T) {
			var got string
			var err error
			data := []byte(c.text)
			const treeBytesMin = 150 * objectNodesMax
			require.Less(t, allocatedBytes(func() { got = summarize(data) }), treeBytesMin)
			require.Contains(t, got, c.want)
			require.Equal(t, 1, strings.Count(got, "cannot decode"), got)
			require.Less(t, allocatedBytes(func() { _, err = RawDocuments(data) }), treeBytesMin)
			if err != nil { // an object that can be identified is returned
				require.ErrorContains(t, err, c.want)
			}
		})
	}
}

func TestTextWithinTheLimitsIsAccepted(t *testing.T) {
	const configMap = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: c}\n"
	dense := strings.Repeat("[0, 0, {a: b}], ", objectNodesMax/4)
	pod := "{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {containers: [{args: [" + strings.Repeat("a,", objectNodesMax*9/10) + "]}]}}"
	for name, c := range map[string]struct {
		text    string
		objects int
	}{
		"comments":       {configMap + strings.Repeat("# "+dense+"\n", 5), 1},
		"white space":    {configMap + strings.Repeat(" \n", 2<<20), 1},
		"block scalar":   {configMap + "data:\n  a: |\n" + strings.Repeat("    - a: b\n", objectNodesMax), 1},
		"quoted scalars": {configMap + "data:\n  a: '" + dense + "'\n  b: \"" + dense + `"`, 1},
		"plain scalar":   {configMap + "data:\n  a: x" + strings.Repeat("\n    - [a,b]", objectNodesMax), 1},
		"List":           {"items:\n- " + pod + "\n- " + pod + "\nkind: 'PodList'\n", 2},
		"documents":      {strings.Repeat(configMap+"---\n", documentsMax), documentsMax},
		"items":          {listHeader + strings.Repeat(smallItem, documentsMax), documentsMax},
	} {
		t.Run(name, func(t *testing.T) {
			documents, errs := decodeAll([]byte(c.text))
			require.Empty(t, errs)
			require.Len(t, documents, c.objects)
		})
	}
	for _, more := range []string{configMap, "---\n" + configMap} {
		require.Contains(t, summarize([]byte(strings.Repeat(configMap+"---\n", documentsMax)+more)), "more than 20000 documents")
	}
}

func TestSyntaxErrorInLargeListIsReported(t *testing.T) {
	items := strings.Repeat("- {a: ["+strings.Repeat("0,", objectNodesMax/2)+"]}\n", 3)
	require.Contains(t, summarize([]byte("items:\n"+items+"- a: b\n\t: ]\nkind: List\n")), "line 6: found a tab")
}

func TestOversizedStoredOnlyObjectIsSkippedOnlyIfItHidesNothing(t *testing.T) {
	const head = "apiVersion: example.com/v1\nkind: Route\nmetadata: {name: r}\n"
	route := head + "spec: [" + strings.Repeat("0,", objectNodesMax) + "]\n"
	pod := fmt.Sprintf(minimalPod, "a")

	documents, errs := decodeAll([]byte(route + "---\n" + pod))
	require.Len(t, documents, 1)
	require.Len(t, errs, 1)
	require.Equal(t, ReasonMalformed, errs[0].Reason)
	require.Nil(t, errs[0].StoredOnly)

	parts, err := RawDocuments([]byte(route))
	require.NoError(t, err)
	require.Error(t, parts[0].SetNamespace("other"), "a rewrite would lose the spec")
	joined, err := Join(parts)
	require.NoError(t, err)
	require.Equal(t, "---\n"+route, string(joined))

	for name, text := range map[string]string{
		"item":             listHeader + "- " + strings.ReplaceAll(route, "\n", "\n  "),
		"syntax error":     route + "]\n" + pod,
		"another document": strings.ReplaceAll(route+"---\n"+pod, "\n", "\r"),
	} {
		_, errs := decodeAll([]byte(text))
		require.Len(t, errs, 1, name)
		require.False(t, errs[0].Skipped(), name)
		require.True(t, errs[0].HidesOthers, name)
		_, err := RawDocuments([]byte(text))
		require.Error(t, err, name)
	}
}
