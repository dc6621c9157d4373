package git

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/source"
)

func TestEachSetIsOneWholeCommit(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	m.shell("pod local 0 >$M/local.yaml; pod p0 0 >$M/f0.app.yaml; pod p1 0 >$M/f1.yaml")
	out, _ := m.watch()
	require.Equal(t, "local=0 p0=0 p1=0", summary(m.next(out)))
	for v := 1; v <= 6; v++ { // each commit edits, adds and removes files, and moves pods between them
		script, want := []string{"rm -f *.yaml"}, []string{"local=0"}
		for i := range 3 + v%3*3 {
			script = append(script, fmt.Sprintf("pod p%d %d >f%d.yaml", i, v, i+(v-1)%2*2))
			want = append(want, fmt.Sprintf("p%d=%d", i, v))
		}
		id := m.commit(strings.Join(script, "; "))
		polled := make(chan string)
		go func() { polled <- m.poll() }()
		set := m.next(out)
		require.Empty(t, <-polled)
		require.Equal(t, strings.Join(want, " "), summary(set))
		require.Equal(t, id, set.Commit)
		require.Len(t, set.Provenance, len(set.Pods)-1)
	}
}

func TestDeliveryMayStopBeforeTheSwitch(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	m.shell("pod shop 1 >$M/shop.app.yaml; pod shop 0 >$M/.shop.app.yaml.previous; pod web 1 >$M/web.yaml; pod kept 1 >$M/values.app.yaml")
	m.commit("pod shop 2 >shop.yaml; pod web 2 >web.yaml; pod new 2 >new.yaml; echo 'a: b' >values.yaml")
	dir := manifestDir(m.ManifestDir)
	require.NoError(t, dir.ensureCurrent())
	for _, name := range []string{"new.yaml", "shop.yaml", "web.yaml", "shop.app.yaml"} {
		require.NoError(t, dir.link(name))
		require.Equal(t, "kept=1 shop=1 web=1", m.state(), name)
	}
	dir.removeUnused()
	require.Equal(t, "kept=1 shop=1 web=1", m.state())

	m.mustDeliver("kept=1 new=2 shop=2 web=2 !Ignored")
	require.Equal(t, ".from-git .shop.app.yaml.before-git .web.yaml.before-git new.yaml shop.yaml values.app.yaml values.yaml web.yaml",
		m.shell("echo $(LC_ALL=C ls -A $M)"))
	require.Equal(t, m.shell("pod shop 1; pod web 1"), m.shell("cat $M/.*.before-git"))
	require.Empty(t, m.shell("find $M/.[a-z]* "+m.Cache+" -maxdepth 0 -perm /077"), "no other user can read them")

	m.shell("rm $M/web.yaml; pod web 3 >$M/web.yaml")
	m.mustDeliver("kept=1 new=2 shop=2 web=2 !Ignored")
	require.Equal(t, m.shell("pod web 1; pod web 3"), m.shell("cat $M/.web.yaml.before-git $M/.web.yaml.edited.before-git"))
}

func TestMoveKeepsTheNamespaceOfApply(t *testing.T) {
	t.Parallel()
	for _, installed := range []string{"shop.app.yaml", "shop.yaml"} {
		m := newMachine(t)
		m.shell("pod 'db, namespace: store' 1 >$M/" + installed)
		m.commit("pod db 2 >shop.yaml")
		require.Contains(t, m.poll(), "shop.yaml would move store/pod/db into the namespace default")
		require.Equal(t, "db=1", m.state())
		m.commit("pod 'db, namespace: store' 2 >shop.yaml")
		m.mustDeliver("db=2")
	}
}

func TestNextFetchRepairsAnEditOnTheMachine(t *testing.T) {
	t.Parallel()
	for _, edit := range []string{
		"pod web 2 >$M/web.yaml", "sed -i s/1.}/2\\'}/ $M/web.yaml", "rm $M/web.yaml", "rm -r $M/.from-git", "rm -r $M/.from-git/files-*",
		"rm $M/web.yaml; pod web 2 >$M/web.app.yaml",
	} {
		m := newMachine(t)
		m.commit("pod web 1 >web.yaml")
		m.mustDeliver("web=1")
		m.shell(edit)
		out, stop := m.watch()
		edited := m.next(out)
		stop()
		require.NotEqual(t, "web=1", summary(edited), edit)
		require.Empty(t, edited.Provenance, edit)
		m.mustDeliver("web=1")
	}
}

func TestLostFilesRemoveNoApplication(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	m.commit("pod web 1 >web.yaml")
	m.mustDeliver("web=1")
	m.shell("rm -r $M/.from-git")
	dir := manifestDir(m.ManifestDir)
	for _, step := range []func(){dir.removeUnused, func() { require.NoError(t, dir.ensureCurrent()) }, dir.removeUnused} {
		step()
		require.Equal(t, "!Unreadable", m.state())
	}
}

func TestRulesAboutFilesApplyToEachFileAlone(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	id := m.commit(fmt.Sprintf(`mkdir shop common; pod web 1 >common/web.yaml; ln -s ../common/web.yaml shop; cd shop
		pod old 1 >old.yaml.bak; pod bad 1 | sed s/image/imaeg/ >bad.yaml; truncate -s %d large.yaml; mkdir moved; pod a 1 >moved/a.yaml`,
		2*source.BytesMax))
	m.settings.Path = "shop/"
	require.Empty(t, m.poll())
	out, _ := m.watch()
	set := m.next(out)
	require.Equal(t, "web=1", strings.Fields(summary(set))[0])
	byFile := map[string]string{}
	for _, p := range set.Problems {
		byFile[filepath.Base(p.Origin)] = p.Reason
	}
	require.Equal(t, []string{"a.yaml", "bad.yaml", "large.yaml"}, slices.Sorted(maps.Keys(byFile)))
	require.Equal(t, "InSubdirectory", byFile["a.yaml"])
	require.Equal(t, map[string]apps.Provenance{filepath.Join(m.ManifestDir, "web.yaml"): {Commit: id}}, set.Provenance)

	m.commit(`rm -r shop/*; echo '{apiVersion: v1, kind: List, items: []}' >shop/none.yaml`)
	m.mustDeliver("")
}

func TestUnchangedFileIsNotWrittenAgain(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	var versions []os.FileInfo
	for _, image := range []string{"1", "2"} {
		m.commit("pod db 1 >db.yaml; pod web " + image + " >web.yaml")
		m.mustDeliver("db=1 web=" + image)
		info, err := os.Stat(filepath.Join(m.ManifestDir, "db.yaml"))
		require.NoError(t, err)
		versions = append(versions, info)
	}
	require.True(t, os.SameFile(versions[0], versions[1]))
}
