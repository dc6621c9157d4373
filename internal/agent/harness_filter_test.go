package agent

import (
	"context"
	"net/netip"
	"sync"
	"time"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/network/policies"
)

// fakeFilter is an enforcer.Filter that outlives the agent, like the kernel's table.
type fakeFilter struct {
	mu    sync.Mutex // guards state
	state filterState
}

type filterState struct {
	// delay is how long Apply takes, and err is why it fails.
	delay time.Duration
	err   error
	// history has the rules after each change. An entry is nil after Remove.
	history []*policies.Rules
	// endpoints are those that the last Apply got.
	endpoints []policies.Endpoint
}

func (f *fakeFilter) edit(change func(*filterState)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change(&f.state)
}

func (f *fakeFilter) get() (s filterState) {
	f.edit(func(current *filterState) { s = *current })
	return s
}

// rules returns the current rules, or nil if there is no table.
func (f *fakeFilter) rules() *policies.Rules {
	if history := f.get().history; len(history) > 0 {
		return history[len(history)-1]
	}
	return nil
}

func (f *fakeFilter) Apply(ctx context.Context, rules policies.Rules, endpoints []policies.Endpoint, _ netip.Addr) error {
	if s := f.get(); s.err != nil || s.delay > 0 && !host.Sleep(ctx, s.delay) {
		return s.err
	}
	f.edit(func(s *filterState) { s.history, s.endpoints = append(s.history, &rules), endpoints })
	return nil
}

func (f *fakeFilter) Remove(context.Context, []policies.Endpoint) error {
	f.edit(func(s *filterState) { s.history = append(s.history, nil) })
	return nil
}

func (f *fakeFilter) Exists() bool                { return f.rules() != nil }
func (f *fakeFilter) Check(context.Context) error { return f.get().err }
func (*fakeFilter) Watch(context.Context, func()) {}
