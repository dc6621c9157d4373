package git

import (
	"context"
	"net/http"
	"net/http/cgi"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/procfs"
	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/source"
)

func TestFollowsEachKindOfRef(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	first := m.commit("pod web 1 >web.yaml")
	m.commit("git tag -am release v1; pod web 2 >web.yaml")
	m.commit("git branch stable; pod web 3 >web.yaml")
	for _, c := range [][2]string{{"", "web=3"}, {"v1", "web=1"}, {"stable", "web=2"}, {first, "web=1"}, {"refs/heads/main", "web=3"}} {
		m.settings.Ref = c[0]
		m.mustDeliver(c[1])
		require.Equal(t, m.shell("git rev-parse '"+c[0]+"'$(test -n '"+c[0]+"' || echo HEAD)^{commit}"), source.ReadGitCommit(m.ManifestDir).ID)
	}
	m.shell("git reset -q --hard v1")
	m.mustDeliver("web=1")
	m.settings.Ref = first[:12]
	require.Contains(t, m.poll(), "it needs the whole ID")
}

func TestFailureChangesNothing(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ script, render, want string }{
		"a missing ref":           {"git checkout -qb other; git branch -qD main", "", "FetchFailed: .* couldn't find remote ref main"},
		"a missing path":          {"git mv shop store", "", "UnusableCommit: .* it has no directory shop"},
		"a file as the path":      {"rm -r shop; touch shop", "true", "it has no directory shop"},
		"a path that leads out":   {"rm -r shop; ln -s $M shop", "true", "it has no directory shop"},
		"a link that leads out":   {"pod secret 1 >../secret.yaml; ln -s $PWD/../secret.yaml shop", "", "cannot copy shop/secret.yaml: .*escapes"},
		"a link to nothing":       {"ln -sf gone shop/web.yaml", "", "cannot copy shop/web.yaml: no such file"},
		"only other files":        {"echo 'a: b' >shop/web.yaml; mkdir shop/new; pod a 1 >shop/new/a.yaml", "", "it gives no manifest"},
		"a render without output": {":", `: >"$OUT/web.yaml"`, "it gives no manifest"},
		"a render that fails":     {":", `cp web.yaml "$OUT"; ls no-key; true`, "the render command: exit status .*no-key"},
		"an unfinished render":    {":", `cp web.yaml "$OUT"; sleep 100 &`, "it has left a process running"},
		"a directory in the way":  {"pod new 1 >shop/a.yaml; mkdir $M/x.yaml; pod x 1 >shop/x.yaml", "", "cannot replace .*/x.yaml"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := newMachine(t)
			m.settings.Ref, m.settings.Path = "main", "shop"
			good := m.commit("mkdir shop; pod web 1 >shop/web.yaml")
			m.mustDeliver("web=1")
			m.commit("pod web 2 >shop/web.yaml; " + c.script)
			m.settings.Render = c.render
			require.Regexp(t, c.want, m.poll())
			require.Equal(t, "web=1", m.state())
			require.Equal(t, good, source.ReadGitCommit(m.ManifestDir).ID)

			m.commit("git checkout -qB main " + good + "; pod web 3 >shop/web.yaml")
			m.settings.Render = ""
			m.mustDeliver("web=3")
			require.Equal(t, "2", m.shell("ls $M/.from-git | wc -l"), "only the link and its target stay")
		})
	}
}

func TestFailedFetchDeletesTheCloneAndEndsNoProblem(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	m.commit("touch README.md")
	require.Contains(t, m.poll(), "it gives no manifest")
	m.commit("pod web 1 >web.yaml; touch " + m.clone + "/.git/shallow.lock")
	require.Regexp(t, "^FetchFailed: .*shallow.lock.*\nUnusableCommit: ", m.poll())
	m.mustDeliver("web=1")
}

func TestRenderRunsOncePerCommitAndSetting(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	runs := filepath.Join(t.TempDir(), "runs")
	m.settings.Render = "printf x >>" + runs + `; test ! -e leftover; touch leftover; test -z "$(ls -A "$OUT")"; test -e ` + runs + `.key
		sed "s/NODE/$NODE_NAME/" web.in >"$OUT/web.yaml"`
	m.commit("pod web NODE >web.in; pod other 1 >other.yaml")
	expect := func(wantRuns int, why string) {
		t.Helper()
		m.mustDeliver("web=edge")
		require.Len(t, m.shell("cat "+runs), wantRuns, why)
	}
	require.Contains(t, m.poll(), "the render command")
	m.shell("touch " + runs + ".key")
	expect(2, "a failure is retried")
	expect(2, "nothing has changed")
	m.deleteCache()
	expect(2, "a restart")
	m.commit(":")
	expect(3, "a new commit")
	m.settings.Ref = "main"
	expect(4, "a new setting")
	m.isForced = true
	m.shell("rm " + runs + ".key")
	require.Contains(t, m.poll(), "the render command")
	m.shell("touch " + runs + ".key")
	expect(6, "the render of a reload is retried")
	expect(6, "until it has succeeded")
}

