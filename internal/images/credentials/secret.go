package credentials

import (
	"encoding/json"
	"fmt"
)

// Document is a docker config from a Secret.
type Document struct {
	// Source names it in messages.
	Source string
	Text   []byte
	// Legacy selects the .dockercfg format, which has no "auths" wrapper.
	Legacy bool
}

// Lookup returns the credentials for an image, ordered by document and then most specific first. problems describes
// invalid documents and entries.
func Lookup(image string, documents []Document) (auths []Auth, problems []string) {
	repository, err := repositoryOf(image)
	if err != nil {
		return nil, []string{err.Error()}
	}
	for _, d := range documents {
		text := d.Text
		if d.Legacy {
			wrapped, err := json.Marshal(map[string]json.RawMessage{"auths": text})
			if err != nil {
				problems = append(problems, fmt.Sprintf("cannot read the registry credentials of %s: %v", d.Source, err))
				continue
			}
			text = wrapped
		}
		entries, entryProblems, err := parseDocker(d.Source, text)
		problems = append(problems, entryProblems...)
		if err != nil {
			problems = append(problems, err.Error())
			continue
		}
		auths = append(auths, newMatcher(entries).lookup(repository)...)
	}
	return auths, problems
}
