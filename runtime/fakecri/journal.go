package fakecri

import (
	"cmp"
	"slices"
	"time"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// eventCall is the pseudo-RPC that faults use to match the publishing of an event.
const eventCall = "Event"

// Call is a recorded RPC.
type Call struct {
	RPC string
	// UID, Pod and Container identify the call's target. Image is set for image calls and CreateContainer.
	UID, Pod, Container, Image string
	// ID is the sandbox or container that the call targeted or created.
	ID      string
	Attempt uint32
	Began   time.Time
	// Ended is zero while the call runs.
	Ended time.Time
	Err   error
	// Request is the request message. It must not be modified.
	Request any
}

// ContainerKey identifies a pod's container across restarts.
type ContainerKey struct{ UID, Name string }

// AttemptKey identifies one attempt of a container.
type AttemptKey struct {
	UID, Name string
	Attempt   uint32
}

// journal records calls and container starts. It is guarded by Server.mu.
type journal struct {
	calls      []Call
	first      int // sequence number of calls[0]
	starts     map[AttemptKey]int
	running    map[ContainerKey]int
	maxRunning map[ContainerKey]int
}

// journalSize is the default of Options.JournalSize.
const journalSize = 100_000

func newJournal() journal {
	return journal{starts: map[AttemptKey]int{}, running: map[ContainerKey]int{}, maxRunning: map[ContainerKey]int{}}
}

func (s *Server) recordCallStart(rpc string, req any) (int, *Fault) {
	s.mu.Lock()
	defer s.mu.Unlock()
	call := s.describeLocked(rpc, req)
	j := &s.journal
	if size := cmp.Or(s.options.JournalSize, journalSize); len(j.calls) >= size {
		dropped := len(j.calls) - size/2
		j.calls = slices.Clone(j.calls[dropped:])
		j.first += dropped
	}
	j.calls = append(j.calls, call)
	return j.first + len(j.calls) - 1, s.nextFaultLocked(call)
}

func (s *Server) recordCallEnd(index int, resp any, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if index < s.journal.first {
		return
	}
	call := &s.journal.calls[index-s.journal.first]
	call.Ended, call.Err = time.Now(), err
	switch created := resp.(type) {
	case *runtimeapi.RunPodSandboxResponse:
		call.ID = created.GetPodSandboxId()
	case *runtimeapi.CreateContainerResponse:
		call.ID = created.GetContainerId()
	}
}

func (s *Server) describeLocked(rpc string, req any) Call {
	call := Call{RPC: rpc, Began: time.Now(), Request: req}
	switch r := req.(type) {
	case *runtimeapi.RunPodSandboxRequest:
		call.setPod(r.GetConfig().GetMetadata())
	case *runtimeapi.CreateContainerRequest:
		call.setPod(r.GetSandboxConfig().GetMetadata())
		call.Container, call.Attempt = r.GetConfig().GetMetadata().GetName(), r.GetConfig().GetMetadata().GetAttempt()
		call.Image = r.GetConfig().GetImage().GetImage()
	case interface{ GetContainerId() string }:
		call.ID = r.GetContainerId()
		if c, err := s.findContainerLocked(call.ID); err == nil {
			s.setContainerLocked(&call, c)
		}
	case interface{ GetPodSandboxId() string }:
		call.ID = r.GetPodSandboxId()
		if b, err := s.findSandboxLocked(call.ID); err == nil {
			call.setPod(b.config.GetMetadata())
		}
	case interface {
		GetImage() *runtimeapi.ImageSpec
	}:
		call.Image = r.GetImage().GetImage()
	}
	return call
}

func (c *Call) setPod(m *runtimeapi.PodSandboxMetadata) {
	c.UID, c.Pod, c.Attempt = m.GetUid(), m.GetName(), m.GetAttempt()
}

func (s *Server) setContainerLocked(call *Call, c *container) {
	if b, found := s.sandboxes[c.sandboxID]; found {
		call.setPod(b.config.GetMetadata())
	}
	call.Container, call.Attempt = c.config.GetMetadata().GetName(), c.config.GetMetadata().GetAttempt()
}

func (s *Server) attemptKeyLocked(c *container) AttemptKey {
	m := c.config.GetMetadata()
	key := AttemptKey{Name: m.GetName(), Attempt: m.GetAttempt()}
	if b, found := s.sandboxes[c.sandboxID]; found {
		key.UID = b.config.GetMetadata().GetUid()
	}
	return key
}

func (s *Server) countStartLocked(key AttemptKey) {
	j := &s.journal
	containerKey := ContainerKey{UID: key.UID, Name: key.Name}
	j.starts[key]++
	j.running[containerKey]++
	j.maxRunning[containerKey] = max(j.maxRunning[containerKey], j.running[containerKey])
}

// Calls returns the log of calls, oldest first.
func (s *Server) Calls() []Call {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.journal.calls)
}

// Starts returns how often a container attempt was started. More than once indicates a bug in the client.
func (s *Server) Starts(key AttemptKey) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.journal.starts[key]
}

// TotalStarts counts the starts of a container over all attempts.
func (s *Server) TotalStarts(key ContainerKey) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	total := 0
	for attempt, count := range s.journal.starts {
		if attempt.UID == key.UID && attempt.Name == key.Name {
			total += count
		}
	}
	return total
}

// MaxRunning is the largest number of attempts of a container that ever ran at the same time.
func (s *Server) MaxRunning(key ContainerKey) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.journal.maxRunning[key]
}
