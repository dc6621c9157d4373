package store

import (
	"bytes"
	"encoding/json"
	"regexp"
	"strconv"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
)

const originKey = `"` + pod.OriginAnnotation + `":`

var urlOrigin = regexp.MustCompile(regexp.QuoteMeta(originKey) + `"http(?:[^"\\]|\\.)*"`)

// maskOrigins masks the URL credentials that earlier nodelet versions stored in the annotation for a manifest's origin. It
// works on JSON, because objects are also nested in pods, revisions and other persisted entries.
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

// maskEvent masks the manifest URLs that earlier nodelet versions quoted in an event. The URLs in container events are those of
// probes and hooks.
func maskEvent(raw []byte) []byte {
	var e corev1.Event
	if !bytes.Contains(raw, []byte("://")) || json.Unmarshal(raw, &e) != nil || e.InvolvedObject.FieldPath != "" {
		return raw
	}
	e.Message = printable.URLs(e.Message)
	masked, err := json.Marshal(&e)
	if err != nil {
		return nil // the caller drops an unreadable event
	}
	return masked
}
