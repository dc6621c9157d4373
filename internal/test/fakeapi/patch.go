package fakeapi

import (
	"encoding/json"
	"io"
	"net/http"

	jsonpatch "gopkg.in/evanphx/json-patch.v4"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/strategicpatch"
)

func (a *api) patch(r *http.Request, k key, subresource string) (any, error) {
	patch, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	var merge func(before Object, text []byte) ([]byte, error)
	switch types.PatchType(r.Header.Get("Content-Type")) {
	case types.MergePatchType:
		merge = func(_ Object, text []byte) ([]byte, error) { return jsonpatch.MergePatch(text, patch) }
	case types.StrategicMergePatchType:
		merge = func(before Object, text []byte) ([]byte, error) {
			return strategicpatch.StrategicMergePatch(text, patch, before)
		}
	default:
		return nil, apierrors.NewGenericServerResponse(http.StatusUnsupportedMediaType, "patch", k.kind.groupResource(), k.Name, "", 0, false)
	}
	return a.store.update(k, subresource, func(before Object) (Object, error) {
		text, err := json.Marshal(before)
		if err != nil {
			return nil, err
		}
		if text, err = merge(before, text); err != nil {
			return nil, apierrors.NewBadRequest(err.Error())
		}
		after, err := newObject(k.kind)
		if err != nil {
			return nil, err
		}
		if err := json.Unmarshal(text, after); err != nil {
			return nil, apierrors.NewBadRequest(err.Error())
		}
		return after, nil
	})
}

func newObject(k kind) (Object, error) {
	o, err := scheme.New(k.GroupVersionKind)
	if err != nil {
		return nil, err
	}
	return o.(Object), nil //nolint:errcheck // all kinds have metadata
}
