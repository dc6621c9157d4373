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

const maxFileBytes = 1 << 20

var secondDocument = regexp.MustCompile(`(?ms)^[^#\s-].*^---`) // a separator after some content

type desiredState struct {
	pods        map[types.UID]*corev1.Pod
	sidecarSets [][]byte
}

// watchManifests reads dir every second, and sends the desired state when the files have changed. It sends nothing while a file
// fails to load, because that file may hold any pod or sidecar.
func watchManifests(ctx context.Context, dir, root string, configCh chan<- *desiredState) {
	var lastFiles map[string][]byte
	var lastErr error
	for ; ctx.Err() == nil; time.Sleep(time.Second) {
		files, err := readFiles(dir)
		if lastFiles != nil && maps.EqualFunc(files, lastFiles, bytes.Equal) && fmt.Sprint(err) == fmt.Sprint(lastErr) {
			continue
		}
		lastFiles, lastErr = files, err
		desired := &desiredState{pods: map[types.UID]*corev1.Pod{}}
		for _, name := range slices.Sorted(maps.Keys(files)) {
			if invalid := desired.add(files[name], root); invalid != nil {
				err = cmp.Or(err, fmt.Errorf("%s: %w", name, invalid))
			}
		}
		if err != nil {
			log.Println("cannot load the manifests:", err)
			continue
		}
		select {
		case configCh <- desired:
		case <-ctx.Done():
		}
	}
}

// readFiles returns the content of each *.yaml file by name. The map is never nil.
func readFiles(dir string) (map[string][]byte, error) {
	files := map[string][]byte{}
	entries, err := os.ReadDir(dir)
	for _, entry := range entries {
		if filepath.Ext(entry.Name()) != ".yaml" {
			continue
		}
		file, err := os.Open(filepath.Join(dir, entry.Name()))
		if err != nil {
			return files, err
		}
		files[entry.Name()], err = io.ReadAll(io.LimitReader(file, maxFileBytes+1))
		if err = errors.Join(err, file.Close()); err != nil {
			return files, err
		}
	}
	return files, err
}

// add decodes a file. A pod's UID is derived from root and the pod's name, so the pod is adopted even if the state file is lost.
func (d *desiredState) add(text []byte, root string) error {
	var header metav1.TypeMeta
	switch err := yaml.Unmarshal(text, &header); {
	case len(text) > maxFileBytes:
		return errors.New("the file is larger than 1 MiB")
	case err != nil:
		return err
	case header.Kind == "SidecarSet":
		d.sidecarSets = append(d.sidecarSets, text)
		return nil
	case header.Kind != "Pod" || secondDocument.Match(text):
		return errors.New("the file must hold one Pod, or SidecarSets")
	}
	p := &corev1.Pod{}
	if err := yaml.UnmarshalStrict(text, p); err != nil {
		return err
	}
	name := filepath.Join(root, cmp.Or(p.Namespace, "default"), p.Name)
	p.UID = types.UID(uuid.NewSHA1(uuid.NameSpaceURL, []byte(name)).String())
	if d.pods[p.UID] != nil {
		return fmt.Errorf("a second Pod is named %q", p.Name)
	}
	if p.DeletionTimestamp == nil { // a pod with a deletion timestamp is not desired
		d.pods[p.UID] = p
	}
	return nil
}
