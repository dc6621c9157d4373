package apis

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	batchv1 "k8s.io/api/batch/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

// The API server applies these rules only through declarative validation, which upstream's validation functions do not run.
func TestDeclarativeRulesApply(t *testing.T) {
	sliceOf := func(addressType discoveryv1.AddressType, addresses int) runtime.Object {
		return &discoveryv1.EndpointSlice{
			Name: "s", AddressType: addressType, Endpoints: []discoveryv1.Endpoint{{Addresses: slices.Repeat([]string{"192.0.2.1"}, addresses)}},
		}
	}
	for want, object := range map[string]runtime.Object{
		"spec.schedule: Required value":          &batchv1.CronJob{Name: "c"},
		"addressType: Required value":            sliceOf("", 1),
		`addressType: Unsupported value: "IP"`:   sliceOf("IP", 1),
		"endpoints[0].addresses: Required value": sliceOf(discoveryv1.AddressTypeIPv4, 0),
		"endpoints[0].addresses: Too many: 101":  sliceOf(discoveryv1.AddressTypeIPv4, 101),
	} {
		require.ErrorContains(t, ValidateObject(DefaultObject(object)).ToAggregate(), want)
	}
	require.Empty(t, ValidateObject(DefaultObject(sliceOf(discoveryv1.AddressTypeIPv4, 100))))
}
