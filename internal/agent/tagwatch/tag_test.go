package tagwatch

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/controller/tags"
	"nodelet.dev/nodelet/internal/images/local"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/prereq"
)

// fakeNode has one tag. registry is empty while it is unreachable.
type fakeNode struct {
	registry, onNode string
	imported         map[string]bool
	restoredFrom     time.Time       // of an imported build
	absent           map[string]bool // builds that are not on the node
	pendingImport    func()
}

func (n *fakeNode) PullTag(context.Context, string, prereq.PrePullOptions) error {
	if n.registry == "" {
		return errors.New("unreachable")
	}
	n.onNode = n.registry
	delete(n.absent, n.onNode)
	return nil
}

func (n *fakeNode) AwaitImport(context.Context) bool {
	if n.pendingImport == nil {
		return false
	}
	n.pendingImport()
	n.pendingImport = nil
	return true
}

func (n *fakeNode) ReadTag(context.Context, string) (local.Tagged, error) {
	return local.Tagged{ID: n.onNode, Digest: n.onNode, Pulled: !n.imported[n.onNode], RestoredFrom: n.restoredFrom}, nil
}

func (n *fakeNode) MoveTag(_ context.Context, _, id string) (bool, error) {
	if n.absent[id] {
		return false, nil
	}
	n.onNode = id
	return true, nil
}

func (*fakeNode) IsOversized(string) bool                             { return false }
func (*fakeNode) PartialBytes(context.Context, string) (int64, error) { return 0, nil }
func (*fakeNode) ProgressMessage(string) string                       { return "" }

// site has one follower, which runs v1 from the registry.
type site struct {
	*fakeNode
	t        *testing.T
	watcher  *Watcher
	follower controller.Follower
	warnings []string
}

func newSite(t *testing.T) *site {
	t.Helper()
	s := &site{t: t, fakeNode: &fakeNode{registry: "v1", onNode: "v1", imported: map[string]bool{}}}
	s.watcher = &Watcher{Images: s.fakeNode, Store: openStore(t), Warn: func(_ apps.Key, m string) { s.warnings = append(s.warnings, m) }}
	s.follower.Tags = map[string]prereq.PrePullOptions{"web": {}}
	s.judge("v1")
	return s
}

func (s *site) archive(id string) { s.onNode, s.imported[id] = id, true }

func (s *site) judge(good string, failed ...string) {
	s.follower.Good, s.follower.Failed = map[string]tags.Build{"web": {ID: good}}, failed
	s.settle()
}

func (s *site) settle() {
	followers := []controller.Follower{s.follower}
	s.watcher.refreshTags(followers)
	s.watcher.settle(s.t.Context(), s.watcher.tags["web"], verdictsOn("web", followers))
}

func (s *site) check() string {
	newest := s.watcher.checkTag(s.t.Context(), s.watcher.tags["web"], s.follower).newest
	s.settle()
	return newest.ID
}

func (s *site) restartAgent() {
	stored, err := records.Load(s.watcher.Store)
	require.NoError(s.t, err)
	s.watcher = &Watcher{Images: s.fakeNode, Store: s.watcher.Store, Warn: s.watcher.Warn, stored: stored}
	s.settle()
}

func TestTagOnTheNodeMovesOnlyToGoodBuilds(t *testing.T) {
	s := newSite(t)
	s.registry = "bad"
	require.Equal(t, "bad", s.check())
	require.Equal(t, "v1", s.onNode, "on trial")
	s.judge("v1", "bad")
	require.Equal(t, "v1", s.onNode)

	s.registry = "v3"
	require.Equal(t, "v3", s.check())
	s.registry = ""
	require.Equal(t, "v3", s.check(), "an outage does not end the trial")
	s.judge("v3", "bad")
	require.Equal(t, "v3", s.onNode)
}

func TestSourceThatHasChangedLastCounts(t *testing.T) {
	s := newSite(t)
	s.archive("v2")
	require.Equal(t, "v2", s.check())
	s.judge("v2")
	s.restartAgent()
	require.False(t, s.watcher.tags["web"].record.Load().LastCheck.IsZero())
	require.Equal(t, "v2", s.check(), "the registry's tag is unchanged")
	require.Equal(t, "v2", s.onNode)

	s.registry = "v3"
	require.Equal(t, "v3", s.check())
	s.judge("v3")
	s.onNode = "withdrawn" // another pod has pulled it
	require.Equal(t, "v3", s.check())
}