func TestTimeoutKillsChildProcesses(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() {
		for ctx.Err() == nil {
			if info, err := os.Stat(dir + "/pid"); err == nil && info.Size() > 0 {
				cancel()
			}
			time.Sleep(time.Millisecond)
		}
	}()
	_, err := command{args: []string{"sh", "-c", "sleep 1000 & echo $! >pid; wait"}, dir: dir, timeout: time.Hour}.run(ctx)
	require.Error(t, err)
	text, err := os.ReadFile(dir + "/pid")
	require.NoError(t, err)
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		p, _ := procfs.NewProc(pid)
		stat, err := p.Stat()
		return err != nil || stat.State == "Z"
	}, testTimeout, time.Millisecond)

	_, err = command{args: []string{"sleep", "1000"}, timeout: 50 * time.Millisecond}.run(t.Context())
	require.ErrorContains(t, err, "it did not finish within 50ms")
}

func TestTokenComesFromTheCredentialHelper(t *testing.T) {
	m := newMachine(t)
	m.commit("pod web 1 >web.yaml")
	program, err := exec.LookPath("git")
	require.NoError(t, err)
	backend := &cgi.Handler{Path: program, Args: []string{"http-backend"}, Env: []string{"GIT_PROJECT_ROOT=" + m.repo, "GIT_HTTP_EXPORT_ALL=1"}}
	var isRefusing atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, token, _ := r.BasicAuth(); token != "s3cret" || isRefusing.Load() {
			w.Header().Set("WWW-Authenticate", "Basic")
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		backend.ServeHTTP(w, r)
	}))
	defer server.Close()
	m.settings.URL = server.URL + "/.git"
	t.Setenv("HOME", t.TempDir())
	t.Setenv("GIT_CONFIG_GLOBAL", os.Getenv("HOME")+"/.gitconfig")
	require.Regexp(t, "^FetchFailed: .*terminal prompts disabled", m.poll())

	storeToken := func(token string) {
		m.shell("git config --global credential.helper store; echo " + strings.Replace(server.URL, "//", "//deploy:"+token+"@", 1) + " >~/.git-credentials")
	}
	storeToken("s3cret")
	isRefusing.Store(true)
	require.Regexp(t, "^FetchFailed: .*Authentication failed", m.poll())
	isRefusing.Store(false) // the token has not been erased
	m.mustDeliver("web=1")
}

func TestScheduleAppliesOnceThereIsACommit(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	m.settings.Interval.Duration, m.settings.Schedule = time.Minute, "CRON_TZ=UTC */30 2 * * *"
	waits := func() (times []string) {
		synctest.Test(t, func(t *testing.T) { // it begins at midnight
			for range 3 {
				require.True(t, m.awaitNext(t.Context(), m.settings))
				times = append(times, time.Now().UTC().Format("2 15:04"))
			}
		})
		return times
	}
	require.Equal(t, []string{"1 00:01", "1 00:02", "1 00:03"}, waits())
	m.commit("pod web 1 >web.yaml")
	m.mustDeliver("web=1")
	require.Equal(t, []string{"1 02:00", "1 02:30", "2 02:00"}, waits())
}

func TestOutsideTheScheduleOnlyAReloadFetches(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	m.settings.Interval.Duration, m.settings.Schedule = time.Second, "@every 1000h"
	m.commit("pod web 1 >web.yaml")
	out, _ := m.watch()
	require.Empty(t, m.next(out).Pods)
	stop := background(t, m.Run)
	require.Equal(t, "web=1", summary(m.next(out)), "a new machine does not wait")
	stop()

	m.commit("pod web 2 >web.yaml")
	m.Follower = &Follower{Settings: m.Settings, Cache: m.Cache, ManifestDir: m.ManifestDir}
	background(t, m.Run)
	require.Never(t, func() bool { return m.Status() != Status{} }, 500*time.Millisecond, 10*time.Millisecond)
	require.NoDirExists(t, m.Cache)
	m.Reload()
	require.Equal(t, "web=2", summary(m.next(out)))
}
