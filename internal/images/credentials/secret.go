package credentials

import (
	"encoding/json"
	"fmt"
)

// Document is a docker config that is no file.
type Document struct {
	// Source says what it is, for messages.
	Source string
	Text   []byte
	// Legacy says that it has the entries alone, as .dockercfg files do.
	Legacy bool
}

// Lookup returns the credentials that documents hold for an image: those of one
// document together, most specific first. Problems are about documents and
// entries that cannot be used.
func Lookup(image string, documents []Document) (auths []Auth, problems []string) {
	repository, err := repositoryOf(image)
	if err != nil {
		return nil, []string{err.Error()}
	}
	for _, d := range documents {
		text := d.Text
		if d.Legacy {
			// The newer form holds the older one.
			wrapped, err := json.Marshal(map[string]json.RawMessage{"auths": text})
			if err != nil {
				problems = append(problems, fmt.Sprintf("cannot read the registry credentials of %s: %v", d.Source, err))
				continue
			}
			text = wrapped
		}
		entries, some, err := parseDocker(d.Source, text)
		problems = append(problems, some...)
		if err != nil {
			problems = append(problems, err.Error())
			continue
		}
		auths = append(auths, newRing(entries).lookup(repository)...)
	}
	return auths, problems
}
