package agent

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/store"
	"nodelet.dev/nodelet/internal/test/needs"
)

// The facts are read without today's types, so that they describe the files whatever becomes of those.
func TestReleasedStateHoldsItsSituations(t *testing.T) {
	needs.Long(t)
	for _, release := range []string{"v0.1.0-1", "v0.1.0-2", "v0.3.0", "v0.4.0", "v0.5.0"} {
		requireSituations(t, release, situationsOf(release))
	}
}

func requireSituations(t *testing.T, release string, files map[string]string) {
	t.Helper()
	for file, situations := range files {
		t.Run(release+"/"+file, func(t *testing.T) {
			db, _, content := openReleaseFixture(t, release, file)
			for line := range strings.Lines(strings.TrimSpace(situations)) {
				fields := strings.Fields(line)
				var stored string
				if bucket, key, isEntry := strings.Cut(fields[0], ":"); isEntry {
					stored = entryFacts(t, content[bucket], key)
				} else if name, isPod := strings.CutPrefix(fields[0], "pod/"); isPod {
					stored = podFacts(t, content, name)
				} else {
					stored = storedFacts(t, db, fields[0])
				}
				for _, fact := range fields[1:] {
					text, negated := strings.CutPrefix(fact, "!")
					if regexp.MustCompile(`\.`+regexp.QuoteMeta(text)+`\b`).MatchString(stored) == negated {
						t.Errorf("%s: %s does not hold in\n%s", fields[0], fact, stored)
					}
				}
			}
		})
	}
}

// entryFacts returns the content of the entries whose keys have a suffix.
func entryFacts(t *testing.T, bucket map[string]string, suffix string) string {
	t.Helper()
	var facts []string
	for key, value := range bucket {
		if !strings.HasSuffix(key, suffix) {
			continue
		}
		text := []byte(value)
		if object, isObject := decodeStoredObject(value); isObject {
			text = object.Raw
		}
		var entry any
		require.NoError(t, json.Unmarshal(text, &entry))
		facts = appendPaths(facts, "", entry)
	}
	require.NotEmpty(t, facts, suffix)
	return strings.Join(facts, "\n")
}

// podFacts returns the specs and the record of a pod.
func podFacts(t *testing.T, content map[string]map[string]string, name string) string {
	t.Helper()
	for uid := range content["instances"] {
		specs := entryFacts(t, content["instances"], uid)
		if slices.Contains(strings.Split(specs, "\n"), ".pod.metadata.name="+name) {
			return specs + "\n" + entryFacts(t, content["records"], uid)
		}
	}
	require.Fail(t, "the pod is not stored", name)
	return ""
}

// storedFacts returns the state of a workload, or the histories of a SidecarSet, and the images of the pods of that name.
func storedFacts(t *testing.T, db *store.Store, object string) string {
	t.Helper()
	kind, name, _ := strings.Cut(object, "/")
	collection := store.Collection[map[string]any]("WorkloadState")
	if kind == "sidecarset" {
		collection = "SidecarSetRevision"
	}
	entries, err := collection.Load(db)
	require.NoError(t, err)
	var facts []string
	for key, entry := range entries {
		if strings.TrimPrefix(key, "shop/") == object {
			facts = appendPaths(facts, "", entry)
		} else if entry["groups"] != nil && key[:strings.LastIndex(key, "-")] == name {
			facts = appendPaths(facts, "", entry["groups"])
		}
	}
	require.NotEmpty(t, facts, object)
	instances, err := db.All()
	require.NoError(t, err)
	for _, in := range instances {
		if suffix, found := strings.CutPrefix(in.Pod.Name, name+"-"); found && !strings.Contains(suffix, "-") {
			var images []string
			for _, c := range in.Pod.Spec.Containers {
				images = append(images, c.Image)
			}
			facts = append(facts, ".pod-"+suffix+"="+strings.Join(images, ","))
		}
	}
	return strings.Join(facts, "\n")
}

// appendPaths appends PATH=VALUE for each scalar of a decoded JSON value.
func appendPaths(facts []string, path string, value any) []string {
	switch value := value.(type) {
	case map[string]any:
		for name, field := range value {
			facts = appendPaths(facts, path+"."+name, field)
		}
	case []any:
		for i, item := range value {
			facts = appendPaths(facts, fmt.Sprint(path, ".", i), item)
		}
	default:
		facts = append(facts, fmt.Sprint(path, "=", value))
	}
	return facts
}
