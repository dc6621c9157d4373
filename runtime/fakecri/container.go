package fakecri

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// CreateContainer implements CRI.
func (s *Server) CreateContainer(_ context.Context, r *runtimeapi.CreateContainerRequest) (*runtimeapi.CreateContainerResponse, error) {
	config := r.GetConfig()
	if config.GetMetadata() == nil {
		return nil, status.Error(codes.Unknown, "cannot create a container: its config has no metadata")
	}
	if user := config.GetLinux().GetSecurityContext(); user.GetRunAsGroup() != nil && user.GetRunAsUser() == nil &&
		user.GetRunAsUsername() == "" {
		return nil, status.Error(codes.Unknown, "cannot create a container: it has a group but no user to run as")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	b, err := s.findSandboxLocked(r.GetPodSandboxId())
	if err != nil {
		return nil, err
	}
	if !b.ready {
		return nil, status.Errorf(codes.Unknown, "cannot create a container: sandbox %q is not running", b.id)
	}
	if s.options.Flavor == Containerd24 && !proto.Equal(userNamespaceOf(b.config.GetLinux().GetSecurityContext().GetNamespaceOptions()),
		userNamespaceOf(config.GetLinux().GetSecurityContext().GetNamespaceOptions())) {
		return nil, status.Errorf(codes.Unknown, "cannot create a container: its user namespace is not that of sandbox %q", b.id)
	}
	id := s.newIDLocked(containerKind)
	name := containerName(config.GetMetadata(), b.config.GetMetadata())
	if err := s.reserveLocked(containerKind, name, id); err != nil {
		return nil, err
	}
	i := s.resolveImageLocked(config.GetImage().GetImage())
	if i == nil {
		s.releaseLocked(containerKind, name)
		return nil, status.Errorf(codes.NotFound, "cannot create a container: image %q is not present", config.GetImage().GetImage())
	}
	if err := s.validateImageMountsLocked(config.GetMounts()); err != nil {
		s.releaseLocked(containerKind, name)
		return nil, err
	}
	c := &container{
		id:        id,
		name:      name,
		sandboxID: b.id,
		config:    proto.CloneOf(config),
		imageID:   i.id,
		anonymous: i.anonymousVolumes(id, config.GetMounts()),
		state:     runtimeapi.ContainerState_CONTAINER_CREATED,
		createdAt: s.nowLocked(),
		resources: proto.CloneOf(config.GetLinux().GetResources()),
		files:     newFileSystem(config.GetMounts()),
	}
	c.files.writeResolvConf(b.config.GetDnsConfig())
	c.files.put("/etc/hostname", b.config.GetHostname()+"\n")
	if dir := b.config.GetLogDirectory(); dir != "" && config.GetLogPath() != "" {
		c.logPath = filepath.Join(dir, config.GetLogPath())
	}
	s.containers[id], b.containers[id] = c, c
	s.podContainers.add(c.config.GetLabels(), id, c)
	s.publishLocked(b, id, runtimeapi.ContainerEventType_CONTAINER_CREATED_EVENT)
	return &runtimeapi.CreateContainerResponse{ContainerId: id}, nil
}

// StartContainer implements CRI.
func (s *Server) StartContainer(_ context.Context, r *runtimeapi.StartContainerRequest) (*runtimeapi.StartContainerResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c, err := s.findContainerLocked(r.GetContainerId())
	if err != nil {
		return nil, err
	}
	if c.state != runtimeapi.ContainerState_CONTAINER_CREATED {
		return nil, status.Errorf(codes.Unknown, "cannot start container %q: it is in state %s", c.id, c.state)
	}
	b, err := s.findSandboxLocked(c.sandboxID)
	if err == nil && !b.ready {
		err = status.Errorf(codes.Unknown, "cannot start container %q: sandbox %q is not running", c.id, c.sandboxID)
	}
	if err == nil {
		err = s.launchLocked(b, c)
	}
	if err != nil {
		c.state, c.exitCode, c.reason, c.message = runtimeapi.ContainerState_CONTAINER_EXITED, startErrorCode, "StartError", err.Error()
		c.finishedAt = s.nowLocked()
		return nil, err
	}
	return &runtimeapi.StartContainerResponse{}, nil
}

func (s *Server) launchLocked(b *sandbox, c *container) error {
	program, err := s.programLocked(c)
	if err != nil {
		return err
	}
	p, err := s.newProcessLocked(b, c)
	if err != nil {
		return err
	}
	c.state, c.startedAt, c.process = runtimeapi.ContainerState_CONTAINER_RUNNING, s.nowLocked(), p
	c.writeLimits()
	c.files.put("/proc/1/oom_score_adj", fmt.Sprintln(c.resources.GetOomScoreAdj()))
	s.countStartLocked(s.attemptKeyLocked(c))
	s.publishLocked(b, c.id, runtimeapi.ContainerEventType_CONTAINER_STARTED_EVENT)
	s.tasks.Go(func() {
		defer p.log.close()
		code := program(p.ctx(), p)
		s.mu.Lock()
		defer s.mu.Unlock()
		if c.process == p {
			reason := ""
			if p.oomKilled {
				reason = "OOMKilled"
			}
			s.markExitedLocked(c, int32(code&0xff), reason)
		}
	})
	return nil
}

// markExitedLocked moves a running container to the exited state. No other code makes that transition.
func (s *Server) markExitedLocked(c *container, code int32, reason string) {
	key := s.attemptKeyLocked(c)
	s.journal.running[ContainerKey{UID: key.UID, Name: key.Name}]--
	c.process.kill()
	close(c.process.exited)
	c.process = nil
	c.state, c.exitCode, c.reason = runtimeapi.ContainerState_CONTAINER_EXITED, code, reason
	c.finishedAt = s.nowLocked()
	if b, found := s.sandboxes[c.sandboxID]; found {
		s.publishLocked(b, c.id, runtimeapi.ContainerEventType_CONTAINER_STOPPED_EVENT)
	}
}

// RemoveContainer implements CRI.
func (s *Server) RemoveContainer(_ context.Context, r *runtimeapi.RemoveContainerRequest) (*runtimeapi.RemoveContainerResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c, err := s.findContainerLocked(r.GetContainerId()); err == nil {
		s.removeContainerLocked(c)
	}
	return &runtimeapi.RemoveContainerResponse{}, nil
}

func (s *Server) removeContainerLocked(c *container) {
	if c.state == runtimeapi.ContainerState_CONTAINER_RUNNING {
		s.markExitedLocked(c, killedCode, "")
	}
	delete(s.containers, c.id)
	s.releaseLocked(containerKind, c.name)
	s.podContainers.remove(c.config.GetLabels(), c.id)
	if b, found := s.sandboxes[c.sandboxID]; found {
		delete(b.containers, c.id)
		s.publishLocked(b, c.id, runtimeapi.ContainerEventType_CONTAINER_DELETED_EVENT)
	}
}

// ListContainers implements CRI.
func (s *Server) ListContainers(_ context.Context, r *runtimeapi.ListContainersRequest) (*runtimeapi.ListContainersResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	resp := &runtimeapi.ListContainersResponse{}
	for _, c := range s.filterContainersLocked(r.GetFilter()) {
		listed := &runtimeapi.Container{
			Id:           c.id,
			PodSandboxId: c.sandboxID,
			Metadata:     proto.CloneOf(c.config.GetMetadata()),
			Image:        proto.CloneOf(c.config.GetImage()),
			ImageRef:     c.imageID,
			State:        c.state,
			CreatedAt:    c.createdAt,
			Labels:       c.config.GetLabels(),
			Annotations:  c.config.GetAnnotations(),
		}
		if s.options.Flavor == Containerd24 {
			listed.ImageId = c.imageID
		}
		resp.Containers = append(resp.Containers, listed)
	}
	return resp, nil
}

func (s *Server) filterContainersLocked(filter *runtimeapi.ContainerFilter) []*container {
	id, sandboxID := filter.GetId(), filter.GetPodSandboxId()
	if c, err := s.findContainerLocked(id); err == nil {
		id = c.id
	}
	candidates := s.podContainers.candidates(s.containers, filter.GetLabelSelector())
	if b, err := s.findSandboxLocked(sandboxID); err == nil {
		sandboxID, candidates = b.id, b.containers
	}
	matching := map[string]*container{}
	for _, c := range candidates {
		if id != "" && id != c.id || sandboxID != "" && sandboxID != c.sandboxID ||
			filter.GetState() != nil && filter.GetState().GetState() != c.state ||
			!matchesLabels(c.config.GetLabels(), filter.GetLabelSelector()) {
			continue
		}
		matching[c.id] = c
	}
	return sorted(matching, func(c *container) int64 { return c.createdAt })
}

// ContainerStatus implements CRI.
func (s *Server) ContainerStatus(_ context.Context, r *runtimeapi.ContainerStatusRequest) (*runtimeapi.ContainerStatusResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c, err := s.findContainerLocked(r.GetContainerId())
	if err != nil {
		return nil, err
	}
	resp := &runtimeapi.ContainerStatusResponse{Status: s.statusLocked(c)}
	if r.GetVerbose() {
		var env []string
		for _, e := range c.config.GetEnvs() {
			env = append(env, e.GetKey()+"="+string(e.GetValue()))
		}
		list, _ := json.Marshal(env) // strings always encode
		mounts, _ := json.Marshal(c.anonymous)
		resp.Info = map[string]string{"info": `{"runtimeSpec":{"mounts":` + string(mounts) + `,"process":{"env":` + string(list) + `}}}`}
	}
	return resp, nil
}

func (s *Server) statusLocked(c *container) *runtimeapi.ContainerStatus {
	spec, imageRef := proto.CloneOf(c.config.GetImage()), c.imageID
	if tags, digests := s.referencesLocked(c.imageID); len(tags) > 0 {
		spec, imageRef = &runtimeapi.ImageSpec{Image: tags[0]}, digests[0]
	}
	resp := &runtimeapi.ContainerStatus{
		Id:          c.id,
		Metadata:    proto.CloneOf(c.config.GetMetadata()),
		State:       c.state,
		CreatedAt:   c.createdAt,
		StartedAt:   c.startedAt,
		FinishedAt:  c.finishedAt,
		ExitCode:    c.exitCode,
		Image:       spec,
		ImageRef:    imageRef,
		Reason:      c.statusReason(),
		Message:     c.message,
		Labels:      c.config.GetLabels(),
		Annotations: c.config.GetAnnotations(),
		LogPath:     c.logPath,
	}
	for _, mount := range c.config.GetMounts() {
		resp.Mounts = append(resp.Mounts, proto.CloneOf(mount))
	}
	if c.resources != nil {
		resp.Resources = &runtimeapi.ContainerResources{Linux: proto.CloneOf(c.resources)}
	}
	if s.options.Flavor == Containerd24 {
		resp.ImageId = c.imageID
		resp.StopSignal = s.stopSignalLocked(c)
	}
	return resp
}

func (c *container) statusReason() string {
	switch {
	case c.state != runtimeapi.ContainerState_CONTAINER_EXITED || c.reason != "":
		return c.reason
	case c.exitCode == 0:
		return "Completed"
	}
	return "Error"
}

func sorted[T any](all map[string]*T, created func(*T) int64) []*T {
	list := make([]*T, 0, len(all))
	for _, item := range all {
		list = append(list, item)
	}
	slices.SortFunc(list, func(a, b *T) int { return int(created(a) - created(b)) })
	return list
}
