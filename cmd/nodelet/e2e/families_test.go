package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	goruntime "runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/test/testenv"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// The families are stories about the life of pods, told from outside: the same
// manifests on a runtime in memory and on real containerds, judged by the status
// and the events of the pods and by what their containers write down. All
// stories of a runtime are played at one time in one agent, each with pods of its
// own.

// The images of the families. Nobody answers for the third.
const (
	imageOne     = "nodelet.local/busybox:1"
	imageTwo     = "nodelet.local/busybox:2"
	imageMissing = "127.0.0.1:1/missing:1"
)

var (
	storyPatience = flag.Duration("story.patience", patience, "how long a story waits for what must come")
	// Some stories are about time, and a machine that starts all of their pods at once
	// takes minutes for each.
	storyCrowd = flag.Int("story.crowd", 8, "how many stories are played at once on a real runtime")
	storyNames = flag.String("story.run", "", "stories to play, by a regular expression; empty for all")
)

// story is one walk of a pod through its life.
type story struct {
	name string
	play func(s *scene)
}

// stage is a node on which stories are played.
type stage struct {
	n   *node
	cri runtimeapi.RuntimeServiceClient
	// oom is a command that uses more memory than it may.
	oom []string
	// deadline is an active deadline, in seconds, that leaves time to start.
	deadline int64
	// except says which stories are not played.
	except func(name string) bool
	// turns has a place for each story that is played at the same time.
	turns chan struct{}
	// die ends all that runs in the runtime at once, as a reboot does, and comes
	// back without it.
	die func(ctx context.Context) error

	mu     sync.Mutex // guards the fields below
	pods   map[string]corev1.Pod
	phases map[types.UID][]corev1.PodPhase // that a pod was seen in, in order
	looks  int
}

// newStage starts an agent with short back-offs.
func newStage(t *testing.T, n *node, crowd int) *stage {
	t.Helper()
	n.configure("crashLoopBackOff: {maxContainerRestartPeriod: 1s}\n")
	conn, err := grpc.NewClient(n.endpoint, grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, conn.Close()) })
	st := &stage{n: n, cri: runtimeapi.NewRuntimeServiceClient(conn), turns: make(chan struct{}, crowd), phases: map[types.UID][]corev1.PodPhase{}}
	st.die = st.stopAll
	n.start()
	ctx, cancel := context.WithCancel(t.Context())
	var watch sync.WaitGroup
	watch.Go(func() { st.watch(ctx) })
	t.Cleanup(func() { cancel(); watch.Wait() })
	return st
}

// watch keeps looking at the pods, for all stories.
func (st *stage) watch(ctx context.Context) {
	for ctx.Err() == nil {
		var list corev1.PodList
		err := st.n.get("/pods", &list)
		st.mu.Lock()
		if err == nil {
			st.looks++
			st.pods = map[string]corev1.Pod{}
			for i := range list.Items {
				p := &list.Items[i]
				st.pods[p.Name] = *p
				if seen := st.phases[p.UID]; len(seen) == 0 || seen[len(seen)-1] != p.Status.Phase {
					st.phases[p.UID] = append(seen, p.Status.Phase)
				}
			}
		}
		st.mu.Unlock()
		select {
		case <-ctx.Done():
		case <-time.After(40 * time.Millisecond):
		}
	}
}

// stopAll kills every container and stops every sandbox.
func (st *stage) stopAll(ctx context.Context) error {
	list, err := st.cri.ListPodSandbox(ctx, &runtimeapi.ListPodSandboxRequest{})
	if err != nil {
		return err
	}
	for _, b := range list.GetItems() {
		_, stopErr := st.cri.StopPodSandbox(ctx, &runtimeapi.StopPodSandboxRequest{PodSandboxId: b.GetId()})
		err = errors.Join(err, stopErr)
	}
	return err
}

func (st *stage) skips(name string) bool {
	return (st.except != nil && st.except(name)) || !regexp.MustCompile(*storyNames).MatchString(name)
}

// play plays all stories, as many at once as there are turns, and reports each as a
// test of its own.
func (st *stage) play(t *testing.T, stories []story) {
	t.Helper()
	stories = slices.DeleteFunc(stories, func(told story) bool { return st.skips(told.name) })
	scenes := make([]*scene, len(stories))
	for i, told := range stories {
		s := &scene{stage: st, name: strings.ToLower(strings.ReplaceAll(told.name, " ", "-")), ctx: t.Context(), done: make(chan struct{})}
		scenes[i] = s
		go func() {
			defer close(s.done)
			s.turns <- struct{}{}
			defer s.leave()
			told.play(s)
		}()
	}
	for i, s := range scenes {
		t.Run(stories[i].name, func(t *testing.T) {
			<-s.done
			for _, problem := range s.problems {
				t.Error(problem)
			}
		})
	}
}

// scene is where one story is played. Its methods belong to the goroutine of the
// story; a requirement that does not hold ends it.
type scene struct {
	*stage

	name     string
	ctx      context.Context //nolint:containedctx // a story is one call tree and this is the test's own
	done     chan struct{}
	problems []string
}

