package apis

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/stretchr/testify/require"
	yaml3 "go.yaml.in/yaml/v3"
	corev1 "k8s.io/api/core/v1"
)

// summarize returns the names of all objects of a file, and its errors.
func summarize(data []byte) string {
	var all []string
	for d, err := range Decode(data) {
		if err != nil {
			all = append(all, err.Error())
			continue
		}
		o, ok := d.Object.(interface{ GetName() string })
		if !ok {
			panic(fmt.Sprintf("%T has no name", d.Object))
		}
		all = append(all, fmt.Sprintf("%s:%d", o.GetName(), d.Line))
	}
	return strings.Join(all, " ")
}

func utf16Of(text string, order binary.AppendByteOrder) []byte {
	var out []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + text)) {
		out = order.AppendUint16(out, unit)
	}
	return out
}

// Every document is found, whichever markers separate them.
func TestDocumentMarkers(t *testing.T) {
	one, two := fmt.Sprintf(minimalPod, "one"), fmt.Sprintf(minimalPod, "two")
	for name, text := range map[string]string{
		"dashes":                          one + "---\n" + two,
		"end marker without start marker": one + "...\n" + two,
		"end and start markers":           one + "...\n# note\n---\n" + two,
		"YAML directive":                  "%YAML 1.2\n---\n" + one + "...\n%YAML 1.1\n---\n" + two,
		"later YAML directive":            one + "---\n" + two + "...\n",
		"carriage returns":                strings.ReplaceAll(one+"---\n"+two, "\n", "\r\n"),
		"CR only":                         strings.ReplaceAll(one+"---\n"+two, "\n", "\r"),
		"other line breaks":               strings.ReplaceAll(one+"---\n"+two, "\n", "\u2028"),
		"text after a marker":             one + "--- # two\n" + two,
		"byte order mark":                 "\ufeff" + one + "---\n" + two,
		"JSON":                            `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"one"}}` + "\n---\n" + `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"two"}}`,
		"JSON without a separator":        `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"one"}} {"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"two"}}`,
	} {
		t.Run(name, func(t *testing.T) {
			require.Regexp(t, `^one:\d+ two:\d+$`, summarize([]byte(text)))
			require.Regexp(t, `^one:\d+ two:\d+$`, summarize(utf16Of(text, binary.LittleEndian)))
			require.Regexp(t, `^one:\d+ two:\d+$`, summarize(utf16Of(text, binary.BigEndian)))
		})
	}
}

func TestInvalidUTF8IsRejected(t *testing.T) {
	for _, mark := range []string{"", "\ufeff"} {
		documents, errs := decodeAll([]byte(mark + "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\ndata: {drink: caf\xe9 noir}\n"))
		require.Empty(t, documents)
		require.Len(t, errs, 1)
		require.ErrorContains(t, errs[0], "UTF-8")
	}
}

// Explicit keys override merged ones in any position. Only a repeated explicit key is an error.
func TestMergeKeys(t *testing.T) {
	const text = `apiVersion: v1
kind: Pod
metadata: {name: p}
spec:
  containers:
  - &one
    name: one
    image: busybox
    env: &env [{name: A, value: a}]
  - <<: *one
    name: two
  - name: three
    <<: [{image: other}, *one]
    env: *env
`
	p := decodePod(t, text)
	var got []string
	for _, c := range p.Spec.Containers {
		got = append(got, c.Name+"="+c.Image+" "+c.Env[0].Value)
	}
	require.Equal(t, []string{"one=busybox a", "two=busybox a", "three=other a"}, got)
	require.Contains(t, summarize([]byte(text+"    image: x\n    image: y\n")), "line 16: spec.containers[2].image: is set twice, first at line 15; remove one")
}

// Scalars get the same types as in kubectl.
func TestScalars(t *testing.T) {
	documents, errs := decodeAll([]byte("apiVersion: v1\nkind: ConfigMap\nmetadata: {name: c}\nimmutable: yes\ndata: {8080: a, on: b, date: 2026-01-02, octal: '0o7', hex: !!str 0x10, smile: \"\\U0001F600\"}\n"))
	require.Empty(t, errs)
	c := as[*corev1.ConfigMap](t, documents[0].Object)
	require.True(t, *c.Immutable)
	require.Equal(t, map[string]string{"8080": "a", "true": "b", "date": "2026-01-02", "octal": "0o7", "hex": "0x10", "smile": "😀"}, c.Data)

	documents, errs = decodeAll([]byte(`{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"c"},"data":{"smile":"\ud83d\ude00\\ud83d\\ude00\/"}}`))
	require.Empty(t, errs)
	require.Equal(t, `😀\ud83d\ude00/`, as[*corev1.ConfigMap](t, documents[0].Object).Data["smile"])
}

// All errors are reported at once, in file order.
func TestAllErrorsAreReported(t *testing.T) {
	text := "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: c}\ndta: {}\ndata:\n  PORT: 8080\n  NAME: web\n  DEBUG: true\n  MORE: {a: b}\nbinaryData: {x: '%'}\n"
	require.Equal(t, []string{
		`cannot decode ConfigMap "c" at line 4: dta: unknown field; did you mean "data"?`,
		`cannot decode ConfigMap "c" at line 6: data[PORT]: must be a string, got number; put it in quotes`,
		`cannot decode ConfigMap "c" at line 8: data[DEBUG]: must be a string, got bool; put it in quotes`,
		`cannot decode ConfigMap "c" at line 9: data[MORE]: must be a string, got object`,
		`cannot decode ConfigMap "c" at line 10: binaryData[x]: must be base64; text goes into data`,
	}, strings.Split(strings.ReplaceAll(summarize([]byte(text)), " cannot", "\ncannot"), "\n"))
}