// movedSite has followed the registry from its install archive to v2, and has then moved to a machine without images.
func movedSite(t *testing.T) *site {
	t.Helper()
	s := newSite(t)
	s.archive("v1")
	s.registry = "v2"
	require.Equal(t, "v2", s.check())
	s.judge("v2")
	s.onNode, s.absent = "", map[string]bool{"v2": true}
	s.restartAgent()
	return s
}

// restore imports an archive as the images directory does: a new machine knows nothing of it.
func (s *site) restore(id string, age time.Duration) {
	if s.onNode == "" {
		s.restoredFrom = time.Now().Add(-age)
	}
	s.archive(id)
}

func TestInstallArchiveIsNoNewBuildAfterMove(t *testing.T) {
	for _, registry := range []string{"v2", ""} {
		s := movedSite(t)
		s.registry = registry
		s.restore("v1", time.Hour)
		require.Equal(t, "v2", s.check(), "registry %q", registry)
	}

	s := movedSite(t)
	s.pendingImport = func() { s.restore("v1", time.Hour) }
	require.Equal(t, "v2", s.check())
	s.AwaitImport(t.Context())
	require.Equal(t, "v2", s.check(), "the first check began during the import")
}

func TestRestoredTagReturnsToProvenBuildWithoutCheck(t *testing.T) {
	s := movedSite(t)
	s.restore("v1", time.Hour)
	s.settle()
	require.Equal(t, "v1", s.onNode)
	clear(s.absent) // the follower has pulled its build by digest
	s.settle()
	require.Equal(t, "v2", s.onNode)
}

func TestPodsGetProvenBuildInsteadOfRestoredTag(t *testing.T) {
	s := movedSite(t)
	restored := local.Tagged{ID: "v1", RestoredFrom: time.Now().Add(-time.Hour)}
	digestFor := func(onNode local.Tagged) string {
		s.watcher.publishFollowed([]controller.Follower{s.follower}, true)
		return s.watcher.ProvenDigest("web", onNode)
	}
	beforeFollowers := func() string {
		w := &Watcher{Store: s.watcher.Store}
		w.Load()
		return w.ProvenDigest("web", restored)
	}
	require.Equal(t, "v2", digestFor(restored))
	require.Equal(t, "v2", beforeFollowers())
	require.Empty(t, digestFor(local.Tagged{ID: "v1"}), "an import has moved the tag")
	require.Empty(t, digestFor(local.Tagged{ID: "v2", RestoredFrom: restored.RestoredFrom}), "the archive has the proven build")

	clear(s.absent)
	s.registry = "bad"
	require.Equal(t, "bad", s.check())
	require.Empty(t, digestFor(restored), "the newest build is on trial")
	require.Empty(t, beforeFollowers())
}

func TestNewArchiveCountsAfterMove(t *testing.T) {
	s := movedSite(t)
	s.restore("v3", -time.Second)
	require.Equal(t, "v3", s.check(), "no check has seen this archive")

	s = movedSite(t)
	s.archive("v1")
	require.Equal(t, "v1", s.check(), "an import by command may go back")
	s.onNode = ""
	s.restore("v4", time.Hour)
	require.Equal(t, "v4", s.check(), "no registry can supply the newest build")
}

func TestFailedChecksWarnOnceAndPersistFromTheSecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		persists := func(registry string) bool {
			s.registry = registry
			s.watcher.checkTag(t.Context(), s.watcher.tags["web"], s.follower)
			return s.watcher.tags["web"].record.Load().Persists
		}
		require.False(t, persists(""))
		require.False(t, persists(""), "the check of another follower")
		time.Sleep(minInterval)
		require.True(t, persists(""))
		require.Equal(t, []string{`Cannot check image "web" for a new build: unreachable`}, s.warnings)
		require.False(t, persists("v1"))
	})
	refusal := pod.Errorf(pod.ClassUnauthorized, "", "403")
	require.True(t, record{}.afterCheck(time.Now(), refusal, false).Persists)
	require.Zero(t, record{}.afterCheck(time.Now(), errors.New("cut"), true).FailingSince, "the download goes on")
}
