package revision

import (
	"cmp"
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// storedFields has the JSON names of everything that a ReleaseState stores in types of this package. Every later version must read
// each of these fields. So a new field must replace an old field, or its commit must say why it cannot.
var storedFields = map[string][]string{
	"ReleaseState": {
		"state", "stateSince", "desired", "since", "configuredAt", "urgent", "awaitsHook", "withheld", "good",
		"candidate", "failure", "crashedLate", "crashedAfterServing", "hold", "release", "turn", "claimCopy", "keptCopies",
		"copiedFor", "onTrial", "held", "halted", "outdated", "earlier",
	},
	"release": {
		"retries", "waits", "wasAvailable", "earlierFailure", "keptAfterFailure", "goodIsUnstable", "goodIsWithdrawn",
		"lastTurn", "lastResort", "goodHasServed", "restored", "hadCopy", "hadRestore", "wasRefused", "missedRestore",
	},
	"observation": {
		"since", "minLength", "triedSince", "startingSince", "blockedSince", "availableSince", "unreported", "failedSince", "pods",
		"crashes", "excuse",
	},
	"Failure": {
		"pod", "container", "cause", "brief", "probeAnswer", "log", "changed", "changes", "at", "overdue", "mayBeRepair",
		"didNotListen", "listenedElsewhere", "lacksRoom", "stoppedByProbe", "secretsHashes", "waiting", "awaited", "imageID",
		"sidecarSet", "setVersions", "shortCause",
	},
	"Desired":        {"template", "values", "configuration"},
	"crashCount":     {"next", "times", "reason", "brief", "short", "excused"},
	"uncountedCrash": {"at", "by"},
	"Revision": {
		"template", "containers", "sidecarSets", "secrets", "startup", "listens", "adopted", "mounted", "migratedIn", "guards",
		"trace", "hookRelease", "laterImageRan",
	},
	"Start": {
		"imageID", "imageDigest", "configMaps", "valuesHash", "secretsHash", "pinHash", "incomplete", "image", "specHash",
		"imageVolumes", "configHash",
	},
	"SidecarSets":   {"inAll", "inSome"},
	"provenSecrets": {"hash", "readAt"},
	"pendingCheck":  {"pod", "uid", "release", "hadGoodTemplate", "containers", "keptImage"},
	"ClaimCopy": {
		"stage", "claim", "name", "images", "path", "dirs", "writers", "why", "detail", "mayBeLate", "refusesRelease",
	},
	"ClaimWriters": {"claim", "images"},
	"keptCopy":     {"claim", "name", "images", "unfinished", "onTrial", "forCorrection", "spare", "obsolete"},
}

func TestStoredFieldsAreListed(t *testing.T) {
	found := map[string][]string{}
	var visit func(typ reflect.Type)
	visit = func(typ reflect.Type) {
		for typ.Kind() == reflect.Pointer || typ.Kind() == reflect.Slice || typ.Kind() == reflect.Map {
			typ = typ.Elem()
		}
		if typ.Kind() != reflect.Struct || typ.PkgPath() != reflect.TypeFor[ReleaseState]().PkgPath() {
			return
		}
		var names []string
		for _, f := range reflect.VisibleFields(typ) {
			name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			if f.IsExported() && name != "-" && (name != "" || !f.Anonymous) {
				names = append(names, cmp.Or(name, f.Name))
				visit(f.Type)
			}
		}
		found[typ.Name()] = names
	}
	visit(reflect.TypeFor[ReleaseState]())
	require.Equal(t, storedFields, found)
}
