package source

import (
	"encoding/json"
	"fmt"
	"sync"

	crdv1 "k8s.io/apiextensions-api/pkg/apis/apiextensions/v1"
	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	structuralschema "k8s.io/apiextensions-apiserver/pkg/apiserver/schema"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema/pruning"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host/printable"
)

// Schemas has the schemas of the CustomResourceDefinitions among some objects. Each is decoded at its first use.
type Schemas map[schema.GroupVersionKind]func() *structuralschema.Structural

// SchemasOf uses the first definition of each kind.
func SchemasOf(all []objects.Object) Schemas {
	schemas := Schemas{}
	for _, crd := range objects.OfType[*apis.StoredOnlyObject](all) {
		if crd.Defines == nil {
			continue
		}
		for _, version := range crd.Defines.Versions {
			if kind := crd.Defines.WithVersion(version); schemas[kind] == nil {
				schemas[kind] = sync.OnceValue(func() *structuralschema.Structural { return schemaOf(crd, version) })
			}
		}
	}
	return schemas
}

// schemaOf returns nil for a version that has no schema which an API server would accept.
func schemaOf(crd *apis.StoredOnlyObject, version string) *structuralschema.Structural {
	var spec crdv1.CustomResourceDefinitionSpec
	if json.Unmarshal(crd.Fields["spec"], &spec) != nil || spec.PreserveUnknownFields {
		return nil
	}
	for _, v := range spec.Versions {
		if v.Name != version || v.Schema == nil || v.Schema.OpenAPIV3Schema == nil {
			continue
		}
		var props apiextensions.JSONSchemaProps
		if apiextensionsv1.Convert_v1_JSONSchemaProps_To_apiextensions_JSONSchemaProps(v.Schema.OpenAPIV3Schema, &props, nil) == nil {
			structural, _ := structuralschema.NewStructural(&props)
			return structural
		}
	}
	return nil
}

// UnknownFields returns the sorted paths of a custom resource's fields that an API server would refuse. Its controller ignores them.
func (s Schemas) UnknownFields(o *apis.StoredOnlyObject) []string {
	decode := s[o.GroupVersionKind()]
	if decode == nil || decode() == nil {
		return nil
	}
	var content map[string]any
	text, err := o.MarshalJSON()
	if err != nil || json.Unmarshal(text, &content) != nil {
		return nil
	}
	return pruning.PruneWithOptions(content, decode(), true, structuralschema.UnknownFieldPathOptions{TrackUnknownFieldPaths: true})
}

// DescribeUnknownFields returns the message for the result of [Schemas.UnknownFields].
func DescribeUnknownFields(paths []string) string {
	const listedMax = 5
	return fmt.Sprintf("its CustomResourceDefinition has no field %.1000s; correct the name, or update the definition",
		printable.List(paths, ", ", listedMax))
}
