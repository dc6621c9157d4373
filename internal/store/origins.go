package store

import (
	"encoding/json"
	"regexp"
	"strconv"

	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
)

const originKey = `"` + pod.OriginAnnotation + `":`

var urlOrigin = regexp.MustCompile(regexp.QuoteMeta(originKey) + `"http(?:[^"\\]|\\.)*"`)

// maskOrigins masks the credentials that earlier releases stored in origin annotations. It works on JSON, because
// objects are also nested in pods, revisions and notes.
func maskOrigins(raw []byte) []byte {
	if !urlOrigin.Match(raw) {
		return raw
	}
	return urlOrigin.ReplaceAllFunc(raw, func(member []byte) []byte {
		var origin string
		if json.Unmarshal(member[len(originKey):], &origin) != nil {
			return member // decoding the object reports the damage
		}
		return strconv.AppendQuote([]byte(originKey), printable.Origin(origin))
	})
}