// No error quotes a value of a Secret.
func TestErrorsOmitSecretValues(t *testing.T) {
	const head = "apiVersion: v1\nkind: Secret\nmetadata: {name: s}\n"
	for text, want := range map[string]string{
		head + "data:\n  password: Hunter2!":                                        `cannot decode Secret "s" at line 5: data[password]: must be base64; plain text goes into stringData`,
		head + "data: Hunter2!":                                                     "data: must be an object, got string",
		head + "data: [Hunter2!]":                                                   "data: must be an object, got list",
		head + "stringData: {pin: 702702}":                                          "stringData[pin]: must be a string, got number; put it in quotes",
		head + "immutable: Hunter2!":                                                "immutable: must be true or false, got string",
		head + "stringData: {a: {b: Hunter2!}}":                                     "stringData[a]: must be a string, got object",
		head + "stringData:\n  password: *Hunter2":                                  `at line 5: a value that begins with * refers to an anchor`,
		head + "stringData:\n  password: %Hunter2!":                                 "found character that cannot start any token",
		head + "stringData:\n  password: 'Hunter2!\n":                               "found unexpected end of stream",
		head + "stringData:\n  password: !!int Hunter2!\n":                          "the value does not match its tag !!int",
		head + "stringData:\n  password: !!float Hunter2!":                          "the value does not match its tag !!float",
		head + "stringData:\n  password: a: Hunter2!":                               "mapping values are not allowed in this context",
		head + "metadata: {creationTimestamp: Hunter2!}":                            "metadata: is set twice",
		strings.Replace(head, "name: s", "name: s, creationTimestamp: Hunter2!", 1): "must be a time",
	} {
		got := summarize([]byte(text))
		require.Contains(t, got, want)
		require.NotContains(t, got, "unter2")
		require.NotContains(t, got, "702702")
	}
}

// A typo can make a value part of its key.
func TestErrorsOmitInvalidSecretKeys(t *testing.T) {
	for _, key := range []string{"TOKEN:Hunter2", "TOKEN=Hunter2", "TOKEN Hunter2", strings.Repeat("Hunter2", 40)} {
		errs := ValidateObject(DefaultObject(&corev1.Secret{Name: "s", StringData: map[string]string{key: ""}}))
		require.Len(t, errs, 1)
		require.Contains(t, errs[0].Error(), "data: Invalid value: ")
		require.NotContains(t, errs[0].Error(), "unter2")
	}
}

// Nested aliases cannot exhaust memory.
func TestAliasExpansionIsBounded(t *testing.T) {
	billionLaughs := func(line string) string {
		var b strings.Builder
		b.WriteString("apiVersion: v1\nkind: ConfigMap\nmetadata: {name: c}\nl0: &l0 {lol: lol}\n")
		for i := range 30 {
			b.WriteString(strings.ReplaceAll(strings.ReplaceAll(line, "NEXT", fmt.Sprintf("l%d", i+1)), "LAST", fmt.Sprintf("l%d", i)))
		}
		return b.String()
	}
	const tooLarge = "with its aliases (*) expanded, the file is larger than 10 MiB"
	require.Contains(t, summarize([]byte(billionLaughs("NEXT: &NEXT [*LAST, *LAST, *LAST]\n"))), tooLarge)
	require.Contains(t, summarize([]byte(billionLaughs("NEXT: &NEXT {<<: [*LAST, *LAST, *LAST]}\n"))), tooLarge)
	const nested = "the fields are nested more than 100 deep, or an alias (*) refers to itself"
	require.Contains(t, summarize([]byte("apiVersion: v1\nkind: Pod\na: &a [*a]\n")), tooLarge)
	require.Contains(t, summarize([]byte("apiVersion: v1\nkind: Pod\na: &a {<<: *a}\n")), tooLarge)
	require.Contains(t, summarize([]byte("apiVersion: v1\nkind: Pod\na: "+strings.Repeat("[", 9000)+strings.Repeat("]", 9000))), nested)
}

// readDocuments counts the non-empty documents of a stream, up to and including the first invalid one.
func readDocuments(data []byte) int {
	decoder := yaml3.NewDecoder(bytes.NewReader(data))
	for n := 0; ; {
		var document yaml3.Node
		err := decoder.Decode(&document)
		switch {
		case errors.Is(err, io.EOF):
			return n
		case err != nil:
			return n + 1
		case document.Content[0].Tag != "!!null":
			n++
		}
	}
}

// Every document yields an object or an error. Dropping one silently would terminate its pod.
func FuzzDocuments(f *testing.F) {
	one := fmt.Sprintf(minimalPod, "one")
	f.Add([]byte(one + "---\n" + one))
	f.Add([]byte("%YAML 1.1\n---\n" + one + "...\n%TAG ! !foo\n--- # x\n" + one + "...\n# end\n"))
	f.Add(utf16Of(one+"...\n---\n"+one, binary.LittleEndian))
	f.Add([]byte(strings.ReplaceAll(one+"---\n"+one, "\n", "\r")))
	f.Add([]byte("{a: b}\n--- |\n x\n ---\n--- 'a\n\n b'\n...\n{}\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		found := 0
		for d, err := range Decode(data) {
			if err == nil && d.Object == nil {
				t.Fatal("neither an object nor an error")
			}
			found++
		}
		if bytes.Contains(data, []byte("L\x00i\x00s\x00t")) || bytes.Contains(data, []byte("List")) {
			return // a list may be empty
		}
		if want := readDocuments(data); found < want {
			t.Fatalf("%d objects and errors of %d documents", found, want)
		}
	})
}
