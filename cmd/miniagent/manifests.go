package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/google/uuid"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/yaml"
)

const (
	pollPeriod   = time.Second
	maxFileBytes = 1 << 20
)

// secondDocument matches a YAML document separator that follows some content. yaml.Unmarshal would silently ignore the rest of the file.
var secondDocument = regexp.MustCompile(`(?ms)^[^#\s-].*^---`)

// desiredState is what the manifests declare.
type desiredState struct {
	pods        map[types.UID]*corev1.Pod
	sidecarSets [][]byte // as YAML, which sidecars.Inject decodes
}

func (d *desiredState) hasPod(uid types.UID) bool {
	return d.pods[uid] != nil
}

// watchManifests polls dir, and sends the desired state whenever the files have changed. It sends nothing while a file fails to load,
// because that file may hold any pod or sidecar.
func watchManifests(ctx context.Context, dir, rootDir string, configCh chan<- *desiredState) {
	loader := manifestLoader{dir: dir, rootDir: rootDir}
	ticker := time.NewTicker(pollPeriod)
	defer ticker.Stop()
	for {
		desired, changed, err := loader.load()
		if err != nil {
			log.Println("cannot load the manifests:", err)
		} else if changed {
			select {
			case configCh <- desired:
			case <-ctx.Done():
				return
			}
		}

		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

// manifestLoader loads a directory of manifests, and remembers what it has read.
type manifestLoader struct {
	dir     string
	rootDir string

	lastFiles   map[string][]byte // nil unless the last read succeeded
	lastReadErr string            // empty unless the last read failed
}

// load reads and decodes the manifests. If nothing has changed since the previous call, it returns neither a state nor an error, so
// that the caller applies each edit once and logs each error once.
func (l *manifestLoader) load() (desired *desiredState, changed bool, err error) {
	files, err := readManifests(l.dir)
	if err != nil {
		if err.Error() == l.lastReadErr {
			return nil, false, nil
		}
		l.lastFiles = nil
		l.lastReadErr = err.Error()
		return nil, true, err
	}

	if l.lastFiles != nil && maps.EqualFunc(files, l.lastFiles, bytes.Equal) {
		return nil, false, nil
	}
	l.lastFiles = files
	l.lastReadErr = ""
	desired, err = decodeManifests(files, l.rootDir)
	return desired, true, err
}

// readManifests returns the content of each *.yaml file by name.
func readManifests(dir string) (map[string][]byte, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	files := map[string][]byte{}
	for _, entry := range entries {
		if filepath.Ext(entry.Name()) != ".yaml" {
			continue
		}
		text, err := readManifest(filepath.Join(dir, entry.Name()))
		if err != nil {
			return nil, err
		}
		files[entry.Name()] = text
	}
	return files, nil
}

// readManifest is os.ReadFile with a limit, so that a huge file cannot exhaust the memory.
func readManifest(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	text, readErr := io.ReadAll(io.LimitReader(file, maxFileBytes+1))
	if err := errors.Join(readErr, file.Close()); err != nil {
		return nil, err
	}
	if len(text) > maxFileBytes {
		return nil, fmt.Errorf("%s: the file is larger than 1 MiB", filepath.Base(path))
	}
	return text, nil
}

// decodeManifests returns the desired state, or the error of the first invalid file.
func decodeManifests(files map[string][]byte, rootDir string) (*desiredState, error) {
	desired := &desiredState{pods: map[types.UID]*corev1.Pod{}}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if err := desired.add(files[name], rootDir); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	return desired, nil
}

// add decodes one file, which holds either one Pod or any number of SidecarSets.
func (d *desiredState) add(text []byte, rootDir string) error {
	var header metav1.TypeMeta
	if err := yaml.Unmarshal(text, &header); err != nil {
		return err
	}
	switch {
	case header.Kind == "SidecarSet":
		d.sidecarSets = append(d.sidecarSets, text)
		return nil
	case header.Kind == "Pod" && !secondDocument.Match(text):
		return d.addPod(text, rootDir)
	default:
		return errors.New("the file must hold one Pod, or SidecarSets")
	}
}

func (d *desiredState) addPod(text []byte, rootDir string) error {
	p := &corev1.Pod{}
	if err := yaml.UnmarshalStrict(text, p); err != nil {
		return err
	}
	p.UID = podUID(p, rootDir)
	if d.hasPod(p.UID) {
		return fmt.Errorf("a second Pod is named %q", p.Name)
	}
	if p.DeletionTimestamp == nil { // a pod with a deletion timestamp is not desired
		d.pods[p.UID] = p
	}
	return nil
}

// podUID derives a UID from the pod's name, so that the agent adopts the pod even if the state file is lost. The UID also depends on
// rootDir, because it must be unique among all programs on the machine.
func podUID(p *corev1.Pod, rootDir string) types.UID {
	namespace := cmp.Or(p.Namespace, metav1.NamespaceDefault)
	name := filepath.Join(rootDir, namespace, p.Name)
	return types.UID(uuid.NewSHA1(uuid.NameSpaceURL, []byte(name)).String())
}
