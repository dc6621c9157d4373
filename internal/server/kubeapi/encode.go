package kubeapi

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"mime"
	"net/http"
	"strings"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
)

// The representations that a client can request instead of the object.
const (
	asTable    = "Table"
	asMetadata = "PartialObjectMetadata"
)

// encoder converts objects to the representation that a client has requested.
type encoder struct {
	kind           *kind
	representation string
	include        metav1.IncludeObjectPolicy // in the rows of a Table
}

// negotiate picks the first supported type of the Accept header. Clients that prefer protobuf list JSON as well.
func negotiate(q request) (encoder, error) {
	for accept := range strings.SplitSeq(cmp.Or(q.Header.Get("Accept"), "*/*"), ",") {
		media, params, _ := mime.ParseMediaType(accept)
		as := strings.TrimSuffix(params["as"], "List")
		isJSON := media == runtime.ContentTypeJSON || media == "application/*" || media == "*/*"
		if isJSON && (as == "" || (as == asTable || as == asMetadata) && params["g"] == metav1.GroupName && params["v"] == "v1") {
			return encoder{q.kind, as, metav1.IncludeObjectPolicy(q.URL.Query().Get("includeObject"))}, nil
		}
	}
	return encoder{}, newStatusError(http.StatusNotAcceptable, "only the following media types are accepted: %s", runtime.ContentTypeJSON)
}

func metaType(kind string) metav1.TypeMeta {
	return metav1.TypeMeta{APIVersion: metav1.SchemeGroupVersion.String(), Kind: kind}
}

// object returns the response to a get, or the object of a watch event.
func (e encoder) object(o objects.Object) any {
	if e.representation == asTable {
		return e.table(o.GetResourceVersion(), e.row(o))
	}
	return e.item(o)
}

// item returns an element of a list.
func (e encoder) item(o objects.Object) any {
	if p, ok := o.(*apis.StoredOnlyObject); ok { // the conversion strategy None: only apiVersion differs between versions
		p = objects.Copy(p)
		p.APIVersion, o = e.kind.version.String(), p
	}
	switch e.representation {
	case asTable:
		return e.row(o)
	case asMetadata:
		return metadataOf(o)
	}
	return o
}

func metadataOf(o objects.Object) *metav1.PartialObjectMetadata {
	out := meta.AsPartialObjectMetadata(o)
	out.TypeMeta = metaType(asMetadata)
	return out
}

func (e encoder) bookmark(m metav1.ObjectMeta) any {
	switch e.representation {
	case asTable:
		return e.table(m.ResourceVersion)
	case asMetadata:
		return metav1.PartialObjectMetadata{TypeMeta: metaType(asMetadata), ObjectMeta: m}
	}
	return metav1.PartialObjectMetadata{APIVersion: e.kind.version.String(), Kind: e.kind.name, ObjectMeta: m}
}

func (e encoder) table(version string, rows ...metav1.TableRow) metav1.Table {
	return metav1.Table{
		TypeMeta: metaType(asTable), ResourceVersion: version, ColumnDefinitions: e.kind.definitions(), Rows: rows,
	}
}

func (e encoder) row(o objects.Object) metav1.TableRow {
	row := metav1.TableRow{Cells: e.kind.cellsOf(o)}
	switch e.include {
	case metav1.IncludeNone:
	case metav1.IncludeObject:
		row.Object.Object = o
	default:
		row.Object.Object = metadataOf(o)
	}
	return row
}

// writeList encodes one item at a time, so that a large list needs no large buffer.
func (e encoder) writeList(w http.ResponseWriter, list []objects.Object, version string) {
	empty := metav1.List{ResourceVersion: version}
	empty.APIVersion, empty.Kind = e.kind.version.String(), e.kind.name+"List"
	var envelope any = &empty
	switch e.representation {
	case asTable:
		envelope = e.table(version)
	case asMetadata:
		empty.TypeMeta = metaType(asMetadata + "List")
	}
	head, _ := json.Marshal(envelope) // both types end with their items
	w.Header().Set("Content-Type", runtime.ContentTypeJSON)
	out := bufio.NewWriter(w)
	fmt.Fprintf(out, "%s[", bytes.TrimSuffix(head, []byte("null}")))
	for i, o := range list {
		if i > 0 {
			fmt.Fprint(out, ",")
		}
		if json.NewEncoder(out).Encode(e.item(o)) != nil {
			return
		}
	}
	fmt.Fprintln(out, "]}")
	_ = out.Flush() // fails only if the client is gone
}
