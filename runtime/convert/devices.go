package convert

import (
	"encoding/json"
	"maps"
	"slices"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// devices returns the host devices among the mounts.
func devices(in ContainerInput) []*runtimeapi.Device {
	var out []*runtimeapi.Device
	for _, m := range in.Mounts {
		if m.DevicePermissions != "" {
			out = append(out, &runtimeapi.Device{HostPath: m.HostPath, ContainerPath: m.ContainerPath, Permissions: m.DevicePermissions})
		}
	}
	return out
}

func cdiDevices(edits DeviceEdits) (out []*runtimeapi.CDIDevice) {
	for _, name := range edits.CDI {
		out = append(out, &runtimeapi.CDIDevice{Name: name})
	}
	return out
}

func deviceEnv(edits DeviceEdits) (out []*runtimeapi.KeyValue) {
	for _, name := range slices.Sorted(maps.Keys(edits.Env)) {
		out = append(out, &runtimeapi.KeyValue{Key: name, Value: []byte(edits.Env[name])})
	}
	return out
}

// deviceAnnotations returns the plug-ins' annotations and the record of the container's devices.
func deviceAnnotations(edits DeviceEdits) map[string]string {
	a := map[string]string{}
	maps.Copy(a, edits.Annotations)
	if len(edits.IDs) > 0 {
		if text, err := json.Marshal(edits.IDs); err == nil { // strings always encode
			a[AnnotationDevices] = string(text)
		}
	}
	return a
}

// parseDevices reads AnnotationDevices. A value that nodelet did not write names no devices.
func parseDevices(text string) (ids pod.DeviceIDs) {
	if text == "" || json.Unmarshal([]byte(text), &ids) != nil {
		return nil
	}
	return ids
}
