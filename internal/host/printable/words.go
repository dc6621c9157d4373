package printable

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/distribution/reference"
)

// Strings returns the text of each item, or nil if there are none.
func Strings[T fmt.Stringer](items []T) (texts []string) {
	for _, item := range items {
		texts = append(texts, item.String())
	}
	return texts
}

// List joins at most limit items, and counts the rest.
func List(items []string, separator string, limit int) string {
	if len(items) > limit {
		return fmt.Sprintf("%s and %d more", strings.Join(items[:limit], separator), len(items)-limit)
	}
	return strings.Join(items, separator)
}

// Registry returns the registry of an image, or the whole name if it is not valid.
func Registry(image string) string {
	named, err := reference.ParseNormalizedNamed(image)
	if err != nil {
		return image
	}
	return reference.Domain(named)
}

// Image shortens the digest in the name of an image.
func Image(image string) string {
	const digestRunes = len("sha256:") + 12
	if name, digest, found := strings.Cut(image, "@"); found {
		return fmt.Sprintf("%s@%.*s", name, digestRunes, digest)
	}
	return image
}

var plainWord = regexp.MustCompile(`^[\w@%+=:,./-]+$`)

// ShellWord quotes an argument of a suggested command, unless a shell would read it as it is.
func ShellWord(text string) string {
	if plainWord.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

// Sentence joins the clauses that are not empty.
func Sentence(clauses ...string) string {
	return strings.Join(slices.DeleteFunc(slices.Clone(clauses), func(clause string) bool { return clause == "" }), "; ")
}