// Errorf implements [require.TestingT].
func (s *scene) Errorf(format string, args ...any) {
	p, _ := s.seen()
	state, _ := json.MarshalIndent(p.Status, "", " ")
	s.problems = append(s.problems, fmt.Sprintf(format, args...)+"\nwrote: "+strings.Join(s.wrote(), " ")+
		"\nevents:\n"+strings.Join(s.events(), "\n")+"\nstatus:\n"+tail(string(state), 120))
}

// leave takes the pod of a story away and lets the next story begin.
func (s *scene) leave() {
	if err := os.Remove(filepath.Join(s.n.manifests, s.name+".yaml")); err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.problems = append(s.problems, err.Error())
	}
	<-s.turns
}

// FailNow implements [require.TestingT].
func (*scene) FailNow() { goruntime.Goexit() }

// seen returns the pod of the story as it was last seen.
func (s *scene) seen() (corev1.Pod, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p, ok := s.pods[s.name]
	return p, ok
}

// wait returns after the next poll of the pods, or after a second.
func (st *stage) wait() {
	look := func() int {
		st.mu.Lock()
		defer st.mu.Unlock()
		return st.looks
	}
	began := time.Now()
	for now := look(); look() == now && time.Since(began) < time.Second; {
		time.Sleep(10 * time.Millisecond)
	}
}

// eventually waits until something holds.
func (s *scene) eventually(what string, holds func() bool) {
	for deadline := time.Now().Add(*storyPatience); !holds(); s.wait() {
		if time.Now().After(deadline) {
			require.FailNow(s, "it never came: "+what)
		}
	}
}

// await waits until the pod is as wanted.
func (s *scene) await(what string, holds func(p *corev1.Pod) bool) corev1.Pod {
	var p corev1.Pod
	s.eventually(what, func() bool {
		found, ok := s.seen()
		p = found
		return ok && holds(&p)
	})
	return p
}

func (s *scene) awaitReady() corev1.Pod { return s.await("ready", isReady) }

func (s *scene) awaitPhase(phase corev1.PodPhase) corev1.Pod {
	return s.await(string(phase), func(p *corev1.Pod) bool { return p.Status.Phase == phase })
}

// for a while, what must hold holds.
func (s *scene) holds(d time.Duration, what string, holds func() bool) {
	for deadline := time.Now().Add(d); time.Now().Before(deadline); s.wait() {
		require.True(s, holds(), what)
	}
}

// apply renames the manifest of the story's pod into place.
func (s *scene) apply(p *corev1.Pod) {
	text, err := json.Marshal(p)
	require.NoError(s, err)
	temp := filepath.Join(s.n.dir, s.name+".new")
	require.NoError(s, os.WriteFile(temp, text, 0o600))
	require.NoError(s, os.Rename(temp, filepath.Join(s.n.manifests, s.name+".yaml")))
}

func (s *scene) remove() {
	require.NoError(s, os.Remove(filepath.Join(s.n.manifests, s.name+".yaml")))
}

func (s *scene) awaitGone() {
	s.eventually("gone", func() bool { _, there := s.seen(); return !there })
}

// wrote returns what the containers of the pod wrote down.
func (s *scene) wrote() []string { return s.n.ran(s.name) }

// awaitWrote waits until they wrote these lines, and no others.
func (s *scene) awaitWrote(lines ...string) {
	s.eventually("they write "+strings.Join(lines, " "), func() bool { return len(s.wrote()) >= len(lines) })
	require.Equal(s, lines, s.wrote())
}

// awaitLine waits until one of them wrote a line so many times.
func (s *scene) awaitLine(line string, times int) {
	s.eventually(fmt.Sprintf("%s is written %d times", line, times), func() bool { return s.count(line) >= times })
}

func (s *scene) count(line string) int {
	n := 0
	for _, l := range s.wrote() {
		if l == line {
			n++
		}
	}
	return n
}

// before requires that one line was written before another.
func (s *scene) before(first, second string) {
	lines := s.wrote()
	i, j := slices.Index(lines, first), slices.Index(lines, second)
	require.True(s, i >= 0 && j > i, "%s comes before %s", first, second)
}

// touch makes a file that containers of the pod look for.
func (s *scene) touch(name string) {
	require.NoError(s, os.WriteFile(filepath.Join(s.n.out, s.name+"-"+name), nil, 0o600))
}

// untouch removes such a file again.
func (s *scene) untouch(name string) {
	require.NoError(s, os.Remove(filepath.Join(s.n.out, s.name+"-"+name)))
}

// events returns the events of the pod, as "reason message".
func (s *scene) events() []string {
	var list corev1.EventList
	if err := s.n.get("/events", &list); err != nil {
		return []string{err.Error()}
	}
	var out []string
	for i := range list.Items {
		if e := &list.Items[i]; e.InvolvedObject.Name == s.name {
			out = append(out, e.Reason+" "+e.Message)
		}
	}
	return out
}

