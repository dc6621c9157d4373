package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log"
	"os"
	"path/filepath"
	"sync"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

type driver struct {
	csi.UnimplementedIdentityServer
	csi.UnimplementedControllerServer
	csi.UnimplementedNodeServer
	options

	mu      sync.Mutex
	volumes map[string]*volume
}

type volume struct {
	ID                      string
	Bytes                   int64
	Block, Inline, Attached bool
	Staged                  string
	Targets                 map[string]bool

	// loop is the device of a staged block volume. The kernel detaches it when it is closed, so none outlives a test.
	loop *os.File
}

func (d *driver) path(v *volume) string { return filepath.Join(d.stateDir, "volumes", v.ID) }

func (d *driver) stateFile() string { return filepath.Join(d.stateDir, "state.json") }

func load(o options) (*driver, error) {
	d := &driver{options: o, volumes: map[string]*volume{}}
	text, err := os.ReadFile(d.stateFile())
	if errors.Is(err, fs.ErrNotExist) {
		return d, os.MkdirAll(filepath.Join(d.stateDir, "volumes"), 0o750)
	}
	return d, errors.Join(err, json.Unmarshal(text, &d.volumes))
}

func (d *driver) save() error {
	text, err := json.Marshal(d.volumes)
	return errors.Join(err, os.WriteFile(d.stateFile()+".new", text, 0o600), os.Rename(d.stateFile()+".new", d.stateFile()))
}

func (d *driver) find(id string) (*volume, error) {
	if v := d.volumes[id]; v != nil {
		return v, nil
	}
	return nil, status.Errorf(codes.NotFound, "there is no volume %q", id)
}

func (d *driver) create(v *volume) error {
	if d.volumes[v.ID] != nil {
		return nil
	}
	if !filepath.IsLocal(v.ID) {
		return status.Errorf(codes.InvalidArgument, "%q is not a valid file name", v.ID)
	}
	v.Targets = map[string]bool{}
	d.volumes[v.ID] = v
	if v.Block {
		return errors.Join(os.WriteFile(d.path(v), nil, 0o600), os.Truncate(d.path(v), v.Bytes))
	}
	return errors.Join(os.Mkdir(d.path(v), 0o777), os.Chmod(d.path(v), 0o777))
}

func (d *driver) remove(v *volume) error {
	delete(d.volumes, v.ID)
	return os.RemoveAll(d.path(v))
}

func violation(v *volume, format string, args ...any) error {
	text := fmt.Sprintf(format, args...)
	log.Printf("VIOLATION: volume %s: %s", v.ID, text)
	return status.Error(codes.FailedPrecondition, text)
}
