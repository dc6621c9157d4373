package e2e

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/testenv"
)

const (
	rolloutComplete   = "complete"
	rolloutFailed     = "reported as failed"
	rolloutInProgress = "in progress"
	noAnswer          = "no answer"
)

// releaseFacts computes each fact of a finished release.
var releaseFacts = map[string]func(*releaseRun) string{
	"rollout":               func(r *releaseRun) string { return r.rollout },
	"requests":              func(r *releaseRun) string { return r.requests },
	"request-at-checkpoint": func(r *releaseRun) string { return r.checkpointAnswer },
	"starts":                func(r *releaseRun) string { return strconv.Itoa(r.count("started")) },
	"interrupted-starts":    func(r *releaseRun) string { return strconv.Itoa(r.count("interrupted")) },
	"init-runs":             func(r *releaseRun) string { return strconv.Itoa(r.count("initialized")) },
	"crashes":               func(r *releaseRun) string { return strconv.Itoa(r.count("crashed")) },
	"serves":                (*releaseRun).finalAnswer,
	"overlap":               (*releaseRun).overlap,
}

// releaseRun runs one row, and observes it.
type releaseRun struct {
	t          *testing.T
	target     *releaseTarget
	row        *releaseRow
	dir        string // the containers' /test
	serviceURL string

	rollout, requests, checkpointAnswer string

	mu               sync.Mutex // guards the fields below
	events           []string   // what the containers have reported, in order
	eventsBeforeEdit int
}

func newReleaseRun(t *testing.T, target *releaseTarget, row *releaseRow) *releaseRun {
	t.Helper()
	r := &releaseRun{t: t, target: target, row: row, dir: filepath.Join(target.outDir, row.Name)}
	require.NoError(t, os.MkdirAll(r.dir, 0o700))
	path := filepath.Join(r.dir, "events")
	require.NoError(t, syscall.Mkfifo(path, 0o600))
	pipe, err := os.OpenFile(path, os.O_RDWR, 0) // a read-only pipe would reach its end after each report
	require.NoError(t, err)
	var reader sync.WaitGroup
	reader.Go(func() {
		for lines := bufio.NewScanner(pipe); lines.Scan(); {
			r.logf("a container reports: %s", lines.Text())
			r.mu.Lock()
			r.events = append(r.events, lines.Text())
			r.mu.Unlock()
		}
	})
	t.Cleanup(func() {
		r.write("done", "")
		require.NoError(t, os.Remove(path)) // without a reader, a later report would block
		require.NoError(t, pipe.Close())
		reader.Wait()
	})
	return r
}

// install applies the first version, and waits until the edit is due.
func (r *releaseRun) install() {
	r.write("origin", "origin before the edit")
	r.target.apply(r.row.Name, r.row.manifest(r.t, imageOne, r.dir))
	r.t.Cleanup(func() { r.target.remove(r.row.Name) })
	if r.row.Edit == editReschedule {
		r.await("the CronJob exists", func() bool {
			return readObject[batchv1.CronJob](r, "/apis/batch/v1", "cronjobs/"+r.row.Name) != nil
		})
		time.Sleep(time.Until(time.Now().Truncate(time.Minute).Add(time.Minute + 2*time.Second)))
		return
	}
	r.await("the first version starts", func() bool { return r.count("started") > 0 })
	if r.row.rolloutResource() != "" {
		r.await("the first version is rolled out", func() bool { return r.rolloutState(imageOne) == rolloutComplete })
	}
	if r.row.Deployment != nil {
		// nodelet counts the pods of a first install as available at once, but has a good revision only when they have stayed ready.
		// That takes longer on a busy machine, and an earlier edit would still be a first install.
		r.await("the first version is complete", func() bool {
			conditions := readObject[appsv1.Deployment](r, "/apis/apps/v1", r.row.rolloutResource()).Status.Conditions
			return slices.ContainsFunc(conditions, func(c appsv1.DeploymentCondition) bool { return c.Reason == "NewReplicaSetAvailable" })
		})
	}
	if r.row.TargetPort != 0 {
		service := readObject[corev1.Service](r, "/api/v1", "services/"+r.row.Name)
		require.NotNil(r.t, service)
		r.serviceURL = "http://" + service.Spec.ClusterIP
		r.await("the first version answers", func() bool { return r.request() != noAnswer })
	}
}

// release makes the edit, and observes the workload until the edit has had its effect.
func (r *releaseRun) release(edited *releaseRow) {
	r.write("origin", "origin after the edit")
	r.mu.Lock()
	r.eventsBeforeEdit = len(r.events)
	r.mu.Unlock()
	if slices.Contains(r.row.Facts, "requests") {
		ctx, cancel := context.WithCancel(r.t.Context())
		var client sync.WaitGroup
		client.Go(func() { r.requests = r.sendRequests(ctx) })
		defer func() { cancel(); client.Wait() }()
	}
	r.logf("editing")
	image := imageTwo
	if r.row.Edit == editRestart {
		image = imageOne
		r.target.restart(r.row.rolloutResource())
	} else {
		r.target.apply(r.row.Name, edited.manifest(r.t, image, r.dir))
	}
	if slices.Contains(r.row.Facts, "request-at-checkpoint") {
		r.checkpointAnswer = r.requestAtCheckpoint()
	}
	switch {
	case r.row.Edit == editReschedule: // nothing signals that no run will start
		testenv.Poll(20*time.Second, time.Second, func() bool { return r.count("started") > 0 })
	case r.row.rolloutResource() == "":
		r.await("the next run starts", func() bool { return r.count("started") > 0 })
	default:
		r.await("the rollout ends", func() bool {
			started, keepsCrashing := r.count("started") > 0, r.count("crashed") > 1
			r.rollout = r.rolloutState(image)
			succeeded := started && r.rollout == rolloutComplete
			return succeeded || keepsCrashing || r.rollout == rolloutFailed
		})
	}
}

