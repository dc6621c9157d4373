package podworkers

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

func TestMailboxForwards(t *testing.T) {
	p, s := &corev1.Pod{}, PodStatus{TakenAt: time.Now()}
	for want, put := range map[Update]func(*Mailbox){
		{}:                           (*Mailbox).Poke,
		{Retry: true}:                (*Mailbox).PutObjects,
		{Pod: p}:                     func(m *Mailbox) { m.PutPod(p) },
		{Pod: p, Resize: true}:       func(m *Mailbox) { m.PutResize(p, nil) },
		{Suspend: &SuspendRequest{}}: func(m *Mailbox) { m.PutPause(&SuspendRequest{}) },
		{Resume: true}:               func(m *Mailbox) { m.PutSuspend(nil) },
		{Restart: &RestartRequest{}}: func(m *Mailbox) { m.PutRestart(RestartRequest{}) },
		{Status: &s}:                 func(m *Mailbox) { m.PutObservation(s) },
	} {
		q := newQueue()
		put((*Mailbox)(q))
		require.Equal(t, pendingWork{update: want, needsSync: true}, q.take())
	}
}
