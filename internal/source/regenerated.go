package source

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host/printable"
)

// A chart that is rendered without the API generates its passwords again, but the data of its claims needs the old passwords. So an
// edit that looks like that is rejected, unless a mark permits it.

// ChangeSecretMark permits new values for the keys NAME/KEY,... of the Secrets in its file. It is an annotation of any object, which
// survives Kustomize, or a comment of the same form, which can be printed beside a chart that has no value for annotations.
const ChangeSecretMark = "nodelet.dev/change-secret"

// SecretKey names a key of the Secrets with some name, in any namespace.
type SecretKey struct{ Name, Key string }

// ParseSecretKey parses NAME/KEY.
func ParseSecretKey(text string) (_ SecretKey, ok bool) {
	name, key, _ := strings.Cut(text, "/")
	return SecretKey{name, key}, len(validation.IsDNS1123Subdomain(name)) == 0 && len(validation.IsConfigMapKey(key)) == 0
}

// String returns NAME/KEY.
func (k SecretKey) String() string { return k.Name + "/" + k.Key }

// JoinSecretKeys returns a value for the mark and for --change-secret.
func JoinSecretKeys(keys []SecretKey) string {
	return strings.Join(printable.Strings(keys), ",")
}

// MarkComment returns the comment that permits new values for some keys.
func MarkComment(keys []SecretKey) string {
	return "# " + ChangeSecretMark + ": " + JoinSecretKeys(keys)
}

var markComment = regexp.MustCompile(`(?m)^[ \t]*#[ \t]*` + regexp.QuoteMeta(ChangeSecretMark) + `:(.*)`)

// MarkedKeys returns the keys that the marks in a manifest name.
func MarkedKeys(data []byte, documents []apis.RawDocument) (keys []SecretKey) {
	var lists []string
	data, _, _ = transform.Bytes(unicode.BOMOverride(transform.Nop), data) // PowerShell redirects into UTF-16
	for _, match := range markComment.FindAllSubmatch(data, -1) {
		lists = append(lists, string(match[1]))
	}
	for i := range documents {
		lists = append(lists, documents[i].Annotations()[ChangeSecretMark])
	}
	isSeparator := func(r rune) bool { return strings.ContainsRune(", \t\r\n\"'", r) }
	for text := range strings.FieldsFuncSeq(strings.Join(lists, ","), isSeparator) {
		if key, ok := ParseSecretKey(text); ok {
			keys = append(keys, key)
		}
	}
	return keys
}

// SecretValues returns the values of a Secret by key.
func SecretValues(s *corev1.Secret) map[string]string {
	values := map[string]string{}
	for key, value := range s.Data {
		values[key] = string(value)
	}
	maps.Copy(values, s.StringData)
	return values
}

// SecretEdit is a new version of a Secret. Its functions are called only for a value that looks generated.
type SecretEdit struct {
	Next *corev1.Secret
	// Before has the values of each version that Next replaces. An install hook and an upgrade hook may share a name.
	Before []map[string]string
	// File returns the documents of the new manifest, and the keys that may change.
	File func() ([]apis.RawDocument, []SecretKey)
	// Related returns the objects that may depend on the values: those of the old and the new manifest, and the Secret's readers.
	Related func() []objects.Object
}

// RegeneratedKeys returns the changed keys that are not permitted, if the Secret comes from Helm, a claim may need it, and one of those
// values looks generated. The other keys are included because the length of a generated private key varies from one run to the next.
func (e SecretEdit) RegeneratedKeys() []SecretKey {
	var changed, generated []SecretKey
	after := SecretValues(e.Next)
	for _, name := range slices.Sorted(maps.Keys(after)) {
		var hadValue, isKept, isGenerated bool
		for _, old := range e.Before {
			hadValue, isKept = hadValue || old[name] != "", isKept || old[name] == after[name]
			isGenerated = isGenerated || looksRegenerated(old[name], after[name])
		}
		if hadValue && !isKept {
			changed = append(changed, SecretKey{e.Next.Name, name})
		}
		if isGenerated && !isKept {
			generated = append(generated, SecretKey{e.Next.Name, name})
		}
	}
	if len(generated) == 0 {
		return nil
	}
	documents, permitted := e.File()
	isPermitted := func(key SecretKey) bool { return slices.Contains(permitted, key) }
	generated = slices.DeleteFunc(generated, isPermitted)
	if len(generated) == 0 || !slices.ContainsFunc(documents, e.isFromHelm) || !objects.HasClaims(e.Related()) {
		return nil
	}
	return slices.DeleteFunc(changed, isPermitted)
}

