package fakecri

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// sandbox is guarded by Server.mu.
type sandbox struct {
	id        string
	name      string
	config    *runtimeapi.PodSandboxConfig
	handler   string
	ready     bool
	createdAt int64
	ip        string
	ports     map[int32]string // loopback address by listening pod port

	containers map[string]*container
}

func (b *sandbox) hostNetwork() bool {
	return b.config.GetLinux().GetSecurityContext().GetNamespaceOptions().GetNetwork() == runtimeapi.NamespaceMode_NODE
}

// container is guarded by Server.mu, except for the immutable id, name, sandboxID, config and imageID.
type container struct {
	id        string
	name      string
	sandboxID string
	config    *runtimeapi.ContainerConfig
	imageID   string
	anonymous []ociMount

	state      runtimeapi.ContainerState
	createdAt  int64
	startedAt  int64
	finishedAt int64
	exitCode   int32
	reason     string
	message    string
	logPath    string
	resources  *runtimeapi.LinuxContainerResources
	process    *Process // nil unless running
	files      *fileSystem
}

func (c *container) pidMode() runtimeapi.NamespaceMode {
	return c.config.GetLinux().GetSecurityContext().GetNamespaceOptions().GetPid()
}

// newIDLocked returns a deterministic ID, so that test output is reproducible.
func (s *Server) newIDLocked(kind string) string {
	s.idCount++
	sum := sha256.Sum256(fmt.Appendf(nil, "%s %d", kind, s.idCount))
	return hex.EncodeToString(sum[:])
}

// nowLocked returns strictly increasing timestamps, which preserve creation order under a fake clock.
func (s *Server) nowLocked() int64 {
	s.lastTime = max(s.lastTime+1, time.Now().UnixNano())
	return s.lastTime
}

func (s *Server) newAddressLocked() string {
	s.addressCount++
	// Skip the network address and the gateway in each /24.
	return fmt.Sprintf("%s.%d.%d", s.options.AddressPrefix, s.addressCount/254%256, s.addressCount%254+2)
}

func sandboxName(m *runtimeapi.PodSandboxMetadata) string {
	return fmt.Sprintf("%s_%s_%s_%d", m.GetName(), m.GetNamespace(), m.GetUid(), m.GetAttempt())
}

func containerName(c *runtimeapi.ContainerMetadata, p *runtimeapi.PodSandboxMetadata) string {
	return fmt.Sprintf("%s_%s_%s_%s_%d", c.GetName(), p.GetName(), p.GetNamespace(), p.GetUid(), c.GetAttempt())
}

// reserveLocked reserves a name for an ID until releaseLocked.
func (s *Server) reserveLocked(kind, name, id string) error {
	if ownerID, taken := s.reservedNames[kind+name]; taken {
		// containerd does not return AlreadyExists for this.
		code := codes.FailedPrecondition
		if s.options.Flavor == Containerd16 {
			code = codes.Unknown
		}
		return status.Errorf(code, "failed to reserve %s name %q: name %q is reserved for %q", kind, name, name, ownerID)
	}
	s.reservedNames[kind+name] = id
	return nil
}

func (s *Server) releaseLocked(kind, name string) { delete(s.reservedNames, kind+name) }

const (
	sandboxKind   = "sandbox"
	containerKind = "container"
)

func (s *Server) findSandboxLocked(id string) (*sandbox, error) {
	if b, err := find(s.sandboxes, id); err == nil {
		return b, nil
	}
	return nil, status.Errorf(codes.NotFound, "cannot find sandbox %q", id)
}

func (s *Server) findContainerLocked(id string) (*container, error) {
	if c, err := find(s.containers, id); err == nil {
		return c, nil
	}
	return nil, status.Errorf(codes.NotFound, "cannot find container %q", id)
}

// find looks up a full ID or a unique prefix.
func find[T any](all map[string]*T, id string) (*T, error) {
	if item, found := all[id]; found {
		return item, nil
	}
	if id == "" || len(id) == hex.EncodedLen(sha256.Size) { // not a prefix
		return nil, fmt.Errorf("cannot find %q", id)
	}
	var match *T
	for key, item := range all {
		if strings.HasPrefix(key, id) {
			if match != nil {
				return nil, fmt.Errorf("ID prefix %q is ambiguous", id)
			}
			match = item
		}
	}
	if match == nil {
		return nil, fmt.Errorf("cannot find %q", id)
	}
	return match, nil
}

func matchesLabels(labels, selector map[string]string) bool {
	for key, want := range selector {
		if got, found := labels[key]; !found || got != want {
			return false
		}
	}
	return true
}
