package local

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/distribution/reference"

	"nodelet.dev/nodelet/internal/apis/spelling"
	"nodelet.dev/nodelet/internal/images/pullrecords"
)

// NotFoundError means that no image has the name.
type NotFoundError struct {
	Name string
	// Near are similar names.
	Near []string
}

func (e *NotFoundError) Error() string {
	text := fmt.Sprintf("cannot find image %q on this machine", e.Name)
	if len(e.Near) > 0 {
		text += "; did you mean " + strings.Join(e.Near, " or ") + "?"
	}
	return text
}

// minID is the minimum length of an ID prefix.
const minID = 12

var isID = regexp.MustCompile(`^(sha256:)?[0-9a-f]+$`)

// resolve finds an image by name, ID or ID prefix. For an ID, name is empty.
func resolve(list []Image, nameOrID string) (image *Image, name string, err error) {
	if image, name := byName(list, nameOrID); image != nil {
		return image, name, nil
	}
	if isID.MatchString(nameOrID) {
		return byPrefix(list, strings.TrimPrefix(nameOrID, "sha256:"), nameOrID)
	}
	full, err := reference.ParseDockerRef(nameOrID)
	if err != nil {
		return nil, "", fmt.Errorf("cannot find image %q: the name is not valid: %w", nameOrID, err)
	}
	if image, name := byName(list, full.String()); image != nil {
		return image, name, nil
	}
	return nil, "", &NotFoundError{Name: nameOrID, Near: suggest(list, full.String())}
}

func byName(list []Image, name string) (*Image, string) {
	for i := range list {
		if slices.Contains(list[i].Names, name) || slices.Contains(list[i].RepoDigests, name) {
			return &list[i], name
		}
	}
	return nil, ""
}

// byPrefix prefers a name that resembles an ID, such as cafe.
func byPrefix(list []Image, prefix, nameOrID string) (*Image, string, error) {
	var found []*Image
	for i := range list {
		if strings.HasPrefix(strings.TrimPrefix(list[i].ID, "sha256:"), prefix) {
			found = append(found, &list[i])
		}
	}
	full, err := reference.ParseDockerRef(nameOrID)
	if err == nil {
		if image, name := byName(list, full.String()); image != nil {
			return image, name, nil
		}
	}
	switch {
	case len(found) == 0:
		return nil, "", &NotFoundError{Name: nameOrID}
	case len(prefix) < minID:
		return nil, "", fmt.Errorf("cannot find image %q: give at least %d characters of an ID; did you mean %s?",
			nameOrID, minID, shortID(found[0].ID))
	case len(found) > 1:
		return nil, "", fmt.Errorf("cannot choose an image: %d have an ID that begins with %q", len(found), nameOrID)
	}
	return found[0], "", nil
}

// shortID abbreviates an ID as in the image list.
func shortID(id string) string {
	digest := strings.TrimPrefix(id, "sha256:")
	return digest[:min(len(digest), minID)]
}

// Limits on the number of suggestions and their edit distance.
const (
	maxSuggestions = 3
	maxDistance    = 3
)

// suggest suggests names with the same repository, the same last path element, or a small edit distance.
func suggest(list []Image, want string) []string {
	type candidate struct {
		name string
		rank int
	}
	var found []candidate
	for i := range list {
		for _, name := range list[i].Names {
			rank := spelling.Distance(name, want)
			switch {
			case pullrecords.Repository(name) == pullrecords.Repository(want):
			case base(name) == base(want):
				rank += 1000 // after those of the same repository
			case rank <= maxDistance:
				rank += 2000
			default:
				continue
			}
			found = append(found, candidate{name, rank})
		}
	}
	slices.SortStableFunc(found, func(a, b candidate) int { return cmp.Compare(a.rank, b.rank) })
	var out []string
	for _, c := range found[:min(len(found), maxSuggestions)] {
		out = append(out, familiar(c.name))
	}
	return out
}

func base(name string) string {
	name = pullrecords.Repository(name)
	return name[strings.LastIndex(name, "/")+1:]
}

// familiar returns the short form of a name.
func familiar(name string) string {
	named, err := reference.ParseNormalizedNamed(name)
	if err != nil {
		return name
	}
	return reference.FamiliarString(named)
}