// rolloutState returns the state of the rollout of an image. A complete rollout also has no old pod and no surge pod left.
func (r *releaseRun) rolloutState(image string) string {
	// The fields that are read here have the same names in a StatefulSet.
	w := readObject[appsv1.Deployment](r, "/apis/apps/v1", r.row.rolloutResource())
	if w == nil || w.Status.ObservedGeneration != w.Generation || !hasAppImage(&w.Spec.Template.Spec, image) {
		return rolloutInProgress
	}
	for _, c := range w.Status.Conditions {
		if c.Type == appsv1.DeploymentProgressing && c.Status == corev1.ConditionFalse {
			r.logf("%s: %s", c.Reason, c.Message)
			return rolloutFailed
		}
	}
	replicas := *w.Spec.Replicas
	if w.Status.UpdatedReplicas != replicas || w.Status.AvailableReplicas != replicas {
		return rolloutInProgress
	}
	pods := readObject[corev1.PodList](r, "/api/v1", "pods?labelSelector=app%3D"+r.row.Name).Items
	if len(pods) != int(replicas) || slices.ContainsFunc(pods, func(p corev1.Pod) bool { return !isLastingPod(&p, image) }) {
		return rolloutInProgress
	}
	return rolloutComplete
}

func isLastingPod(p *corev1.Pod, image string) bool {
	return p.DeletionTimestamp == nil && isReady(p) && hasAppImage(&p.Spec, image)
}

func hasAppImage(spec *corev1.PodSpec, image string) bool {
	return slices.ContainsFunc(spec.Containers, func(c corev1.Container) bool { return c.Name == "app" && c.Image == image })
}

// readObject returns an object or a list from the default namespace, or nil if it does not exist.
func readObject[T any](r *releaseRun, groupPath, resource string) *T {
	resp, err := r.target.api.Get(r.target.apiURL + groupPath + "/namespaces/default/" + resource)
	require.NoError(r.t, err)
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode == http.StatusNotFound {
		return nil
	}
	require.Equal(r.t, http.StatusOK, resp.StatusCode, resource)
	object := new(T)
	require.NoError(r.t, json.NewDecoder(resp.Body).Decode(object))
	return object
}

// request returns the Service's answer on a new connection.
func (r *releaseRun) request() string {
	client := &http.Client{Timeout: 40 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Get(r.serviceURL)
	if err != nil {
		r.logf("%v", err)
		return noAnswer
	}
	defer func() { _ = resp.Body.Close() }()
	page, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		r.logf("%s: %v", resp.Status, err)
		return noAnswer
	}
	return strings.TrimSpace(string(page))
}

// sendRequests sends requests until a request fails or the context is canceled.
func (r *releaseRun) sendRequests(ctx context.Context) string {
	for ; ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
		if r.request() == noAnswer {
			return "some fail"
		}
	}
	return "none fail"
}

// requestAtCheckpoint sends a request while a container waits at its checkpoint. If the connection waits for a pod, the container
// continues before the answer arrives.
func (r *releaseRun) requestAtCheckpoint() string {
	r.await("a container reaches its checkpoint", func() bool { return r.count("checkpoint") > 0 })
	answer := make(chan string, 1)
	go func() { answer <- r.request() }()
	testenv.Poll(3*time.Second, 100*time.Millisecond, func() bool { return len(answer) > 0 })
	r.write("continue", "")
	return <-answer
}

// finalAnswer retries, because the Service's rules can lag behind the workload's status.
func (r *releaseRun) finalAnswer() (answer string) {
	testenv.Poll(15*time.Second, time.Second, func() bool {
		answer = r.request()
		return answer != noAnswer
	})
	return answer
}

// overlap returns whether a run started before the previous run had stopped.
func (r *releaseRun) overlap() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := 1; i < len(r.events); i++ {
		if r.events[i] == "started" && r.events[i-1] != "stopped" {
			return "runs overlap"
		}
	}
	return "runs do not overlap"
}

// count returns how often the containers have reported an event. The edit resets the count.
func (r *releaseRun) count(event string) (n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, reported := range r.events[r.eventsBeforeEdit:] {
		if reported == event {
			n++
		}
	}
	return n
}

func (r *releaseRun) await(what string, holds func() bool) {
	r.t.Helper()
	require.True(r.t, testenv.Poll(tableTimeout, time.Second, holds), "timed out: %s", what)
}

func (r *releaseRun) write(file, text string) {
	require.NoError(r.t, os.WriteFile(filepath.Join(r.dir, file), []byte(text), 0o600))
}

// logf adds the time, for comparison with the agent's log.
func (r *releaseRun) logf(format string, args ...any) {
	r.t.Logf(time.Now().Format("15:04:05.000 ")+r.row.Name+": "+format, args...)
}
