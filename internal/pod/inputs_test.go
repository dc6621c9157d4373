package pod_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/pod"
)

// withoutSeparators replaces the characters that no object name or hash contains.
var withoutSeparators = strings.NewReplacer(";", "-", ",", "-", "@", "-").Replace

func FuzzInputsRoundTrip(f *testing.F) {
	f.Add("conf", "1", "values", "k-secrets", "pin")
	f.Add("", "", "", "", "pin")
	f.Add("", "", "", "", "")
	f.Fuzz(func(t *testing.T, name, version, values, secrets, pin string) {
		in := pod.Inputs{ImageID: "id", ValuesHash: withoutSeparators(values), SecretsHash: withoutSeparators(secrets), PinHash: withoutSeparators(pin)}
		versions := map[string]string{}
		if name != "" {
			versions = map[string]string{"other": "2", withoutSeparators(name): withoutSeparators(version)}
		}
		in.ConfigMaps = pod.NewConfigVersions(versions)
		require.Equal(t, in, pod.ParseInputs("id", in.Annotation()))
		require.Equal(t, versions, in.ConfigMaps.ByName())
	})
}

// The runtime may return any annotation.
func FuzzParseInputs(f *testing.F) {
	f.Add("a@1,b@2;values;k-secrets;pin")
	f.Add("b@1@2,,a,b@;;;;x;")
	f.Fuzz(func(t *testing.T, annotation string) {
		in := pod.ParseInputs("id", annotation)
		require.Equal(t, strings.TrimRight(annotation, ";"), in.Annotation())
		versions := in.ConfigMaps.ByName()
		require.Equal(t, versions, pod.NewConfigVersions(versions).ByName())
		require.Subset(t, in.ConfigMaps.Or("a@fallback").ByName(), versions)
	})
}
