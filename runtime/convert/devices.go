package convert

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"encoding/json"
	"io"
	"maps"
	"slices"
	"strings"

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
	delete(a, AnnotationDevices)
	setIfNotEmpty(a, AnnotationDevices, formatDevices(edits.IDs))
	return a
}

// Limits of AnnotationDevices. The annotations of all containers must fit in one ListContainers response.
const (
	maxPlainDevicesBytes      = 16 << 10
	maxCompressedDevicesBytes = 512 << 10
	maxDecodedDevicesBytes    = 16 << 20
	compressedPrefix          = "gzip:" // followed by base64
)

// formatDevices returns the value of AnnotationDevices. The value is empty if the IDs exceed the size limits; only the state
// file records them then.
func formatDevices(ids pod.DeviceIDs) string {
	text, err := json.Marshal(ids)
	if err != nil || len(ids) == 0 || len(text) > maxDecodedDevicesBytes {
		return ""
	}
	if len(text) <= maxPlainDevicesBytes {
		return string(text)
	}
	var compressed bytes.Buffer
	w := gzip.NewWriter(&compressed)
	_, _ = w.Write(text) // Close repeats the error
	if w.Close() != nil || compressed.Len() > maxCompressedDevicesBytes {
		return ""
	}
	return compressedPrefix + base64.StdEncoding.EncodeToString(compressed.Bytes())
}

// parseDevices decodes AnnotationDevices. A malformed value yields nil.
func parseDevices(text string) (ids pod.DeviceIDs) {
	if text == "" {
		return nil
	}
	text, compressed := strings.CutPrefix(text, compressedPrefix)
	var r io.Reader = strings.NewReader(text)
	var err error
	if compressed {
		r, err = gzip.NewReader(base64.NewDecoder(base64.StdEncoding, r))
	}
	if err != nil || json.NewDecoder(io.LimitReader(r, maxDecodedDevicesBytes)).Decode(&ids) != nil {
		return nil
	}
	return ids
}