// awaitEvent waits for an event that has a text in it.
func (s *scene) awaitEvent(text string) {
	s.eventually("the event "+text, func() bool {
		return slices.ContainsFunc(s.events(), func(e string) bool { return strings.Contains(e, text) })
	})
}

// seenPhases returns the phases that an instance was seen in.
func (s *scene) seenPhases(uid types.UID) []corev1.PodPhase {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.phases[uid])
}

// TestFamilies plays the stories on a runtime in memory, as of both releases.
func TestFamilies(t *testing.T) {
	bin := binary(t)
	for _, flavor := range []fakecri.Flavor{fakecri.Containerd24, fakecri.Containerd16} {
		t.Run(string(flavor), func(t *testing.T) {
			n := bare(t, bin)
			require.NoError(t, os.MkdirAll(n.out, 0o700))
			cri := fakecri.New(fakecri.Options{Flavor: flavor, LogFiles: true, Latency: lingering(), Images: []fakecri.Image{
				{Ref: imageOne, Present: true},
				{Ref: imageTwo, Present: true},
				{Ref: imageMissing, PullError: status.Error(codes.Unknown, "dial tcp 127.0.0.1:1: connect: connection refused")},
			}})
			require.NoError(t, cri.Listen(strings.TrimPrefix(n.endpoint, "unix://")))
			t.Cleanup(cri.Close)
			st := newStage(t, n, 1000)
			st.oom, st.deadline = []string{"oom"}, 4
			st.die = func(context.Context) error {
				cri.Reboot()
				return cri.Resume()
			}
			st.playAll(t)
		})
	}
}

// lingering keeps pods that have ended where they can be seen.
func lingering() map[string]time.Duration {
	return map[string]time.Duration{"RemovePodSandbox": 500 * time.Millisecond}
}

// TestRealFamilies plays them on both containerds, and those for each restart
// policy with some policies on the one and with the others on the other: what a
// policy means is not the runtime's business, and time is short.
func TestRealFamilies(t *testing.T) {
	aloneOnFlavors(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		importTwo(t, c)
		n, proxy := newProxiedNode(t, bin, c)
		st := newStage(t, n, *storyCrowd)
		// A deleted pod has its final phase for a few milliseconds. The second poll is the first to start after this call.
		proxy.Hook(func(method string, stage testenv.Stage) error {
			if method == "RemovePodSandbox" && stage == testenv.Before {
				st.wait()
				st.wait()
			}
			return nil
		})
		st.oom, st.deadline = []string{"tail", "/dev/zero"}, 30
		mine := map[testenv.Flavor]string{testenv.Debian: " (always|never)$", testenv.V2: " onfailure$"}[c.Flavor()]
		st.except = func(name string) bool {
			return regexp.MustCompile(anyPolicy).MatchString(name) && !regexp.MustCompile(mine).MatchString(name)
		}
		st.playAll(t)
	})
}

const anyPolicy = " (always|onfailure|never)$"

// playAll plays what needs one agent, then what goes across the end of an agent,
// and then what goes across the end of everything that runs.
func (st *stage) playAll(t *testing.T) {
	t.Helper()
	t.Run("life", func(t *testing.T) {
		st.play(t, slices.Concat(swapStories(), initStories(), sidecarStories(), hookStories(), endStories(), restartAllStories(), orderStories()))
		st.n.clear()
	})
	t.Run("agent", func(t *testing.T) {
		st.playAcross(t, agentStories(), func() {
			st.n.kill()
			time.Sleep(time.Second)
		})
		st.n.clear()
	})
	t.Run("reboot", func(t *testing.T) {
		st.playAcross(t, rebootStories(), func() {
			st.n.kill()
			require.NoError(t, st.die(t.Context()))
		})
	})
}

// across is a story with something in the middle that befalls all of them.
type across struct {
	name string
	// begin plays until then, and returns what comes after it, told the pod as it
	// was before.
	begin func(s *scene) (after func())
}

// playAcross plays the beginnings, ends the agent by what befalls, starts another
// one, and plays on.
func (st *stage) playAcross(t *testing.T, stories []across, befalls func()) {
	t.Helper()
	stories = slices.DeleteFunc(stories, func(told across) bool { return st.skips(told.name) })
	var begun, over sync.WaitGroup
	begun.Add(len(stories))
	again := make(chan struct{})
	over.Go(func() {
		begun.Wait()
		befalls()
		st.n.start()
		close(again)
	})
	var list []story
	for _, told := range stories {
		list = append(list, story{told.name, func(s *scene) {
			var once sync.Once
			arrive := func() { once.Do(begun.Done) }
			defer arrive() // also when it failed
			after := told.begin(s)
			arrive()
			<-s.turns // a crowd of those who wait for each other would wait for ever
			<-again
			s.turns <- struct{}{}
			s.eventually("the agent answers", func() bool { return st.n.pods() != nil })
			s.wait()
			after()
		}})
	}
	st.play(t, list)
	over.Wait()
}