func (e SecretEdit) isFromHelm(d apis.RawDocument) bool {
	inNamespace := d.Namespace == e.Next.Namespace || d.Namespace == "" && e.Next.Namespace == corev1.NamespaceDefault
	return d.Kind == apis.KindSecret && d.Name == e.Next.Name && inNamespace && d.IsFromHelm()
}

// looksRegenerated reports whether a value keeps its length, and changes in more places than an edited level, port or version does.
func looksRegenerated(old, next string) bool {
	const changesMin = 6
	changes := 0
	for i := range min(len(old), len(next)) {
		if old[i] != next[i] {
			changes++
		}
	}
	return len(old) == len(next) && changes >= changesMin
}

// DescribeRegenerated says what is wrong with the result of [SecretEdit.RegeneratedKeys].
func DescribeRegenerated(secret objects.Ref, keys []SecretKey) string {
	var names []string
	for _, key := range keys {
		names = append(names, key.Key)
	}
	return fmt.Sprintf("%s gets a different value for %.1000s, which its chart may have generated again; the data in the claims may become "+
		"unreadable without the present value", secret, strings.Join(names, ", "))
}

// ReadersOf returns the objects that name a Secret.
func ReadersOf(secret objects.Ref, all []objects.Object) []objects.Object {
	return slices.DeleteFunc(slices.Clone(all), func(o objects.Object) bool { return !slices.Contains(objects.ReferencesOfObject(o), secret) })
}

// rejectRegenerated marks each Secret as broken that has [SecretEdit.RegeneratedKeys].
func (s *lastGoodStore) rejectRegenerated(name string, content *parsedManifest) {
	file := sync.OnceValues(func() ([]apis.RawDocument, []SecretKey) {
		documents, _ := apis.RawDocuments(content.data) // the content has that error already
		return documents, MarkedKeys(content.data, documents)
	})
	survivors := sync.OnceValue(s.survivors)
	for _, it := range slices.Concat(content.items, content.upgradeHooks) {
		next, isSecret := it.value.(*corev1.Secret)
		if !isSecret {
			continue
		}
		edit := SecretEdit{Next: next, Before: s.replacedValues(name, content, it, survivors), File: file}
		edit.Related = func() []objects.Object {
			others := slices.Collect(maps.Values(s.itemsBeforeAbsence(name)))
			readers := ReadersOf(objects.Ref(it.id), valuesOf(s.usedItems(s.idsOfTopic(secretTopic(it.Name)))))
			return append(readers, valuesOf(slices.Concat(content.items, others))...)
		}
		if keys := edit.RegeneratedKeys(); len(keys) > 0 {
			content.broken = append(content.broken, it.id)
			content.report(objects.Problem{
				Origin: name, Line: it.line, Object: it.NamespacedName, Kind: it.Kind, Reason: objects.ReasonRegenerated,
				Message: fmt.Sprintf(`%s: %s; set the present value in the chart's values, or if the change is intended, add the line "%.1000s" `+
					"to the file, or that annotation to one of its objects", name, DescribeRegenerated(objects.Ref(it.id), keys), MarkComment(keys)),
			})
		}
	}
}

// replacedValues returns [SecretEdit.Before] for a Secret in the new content of an origin.
func (s *lastGoodStore) replacedValues(
	name string, content *parsedManifest, it item, survivors func() []*corev1.Secret,
) (versions []map[string]string) {
	next, _ := it.value.(*corev1.Secret)
	installed, _ := s.installedVersion(it.id).(*corev1.Secret)
	isInstallTwin := func(other item) bool { return other.id == it.id && other.isInstallHook() }
	replaced := objects.OfType[*corev1.Secret](valuesOf(s.origin(name).upgradeHooks))
	switch {
	case installed == nil:
		replaced = append(replaced, slices.DeleteFunc(slices.Clone(survivors()), func(old *corev1.Secret) bool {
			return objects.ReinstallKeeps(old, next)
		})...)
	case it.isInstallHook(): // the release stage ignores its change
		return nil
	case slices.ContainsFunc(content.items, isInstallTwin) && !s.origin(name).hasUpgradeHook(it):
		return nil // an upgrade hook is not stored before it is due, and need not agree with the install hook of its name
	default:
		replaced = append(replaced, installed)
	}
	for _, old := range replaced {
		if id(objects.RefOf(old)) == it.id {
			versions = append(versions, SecretValues(old))
		}
	}
	return versions
}
