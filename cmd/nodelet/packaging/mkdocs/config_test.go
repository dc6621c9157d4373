package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// Fields have a type, a default and a comment that uses YAML keys. A wrong source directory is an error.
func TestConfigFields(t *testing.T) {
	fields, err := configFields("../../../../internal/apis/config")
	require.NoError(t, err)
	byPath := map[string]field{}
	for _, f := range fields {
		byPath[f.path] = f
	}
	require.Equal(t, "rootDirectory holds the durable state and the directories of the pods.", byPath["rootDirectory"].doc)
	require.Equal(t, "/var/lib/nodelet", byPath["rootDirectory"].value)
	require.Equal(t, "duration", byPath["crashLoopBackOff.maxContainerRestartPeriod"].kind)
	require.Equal(t, "map of string to list of string", byPath["staticPodURLHeader"].kind)
	require.Equal(t, "text", byPath["logging.format"].value)
	require.NotContains(t, byPath, "kind")
	_, err = configFields(t.TempDir())
	require.ErrorContains(t, err, "cannot find the type Configuration in ")
}
